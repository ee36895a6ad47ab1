// A retry applies only to the end of a job that its caller has seen. So of any concurrent or repeated retries, one has an effect.
import {
  type FailedJobsBackend,
  hasEncryptedArguments,
  inKnownQueue,
  InvalidQueueArgumentException,
  keepsFailedJobs,
  type NewJob,
  UnserializableJobException,
} from '../../contract/index.js';
import { type KeyRule, Keys } from '../../features/keys/index.js';
import { RetriedChildren, Steps } from '../../features/steps/index.js';
import { Tracker, trackingFailedJobs, untilSettled } from '../../features/tracking/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { requestOf, type StoreJobs } from '../../queue/index.js';
import { isOutage, JOBS_IN_TURN, type Place } from '../connection/calls.js';
import type { FinishedStatus, Notes, QueueBinding } from '../connection/queue-binding.js';
import { deadLetters, type JobEntry, findNative, hasEnded, hasSameEnd } from './find-jobs.js';
import { unsupported, USE_FLOWS } from './job-options.js';
import { firstJobs } from './list-jobs.js';
import { deleteJob } from './remove-jobs.js';
import { type SourceJob, storedJobOf } from './stored-job.js';

/** The options of `job.retry()`. */
export interface RetryOptions {
  resetAttemptsMade?: boolean;
  resetAttemptsStarted?: boolean;
}

/** Reads a job as the program sees it. */
type Load = (binding: QueueBinding, entry: JobEntry) => Promise<SourceJob>;

const MAX_SCANS = 6;
const CLEARED: Notes = { failedReason: undefined, processedOn: undefined, end: undefined, spent: 0 };

/** Returns the work of `retryJobs()`. If it is repeated, it continues with the jobs that it has listed. */
export function retryingJobs(load: Load, state: FinishedStatus, timestamp: number | undefined) {
  const calledAt = Date.now();
  let left: JobEntry[] | undefined;
  let rejection: Error | undefined;
  const isInTime = async (
    binding: QueueBinding,
    { at = 0, nativeId, status }: JobEntry,
  ): Promise<boolean> => {
    if (at <= (timestamp ?? calledAt)) return true;
    if (timestamp !== undefined || status !== undefined) return false;
    // The server's clock may be ahead. The notes have the worker's time, which BullMQ compares.
    return ((await binding.notes.read(nativeId)).value?.end?.at ?? 0) <= calledAt;
  };
  return async (binding: QueueBinding, place: Place): Promise<void> => {
    if (!hasEnded(state))
      throw unsupported('Retrying jobs that have not finished', "Pass the state 'failed' or 'completed'.");
    place.yieldToAdds();
    left ??= [
      ...(await firstJobs(binding, state, Infinity, false)),
      ...(state === 'failed' ? await deadLetters(binding) : []),
    ];
    for (const total = left.length; left.length > 0; left.pop()) {
      if (total - left.length === JOBS_IN_TURN) place.leave();
      const oldest = left.at(-1) as JobEntry;
      try {
        if (await isInTime(binding, oldest)) await retryJob(binding, oldest, load);
      } catch (error) {
        // A job that can never be retried, such as one without its data, must not hold up the others.
        const isPermanent =
          error instanceof InvalidQueueArgumentException || error instanceof UnserializableJobException;
        if (!isPermanent) throw error;
        rejection ??= error;
      }
    }
    if (rejection) throw rejection;
  };
}

/** Returns false if the job has been retried or removed since `entry` was read. */
export async function retryJob(
  binding: QueueBinding,
  entry: JobEntry,
  load: Load,
  resets: Notes = {},
): Promise<boolean> {
  const { id, label, state } = entry;
  if (label.flow && state === 'completed') throw unsupported('Retrying a completed job of a flow', USE_FLOWS);
  const order = binding.events.nextOrder();
  const isRetried = await runAgain(binding, entry, load, resets);
  if (isRetried) binding.events.publish('waiting', id, { prev: state }, order);
  return isRetried;
}

async function runAgain(binding: QueueBinding, entry: JobEntry, load: Load, resets: Notes): Promise<boolean> {
  const { backend } = binding.connection;
  if (entry.state !== 'failed' || !keepsFailedJobs(backend)) {
    const { id, name, data, opts, timestamp, attemptsMade } = await load(binding, entry);
    return replace(binding, entry, { id, name, data, opts, timestamp, attemptsMade, ...resets });
  }
  if (entry.status === undefined) return requeue(binding, inKnownQueue(backend), entry, resets);
  // A broker hides its failed jobs while another caller reads them.
  for (let tries = 1; tries <= MAX_SCANS && (await hasSameEnd(binding, entry)); tries += 1) {
    if (await requeue(binding, backend, entry, resets)) return true;
    await sleep(backoffMs(tries, { firstMs: 10, longestMs: 200, jitter: true }));
  }
  return false;
}

async function requeue(binding: QueueBinding, backend: FailedJobsBackend, entry: JobEntry, resets: Notes) {
  const { queue, connection } = binding;
  const tracker = connection.feature(Tracker);
  if (entry.serial === undefined) await untilSettled(tracker, entry.nativeId);
  // A status has no serial. The check below shows that this one is not of a later failure.
  const serial = entry.serial ?? Number((await backend.findFailed(entry.nativeId, queue))?.header?.serial);
  if (Number.isNaN(serial)) return false;
  // If a later run writes the notes after the check, this write conflicts, and the check is repeated.
  const { facts: isSame } = await binding.notes.decide(
    entry.nativeId,
    () => hasSameEnd(binding, entry),
    (mayClear, { value }) => (mayClear ? { ...value, ...CLEARED, ...resets } : undefined),
  );
  const children = new RetriedChildren(connection.feature(Steps));
  const withKeys = connection
    .feature(Keys)
    .withKeys(backend, trackingFailedJobs(backend, tracker, children.add));
  const isRetried = isSame && (await withKeys.retryFailed(entry.nativeId, queue, serial)) === 'retried';
  await children.warn();
  return isRetried;
}

/** Only its status is left of the job, so a new job takes over its id. The commit of that job deletes the status. */
async function replace(binding: QueueBinding, entry: JobEntry, source: SourceJob): Promise<boolean> {
  const { statuses, connection } = binding;
  const { nativeId, args } = entry;
  // The copy would have `[encrypted]` in place of its data.
  if (args !== undefined && hasEncryptedArguments({ args }))
    throw unsupported('Retrying a job with encrypted arguments', 'Push the native job again.');
  const rule: KeyRule = {
    isKept: async (id) => id !== nativeId && (await findNative(binding, id)) !== null,
    holds: [],
    take: [
      async () => {
        const view = await statuses.read(nativeId);
        if (view.value === null || view.value.finishedAt !== entry.at) return null;
        return [{ ...statuses.holdOf(nativeId, view, view.value, view.value), put: null }];
      },
    ],
  };
  const { job, options } = storedJobOf(binding.queue, source);
  const request = requestOf('retry()', { job, ...options, delaySeconds: 0 }, {});
  let isReplyLost = false;
  // A request without a reply may still be applied. If the repeated retry added a copy with another id, both would run.
  const store: StoreJobs = (jobs, given) =>
    binding.calls.outlast(async () => {
      const mayBeStored = isReplyLost && binding.browser !== null;
      if (mayBeStored && (await findNative(binding, (jobs[0] as NewJob).id))) return [{ status: 'applied' }];
      const outcomes = await connection.feature(Keys).store(jobs, given, rule);
      const [outcome] = outcomes;
      isReplyLost ||= outcome?.status === 'unknown';
      if (outcome && 'error' in outcome && isOutage(outcome.error)) throw outcome.error;
      return outcomes;
    });
  const pushed = await connection.pusher.push(request, store);
  // A caller that has lost also cleans up, because the winner may have crashed.
  await deleteJob(binding, entry);
  return pushed !== null || isReplyLost;
}

export function resetsOf({ resetAttemptsMade, resetAttemptsStarted }: RetryOptions): Notes {
  return {
    ...(resetAttemptsMade && { attemptsMade: 0 }),
    ...(resetAttemptsStarted && { attemptsStarted: 0 }),
  };
}
