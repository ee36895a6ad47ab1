// The entry point for cancelling a tracked job. No code outside tracking cancels a status by itself.
//
// `cancelStatus()` only writes the status, if the caller's condition holds in the same update. These features call it:
//
// | Caller                       | Why it cancels a job                                                              | Cause           |
// | ---------------------------- | --------------------------------------------------------------------------------- | --------------- |
// | `batches/batch-progress.ts`  | Its flow is cancelled, and a repair is about to push it                           |                 |
// | `batches/batch-runs.ts`      | Its batch is cancelled, and it has steps that a worker must undo                  |                 |
// | `batches/batch-runs.ts`      | Its batch is cancelled, and a worker drops it                                     | batch-cancelled |
// | `schedules/ahead.ts`         | Its schedule has changed before the job started                                   |                 |
// | `schedules/firing.ts`        | It was deleted or left in an old queue, and would block its schedule              |                 |
// | `steps/child-runs.ts`        | It is a child whose parent has stopped                                            | parent-stopped  |
// | `steps/clearing.ts`          | `clear()` covers it, and it has begun its steps                                   |                 |
// | `steps/clearing.ts`          | A broker's purge has deleted its only copy                                        | purged          |
// | `steps/stopped-jobs.ts`      | `steps.retryUndos()` runs its undos, so it no longer counts as failed             | undos-retried   |
// | `bullmq/jobs/remove-jobs.ts` | It is removed as a failed job, but may be on its way back to the queue            |                 |
//
// The other functions are for callers that need more than that write. Prefer one of them if it fits.
//
// | Function                | What it adds                                                | Callers                                    |
// | ----------------------- | ----------------------------------------------------------- | ------------------------------------------ |
// | `cancelTracked()`       | Stops a running job too, removes it and notifies features   | `cancel()`, parents, BullMQ's `remove()`   |
// | `cancelUnlessRunning()` | Spares a running job, and can remove a waiting one          | Unique keys, debouncing, schedules         |
// | `cancelUnclaimed()`     | Spares a running job, and lets its steps learn of the write | The row above, and `admin.browse.remove()` |
// | `cancelTogether()`      | Cancels several jobs in one commit                          | BullMQ's `remove()` of a flow              |
// | `cancellingCommitOf()`  | Removes the job in a commit of the caller                   | A push that replaces the holder of its key |
//
// Tracking also reaches this status by itself: when a worker discards a job or finds it replaced (`tracked-runs.ts` and
// `claim.ts`), and for the later links of a chain that has ended (`job-records.ts` and `removals.ts`).
import * as v from 'valibot';
import {
  canBrowse,
  type Commit,
  type JobBody,
  type JobSearch,
  preventCompletion,
  type QueuedJob,
  type Reservation,
} from '../../contract/index.js';
import { jobIn, type WaitingJobs } from '../../queue/index.js';
import { ABSENT, type Awaitable, type Completion, timerPrefix, WithEffects } from '../../state/index.js';
import { type ClassFilter, filtered } from './class-filter.js';
import {
  claimLeftMs,
  hasBegunSteps,
  isFinished,
  type JobRecord,
  stateIn,
  type StatusView,
  trackedJobOf,
  waitingRecord,
} from './job-record.js';
import type { JobRecords } from './job-records.js';
import {
  cancelled,
  cancelledByPurge,
  cancelledInRun,
  cancelledUnlessEnded,
  cancelledWithBatch,
  dequeued,
  isUndoing,
  mayHaveUndos,
  removedFromQueue,
  stageOfStatus,
  undoingAgain,
} from './job-status.js';
import { LATE_MS, recordRemoval, repairTimers } from './removals.js';
import type { Tracker } from './tracker.js';

/** A cancellation with a condition, such as that of a child by its parent. */
export interface Cancellation extends Pick<JobRecord, 'isSuspended'> {
  /** Keeps a slow caller from cancelling a job that has started or been resumed since. */
  isCurrent(status: StatusView): Promise<boolean>;
}

/** A job or a batch is about to be cancelled, and a parked job must learn of that. */
export interface NotedCancellation extends Pick<JobRecord, 'parent'> {
  readonly isBatch?: true;
}

/** The most statuses that one commit cancels. Redis does nothing else meanwhile. */
const MAX_COMMITTED = 2_000;
const NOTED = { prefix: timerPrefix('cancel'), schema: v.object({}) };

/** What a cancellation changes in addition to the state. `job-status.ts` has the transition for each. */
export type CancelCause =
  /** The job's parent has stopped. A suspended child can resume with it. */
  | ({ readonly type: 'parent-stopped' } & Pick<JobRecord, 'isSuspended'>)
  /** The job's batch is cancelled, and the worker that has its message drops that. */
  | { readonly type: 'batch-cancelled'; readonly body: JobBody }
  /** A broker has deleted the only copy of the job. */
  | { readonly type: 'purged' }
  /** An operator retries only the undos of a job that has ended. */
  | { readonly type: 'undos-retried' };

/** What a caller of `cancelStatus()` decides. It may add other facts, which it gets back. */
interface Selection {
  /** The status to cancel, or a stand-in if none is stored. Without it, nothing is written. */
  readonly status: JobRecord | null | undefined;
}

interface StatusCancellation<Selected extends Selection> {
  /** It is called again after each conflict, so the job is cancelled only in a state that it has seen. */
  select(view: StatusView): Awaitable<Selected>;
  /** Without a cause, the job keeps any claim, and counts as queued until its message is known to be gone. */
  readonly cause?: CancelCause;
  /** The status as the caller has just read it, which saves a read. */
  readonly known?: StatusView;
}

/**
 * Marks the status of a job as cancelled, and does nothing else. The caller removes the message and notifies other features,
 * or leaves that to the worker that gets the job. `selected` is the result of `select` in the attempt that counted.
 */
export async function cancelStatus<Selected extends Selection>(
  records: JobRecords,
  id: string,
  { select, cause, known }: StatusCancellation<Selected>,
): Promise<{ isWritten: boolean; selected: Selected; view: StatusView }> {
  const attempt = async (seen: StatusView) => {
    const selected = await select(seen);
    const { status } = selected;
    return { selected, next: status ? cancelledBy(cause, status, seen, Date.now()) : undefined };
  };
  const { facts, view } = await records.decide(id, attempt, ({ next }) => next, known);
  return { isWritten: facts.next !== undefined, selected: facts.selected, view };
}

function cancelledBy(
  cause: CancelCause | undefined,
  status: JobRecord,
  view: StatusView,
  now: number,
): JobRecord | undefined {
  switch (cause?.type) {
    case 'parent-stopped':
      return cancelledInRun(view, status, cause.isSuspended, now);
    case 'batch-cancelled':
      return cancelledWithBatch(status, view, cause.body, now);
    case 'purged':
      return cancelledByPurge(status, view, now);
    case 'undos-retried':
      return undoingAgain(status, now);
    default:
      return cancelled(status, view, now);
  }
}

/**
 * Like `cancelStatus()`, but returns a commit for the caller to send, which also removes the job from its queue. Returns
 * undefined unless the job is waiting and has no steps to undo.
 */
export function cancellingCommitOf(
  records: JobRecords,
  { id, queue, header, body }: Pick<QueuedJob, 'id' | 'queue' | 'header' | 'body'>,
  view: StatusView,
): Pick<Commit, 'writes' | 'remove'> | undefined {
  if (view.value?.state !== 'waiting' || hasBegunSteps(view.value)) return undefined;
  const status = removedFromQueue(view.value, { header, body }, Date.now());
  return { writes: [records.replacementOf(id, view, status)], remove: { id, queue } };
}

/** See `TrackedJob.cancel()`. */
export async function cancelTracked(
  tracker: Tracker,
  id: string,
  how?: Cancellation,
  filter?: ClassFilter,
): Promise<boolean> {
  const { records, connection } = tracker;
  const before = filtered(await records.findEarly(id), filter);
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
  if (record === undefined) return cancelTracked(tracker, id, how, filter);
  // A job with a key may still be in the state store, and a search of its whole queue would be in vain.
  const search = record.uniqueKey || record.debounceKey ? 'newest' : 'all';
  const hasLeftQueue = stageOfStatus(view.value) === 'cancelled';
  if (!hasLeftQueue && claimLeftMs(view) === 0) await removeCancelled(tracker, id, record, search);
  await tracker.notifyCancelled(id, record);
  return true;
}

/** Cancels a job that has not finished, unless it is running, and removes it if `search` finds it. Returns its record. */
export async function cancelUnlessRunning(
  tracker: Tracker,
  id: string,
  search: JobSearch | null = 'newest',
): Promise<StatusView> {
  const view = await cancelUnclaimed(tracker, id, ({ value }) =>
    value && !isFinished(value.state) ? value : null,
  );
  if (isUndoing(view.value)) await tracker.steps.afterCancel(id);
  else if (search && view.value?.isQueued && claimLeftMs(view) === 0)
    await removeCancelled(tracker, id, view.value, search);
  else if (view.value?.isQueued && view.value.stepsSeconds && view.value.startedAt === undefined)
    await tracker.steps.clearing.afterPurge(id);
  return view;
}

/** Cancels the status that `select` returns, unless a run has claimed the job. */
export async function cancelUnclaimed(
  { records, steps }: Tracker,
  id: string,
  select: (view: StatusView) => Awaitable<JobRecord | null>,
): Promise<StatusView> {
  const prepare = async (view: StatusView): Promise<Selection> => {
    const status = claimLeftMs(view) > 0 ? null : await select(view);
    // The job may have parked, and must learn of its cancellation even if the caller crashes.
    if (status !== null && mayHaveUndos(status)) await steps.beforeCancel(id, status);
    return { status };
  };
  const { view } = await cancelStatus(records, id, { select: prepare });
  return view;
}

/** Takes a cancelled job out of its queue, which frees its unique key. If that fails, a worker drops the job. */
export async function removeCancelled(tracker: Tracker, id: string, record: JobRecord, search: JobSearch) {
  if (isUndoing(record)) return tracker.steps.afterCancel(id);
  const { queue } = record;
  const remove = async (place: WaitingJobs): Promise<void> => {
    const job = trackedJobOf(await place.findJob(queue, id, search));
    // The worker that gets a completed job corrects its status and continues its chain.
    if (job !== null && job.body.completed === undefined) await removeWithChain(tracker, place, job, search);
  };
  for (const place of tracker.connection.waitingPlaces) await remove(place).catch(() => undefined);
}

/** The records that depend on a cancelled job learn of its end before its message goes. */
export async function removeWithChain(
  tracker: Tracker,
  place: WaitingJobs,
  job: QueuedJob,
  search?: JobSearch,
) {
  await recordRemoval(tracker, job);
  if (await place.removeJob(job.queue, job.id, search))
    await tracker.finish(() => tracker.records.dequeued(job.id, job));
}

/**
 * Cancels several jobs without steps, or returns false if one is running. Their messages stay in their queues. A job that is
 * not pushed yet brings its first record. Without a commit for all of them, a job that starts during the call is cancelled
 * while it runs.
 */
export async function cancelTogether(
  tracker: Tracker,
  jobs: readonly { readonly id: string; readonly first?: JobRecord | undefined }[],
): Promise<boolean> {
  const { records } = tracker;
  const seen = await Promise.all(jobs.map(async (job) => ({ ...job, view: await records.read(job.id) })));
  if (seen.some(({ view }) => stateIn(view) === 'running')) return false;
  const writes = seen.flatMap(({ id, first, view }) => {
    const next = cancelledUnlessEnded(view.value ?? first, view, Date.now());
    return next ? [records.replacementOf(id, view, next)] : [];
  });
  if (writes.length === 0) return true;
  const outcome = writes.length > MAX_COMMITTED ? undefined : await records.client.commits.atOnce({ writes });
  if (outcome?.status === 'applied') return true;
  if (outcome?.status === 'conflict') return cancelTogether(tracker, jobs);
  await Promise.all(
    seen.map(({ id, first }) =>
      records.update(id, (record, view) => cancelledUnlessEnded(record ?? first, view, Date.now())),
    ),
  );
  return true;
}

/**
 * Deletes a job that a worker has reserved, so that it is neither retried nor redelivered. Returns false if the reservation
 * has ended, or if a worker must still undo the job's steps or pass on its outcome.
 */
export async function removeReserved(
  tracker: Tracker,
  { job: stored, receipt }: Reservation,
): Promise<boolean> {
  const job = jobIn(stored);
  if (job === null) return false;
  if (job.body.track !== undefined) await cancelTracked(tracker, job.id);
  const { steps, parent, completed } = job.body;
  const status = tracker.connection.hasStateStore ? (await tracker.records.read(job.id)).value : null;
  const hasGainedSteps = status?.stepsSeconds !== undefined;
  if (steps || hasGainedSteps || parent || completed) return false;
  await recordRemoval(tracker, job);
  const [outcome] = await tracker.connection.backend.settle([{ operation: 'ack', receipt, followUps: [] }]);
  if (outcome && 'error' in outcome) throw outcome.error;
  return outcome?.status === 'applied';
}

/** Returns what removes a waiting job in the commit that cancels it, unless another record must learn of its end first. */
async function removalOf(
  { connection: { backend, staging } }: Tracker,
  id: string,
  status: JobRecord,
  view: StatusView,
): Promise<Completion<JobRecord> | undefined> {
  // An outbox may hold a second copy of the job.
  if (staging !== null || !canBrowse(backend)) return undefined;
  if (stageOfStatus(view.value) !== 'waiting' || hasOtherRecords(status)) return undefined;
  const { queue } = status;
  // The cancellation must neither wait for a long search nor fail with it.
  const stored = await backend.findJob(queue, id, 'newest').catch(() => null);
  const job = stored && stored.state !== 'reserved' ? jobIn(stored) : null;
  if (job === null || !needsOnlyStatus(job)) return undefined;
  const value = dequeued(status, view, job);
  return value && { value, remove: { queue, id } };
}

/** The first status of a job may lack what its message has, such as its batch. */
function needsOnlyStatus({ header, body, queue }: QueuedJob): boolean {
  if (header.uniqueKey !== null || body.completed !== undefined || body.chain.length > 0) return false;
  return !hasOtherRecords(waitingRecord(body, queue));
}

/** Whether the record of a key, a batch, a schedule or steps must learn how this job ends. */
export function hasOtherRecords({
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
  tracker.connection.timers.on(NOTED.prefix, timers, async (id, view) => {
    const { value, record, now } = timers.viewOf(view);
    if (record && ((await finish(id, value ?? {})) || now - record.updatedAt >= LATE_MS))
      await timers.deleteIf(id, record.version);
  });
}
