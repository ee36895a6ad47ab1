import * as v from 'valibot';
import { canBrowse, preventCompletion, type QueuedJob } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import { ABSENT, type Completion, timerPrefix, WithEffects } from '../../state/index.js';
import { claimLeftMs, isFinished, type JobRecord, type StatusView, waitingRecord } from './job-record.js';
import { LATE_MS, repairTimers } from './removals.js';
import { removeCancelled } from './tracked-admin.js';
import type { Tracker } from './tracker.js';
import { cancelledInRun, dequeued, stageOfStatus } from './job-status.js';

/** A cancellation with a condition, such as that of a child by its parent. */
export interface Cancellation extends Pick<JobRecord, 'isSuspended'> {
  /** Keeps a slow caller from cancelling a job that has started or been resumed since. */
  isCurrent(status: StatusView): Promise<boolean>;
}

/** A job or a batch is about to be cancelled, and a parked job must learn of that. */
export interface NotedCancellation extends Pick<JobRecord, 'parent'> {
  readonly isBatch?: true;
}

const NOTED = { prefix: timerPrefix('cancel'), schema: v.object({}) };

/** See `TrackedJob.cancel()`. */
export async function cancelTracked(tracker: Tracker, id: string, how?: Cancellation): Promise<boolean> {
  const { records, connection } = tracker;
  const before = await records.find(id);
  const { value: seen } = before;
  if (seen === null || isFinished(seen.state) || (await how?.isCurrent(before)) === false) return false;
  if (seen.startedAt !== undefined && !(await preventCompletion(connection.backend, id))) return false;
  await tracker.steps.beforeCancel(id, seen);
  const { facts: record, view } = await records.decide(
    id,
    (found) => cancelledInRun(found, seen, how?.isSuspended, Date.now()),
    (next, found) => next && new WithEffects(next, { completion: () => removalOf(tracker, id, next, found) }),
    before,
  );
  if (record === undefined) return cancelTracked(tracker, id, how);
  // A job with a key may still be in the state store, and a search of its whole queue would be in vain.
  const search = record.uniqueKey || record.debounceKey ? 'newest' : 'all';
  const hasLeftQueue = stageOfStatus(view.value) === 'cancelled';
  if (!hasLeftQueue && claimLeftMs(view) === 0) await removeCancelled(tracker, id, record, search);
  await tracker.notifyCancelled(id, record);
  return true;
}

/** Returns what removes a waiting job in the commit that cancels it, unless another record must learn of its end first. */
async function removalOf(
  { connection: { backend, staging } }: Tracker,
  id: string,
  cancelled: JobRecord,
  view: StatusView,
): Promise<Completion<JobRecord> | undefined> {
  // An outbox may hold a second copy of the job.
  if (staging !== null || !canBrowse(backend)) return undefined;
  if (stageOfStatus(view.value) !== 'waiting' || hasOtherRecords(cancelled)) return undefined;
  const { queue } = cancelled;
  // The cancellation must neither wait for a long search nor fail with it.
  const stored = await backend.findJob(queue, id, 'newest').catch(() => null);
  const job = stored && stored.state !== 'reserved' ? jobIn(stored) : null;
  if (job === null || !needsOnlyStatus(job)) return undefined;
  const value = dequeued(cancelled, view, job.body);
  return value && { value, remove: { queue, id } };
}

/** The first status of a job may lack what its message has, such as its batch. */
function needsOnlyStatus({ header, body, queue }: QueuedJob): boolean {
  if (header.uniqueKey !== null || body.completed !== undefined || body.chain.length > 0) return false;
  return !hasOtherRecords(waitingRecord(body, queue));
}

function hasOtherRecords({
  uniqueKey,
  debounceKey,
  batch,
  schedule,
  parent,
  stepsSeconds,
}: JobRecord): boolean {
  return [uniqueKey, debounceKey, batch, schedule, parent, stepsSeconds].some((each) => each !== undefined);
}

/** Leaves a timer to the workers of a connection, in case the caller crashes or belongs to another. */
export async function noteCancellation(
  tracker: Tracker,
  id: string,
  noted: NotedCancellation,
  connection?: string,
): Promise<void> {
  await repairTimers<NotedCancellation>(tracker, NOTED, connection).update(id, () => noted, ABSENT);
}

/** `finish` returns false if the cancellation has not been written, which may still happen. */
export function repairCancellations(
  tracker: Tracker,
  finish: (id: string, noted: NotedCancellation) => Promise<boolean>,
): void {
  const timers = repairTimers<NotedCancellation>(tracker, NOTED);
  tracker.connection.timers.on(NOTED.prefix, async (id, view) => {
    const { value, record, now } = timers.viewOf(view);
    if (record && ((await finish(id, value ?? {})) || now - record.updatedAt >= LATE_MS))
      await timers.deleteIf(id, record.version);
  });
}
