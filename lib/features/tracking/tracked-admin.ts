import {
  type BrowsingBackend,
  type FailedJobsBackend,
  type JobBody,
  MAX_FAILED_SCAN,
  type QueuedJob,
  type RetryOutcome,
  type StoredFailedJob,
} from '../../contract/index.js';
import { eachPage } from '../../internal/each-page.js';
import type { WaitingJobs } from '../../queue/index.js';
import { cancelUnclaimed, removeWithChain } from './cancellation.js';
import { deleteFailedJob, deleteFailedJobs, type DeletionOptions } from './failed-deletion.js';
import { type JobRecord, type StatusView, trackedJobOf, waitingRecord } from './job-record.js';
import {
  hasFailedSince,
  isUndoing,
  notForgotten,
  retried,
  retryAnnounced,
  stageOfStatus,
} from './job-status.js';
import { removeUntracked } from './removals.js';
import type { Tracker } from './tracker.js';
import { waitForWorker } from './wait-for-worker.js';

export type Removal = Pick<BrowsingBackend, 'removeJob'>;
export type FailedJobChanges = Pick<
  FailedJobsBackend,
  'retryAllFailed' | 'forgetFailed' | 'flushFailed' | 'flushFailedBefore'
> & {
  /** `found` saves a request, if the caller has just looked the job up. */
  retryFailed(
    id: string,
    queue?: string,
    serial?: number,
    found?: StoredFailedJob | null,
  ): Promise<RetryOutcome>;
  /** Deletes one of many jobs, which keeps its owed undos. */
  flushOne?: FailedJobsBackend['forgetFailed'];
};

/** Learns of each child job that is back in its queue. */
export type OnRetried = (body: JobBody) => void;

// What an operator does to stored jobs must show in their status. A job is deleted only after its record says so, and is
// marked as waiting only after it is back in its queue. So a crash in between never leaves a record waiting for nothing.

/** Removing a tracked job cancels it. */
export function trackingRemovals(backend: WaitingJobs, tracker: Tracker): Removal {
  return {
    async removeJob(queue, id) {
      const stored = await backend.findJob(queue, id);
      const job = trackedJobOf(stored);
      // If the job were waiting by the next request, it would be removed without its status or its batch.
      if (stored === null || (job !== null && stored.state === 'reserved')) return false;
      if (job === null) return backend.removeJob(queue, id);
      // A worker must pass on a success.
      if (job.body.completed !== undefined) return false;
      return job.body.track === undefined
        ? removeUntracked(tracker, backend, job)
        : removeTracked(tracker, backend, job);
    },
  };
}

async function removeTracked(tracker: Tracker, backend: WaitingJobs, job: QueuedJob): Promise<boolean> {
  const { id, queue, body } = job;
  const { value } = await cancelUnclaimed(tracker, id, async (view) => {
    const kept = view.value ?? (await tracker.records.unsettled.read(id)).value;
    // Since the lookup, the job may have run and left the history.
    if (kept === null) return (await backend.findJob(queue, id)) && waitingRecord(body, queue);
    return kept.state === 'succeeded' || kept.state === 'cancelled' ? null : kept;
  });
  if (value?.state === 'succeeded') return isAlone(body) && backend.removeJob(queue, id);
  if (value?.state !== 'cancelled') return false;
  // If a worker has reserved the job in the meantime, that worker drops it.
  await (isUndoing(value) ? tracker.steps.afterCancel(id) : removeWithChain(tracker, backend, job));
  await tracker.notifyCancelled(id, value);
  return true;
}

/** Whether no other job and no steps depend on how this job ends. */
function isAlone({ chain, batch, parent, steps }: JobBody): boolean {
  return chain.length === 0 && !batch && !parent && !steps;
}

/** A retried job is waiting again. `failed-deletion.ts` says what becomes of a deleted one. */
export function trackingFailedJobs(
  backend: FailedJobsBackend,
  tracker: Tracker,
  onRetried?: OnRetried,
  requeuer: Pick<FailedJobsBackend, 'retryFailed'> = backend,
): FailedJobChanges {
  return {
    async retryFailed(id, queue, serial, found = null) {
      const { job, settled } = await findForRetry(backend, tracker, { id, queue, found });
      const markWaiting = job && (await prepareRetry(tracker, job, serial, settled));
      const outcome = await requeuer.retryFailed(id, queue, serial);
      if (outcome !== 'retried') return outcome;
      await markWaiting?.();
      if (job?.body.parent) onRetried?.(job.body);
      return outcome;
    },
    retryAllFailed: (queue) => retryAllTracked(backend, tracker, queue, onRetried),
    forgetFailed: (id, queue) => forgetFailedJob(backend, tracker, id, queue),
    flushOne: (id, queue) => forgetFailedJob(backend, tracker, id, queue, { keepsDebts: true }),
    flushFailed: (queue) => deleteFailedJobs(backend, tracker, queue),
    ...(backend.flushFailedBefore && {
      flushFailedBefore: (time, queue) => deleteFailedJobs(backend, tracker, queue, time),
    }),
  };
}

/** Like `deleteFailedJob()`, by the job's id. */
export async function forgetFailedJob(
  backend: FailedJobsBackend,
  tracker: Tracker,
  id: string,
  queue: string | undefined,
  options?: DeletionOptions,
): Promise<boolean> {
  const stored = await findOnceSettled(backend, tracker, id, queue);
  // If the job had failed by the next request, it would be deleted without what depends on it.
  return stored !== null && deleteFailedJob(backend, tracker, stored, options);
}

/** A status reads `failed` a moment before its job joins the failed jobs. */
export async function untilSettled({ records }: Tracker, id: string): Promise<void> {
  await waitForWorker(
    () => records.find(id).catch(() => null),
    (status) => status?.value?.failedDelivery?.isUnsettled === true,
  );
}

/** Returns the failed job, once its worker has finished with it. `settled` is its status, if that worker has left no copy. */
async function findForRetry(
  backend: FailedJobsBackend,
  tracker: Tracker,
  { id, queue, found }: { id: string; queue: string | undefined; found: StoredFailedJob | null },
): Promise<{ job: QueuedJob | null; settled?: StatusView }> {
  const { records } = tracker;
  const job = trackedJobOf(found);
  if (job?.body.track !== undefined) {
    const [status, copy] = await Promise.all([records.read(job.id), records.unsettled.read(job.id)]);
    if (stageOfStatus(status.value) === 'failed' && copy.record === null) return { job, settled: status };
  }
  await untilSettled(tracker, id);
  return { job: trackedJobOf(await backend.findFailed(id, queue)) };
}

/** Only a job that is not listed costs a read of its status. */
export async function findOnceSettled(
  backend: FailedJobsBackend,
  tracker: Tracker,
  id: string,
  queue: string | undefined,
): Promise<StoredFailedJob | null> {
  const stored = await backend.findFailed(id, queue);
  if (stored !== null) return stored;
  await untilSettled(tracker, id);
  return backend.findFailed(id, queue);
}

async function retryAllTracked(
  backend: FailedJobsBackend,
  tracker: Tracker,
  queue: string | undefined,
  onRetried: OnRetried | undefined,
) {
  const retries = await mapFailed(backend, queue, async (job, { id }) => ({
    id,
    child: job.body.parent && job.body,
    isUnique: job.header.uniqueKey !== null,
    markWaiting: await prepareRetry(tracker, job),
  }));
  // A job that is deleted meanwhile must not wait for nothing.
  const missed = new Set(retries.map(({ id }) => id));
  let named = 0;
  const result = await backend.retryAllFailed(queue, (id) => {
    missed.delete(id);
    named += 1;
  });
  await Promise.all(
    retries.map(async ({ id, child, isUnique, markWaiting }) => {
      const staysFailed =
        named === result.retried
          ? missed.has(id)
          : isUnique && result.duplicates > 0 && (await backend.findFailed(id, queue)) !== null;
      if (staysFailed) return;
      await markWaiting?.();
      if (child) onRetried?.(child);
    }),
  );
  return result;
}

/**
 * Lets a failed job run again, and returns the write for after it is back in its queue. That write does nothing if a worker
 * was faster. If it fails, the job is retried all the same, and its next delivery corrects the record.
 */
export async function prepareRetry(
  { records, steps, batches }: Tracker,
  { body, queue }: { readonly body: JobBody; readonly queue: string },
  serial = Infinity,
  settled?: StatusView,
): Promise<(() => Promise<unknown>) | null> {
  await records.updateLaterLinks(body, notForgotten);
  if (body.track === undefined) {
    await batches.beforeUntrackedRetry(body);
    return null;
  }
  if (body.parent) await steps.beforeChildRetry(body.id);
  if (settled === undefined)
    await records.unsettled.update(body.id, (record) => (hasFailedSince(record, serial) ? undefined : null));
  const before = await records.update(body.id, (record) => retryAnnounced(record, serial), settled);
  if (before.value !== null && before.value.state !== 'failed') return null;
  const markWaiting = (record: JobRecord | null) => retried(record, before.value, waitingRecord(body, queue));
  return () =>
    records
      .update(body.id, markWaiting, before)
      .then((status) => steps.clearing.afterRetry(body.id, status, before.now))
      .catch(() => undefined);
}

/** Calls `visit` for each failed job that concerns tracking. A backend that scans shows only its oldest failed jobs. */
async function mapFailed<T>(
  backend: FailedJobsBackend,
  queue: string | undefined,
  visit: (job: QueuedJob, stored: StoredFailedJob) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  const query = { limit: MAX_FAILED_SCAN, ...(queue === undefined ? {} : { queue }) };
  for await (const page of eachPage((start) => backend.listFailed({ ...query, ...start }))) {
    const visits = page.jobs.flatMap((stored) => {
      const job = trackedJobOf(stored);
      return job === null ? [] : [visit(job, stored)];
    });
    results.push(...(await Promise.all(visits)));
  }
  return results;
}
