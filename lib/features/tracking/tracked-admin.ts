import {
  type BrowsingBackend,
  decodeItem,
  type FailedJobsBackend,
  FEATURES_VERSION,
  MAX_FAILED_SCAN,
  type QueuedJob,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import type { WaitingJobs } from '../../queue/index.js';
import { claimLeftMs, finished, type JobStatus, waitingRecord } from './job-record.js';
import { type JobRecords, recordIn } from './job-records.js';

export type Removal = Pick<BrowsingBackend, 'removeJob'>;
export type FailedJobChanges = Pick<
  FailedJobsBackend,
  'retryFailed' | 'retryAllFailed' | 'forgetFailed' | 'flushFailed'
>;

// What an operator does to stored jobs must show in their status. A job is deleted only after its record says so, and is
// marked as waiting only after it is back in its queue. So a crash in between never leaves a record waiting for nothing.

/** Takes a job out of its queue after `cancel()` has recorded the cancellation. */
export async function removeCancelled(
  records: JobRecords,
  backend: WaitingJobs,
  { queue, id }: JobStatus,
): Promise<void> {
  const job = trackedJobOf(await backend.findJob(queue, id));
  // The worker that gets a completed job corrects its status and continues its chain.
  if (job !== null && job.body.completed === undefined) await removeWithChain(records, backend, job);
}

/** Removing a tracked job cancels it. */
export function trackingRemovals(backend: BrowsingBackend, records: JobRecords): Removal {
  return {
    async removeJob(queue, id) {
      const stored = await backend.findJob(queue, id);
      const job = trackedJobOf(stored);
      if (job === null || stored?.state === 'reserved') return backend.removeJob(queue, id);
      if (job.body.track === undefined) return removeWithChain(records, backend, job);
      const view = await records.update(id, (current, found) => {
        const record = current ?? waitingRecord(job.body, queue);
        const isClaimed = claimLeftMs(record, found) > 0;
        if (isClaimed || record.state === 'succeeded' || record.state === 'cancelled') return undefined;
        return { ...finished(record, 'cancelled'), isQueued: true };
      });
      const state = recordIn(view)?.state;
      if (state !== 'cancelled') return state === 'succeeded' && backend.removeJob(queue, id);
      // If a worker has reserved the job in the meantime, that worker drops it.
      await removeWithChain(records, backend, job);
      return true;
    },
  };
}

async function removeWithChain(records: JobRecords, backend: WaitingJobs, job: QueuedJob): Promise<boolean> {
  const isTracked = job.body.track !== undefined;
  if (isTracked) await records.cancelLaterSteps(job.body);
  if (!(await backend.removeJob(job.queue, job.id))) return false;
  // No record stops an untracked job, so a worker could have taken it until now, and its chain would have gone on.
  await Promise.all([
    isTracked ? records.dequeued(job.id) : records.cancelLaterSteps(job.body),
    records.onRemoved(job),
  ]);
  return true;
}

/** A retried job is waiting again. A forgotten job stays failed, and the rest of its chain is cancelled. */
export function trackingFailedJobs(backend: FailedJobsBackend, records: JobRecords): FailedJobChanges {
  const find = async (id: string, queue?: string) => trackedJobOf(await backend.findFailed(id, queue));
  return {
    async retryFailed(id, queue) {
      const job = await find(id, queue);
      const markWaiting = job && (await prepareRetry(records, job));
      const outcome = await backend.retryFailed(id, queue);
      if (outcome === 'retried') await markWaiting?.();
      return outcome;
    },
    async retryAllFailed(queue) {
      const retries = await mapFailed(backend, queue, async (job) => ({
        id: job.id,
        isUnique: job.header.uniqueKey !== null,
        markWaiting: await prepareRetry(records, job),
      }));
      const result = await backend.retryAllFailed(queue);
      await Promise.all(
        retries.map(async ({ id, isUnique, markWaiting }) => {
          const staysFailed = isUnique && result.duplicates > 0 && (await find(id, queue)) !== null;
          if (!staysFailed) await markWaiting?.();
        }),
      );
      return result;
    },
    async forgetFailed(id, queue) {
      const job = await find(id, queue);
      if (job !== null) await records.cancelLaterSteps(job.body);
      return backend.forgetFailed(id, queue);
    },
    async flushFailed(queue) {
      await mapFailed(backend, queue, (job) => records.cancelLaterSteps(job.body));
      return backend.flushFailed(queue);
    },
  };
}

/**
 * Reads the record before the retry, and returns the write for afterwards. That write does nothing if a worker was faster.
 * If it fails, the job is retried all the same, and its next delivery corrects the record.
 */
async function prepareRetry(records: JobRecords, job: QueuedJob): Promise<(() => Promise<unknown>) | null> {
  if (job.body.track === undefined) return null;
  const { id } = job;
  const before = await records.read(id);
  if ((recordIn(before)?.state ?? 'failed') !== 'failed') return null;
  const waiting = waitingRecord(job.body, job.queue);
  return () =>
    records.update(id, (_, view) => (view === before ? waiting : undefined), before).catch(() => undefined);
}

/** Calls `visit` for each failed job that concerns tracking. A backend that scans shows only its oldest failed jobs. */
async function mapFailed<T>(
  backend: FailedJobsBackend,
  queue: string | undefined,
  visit: (job: QueuedJob) => Promise<T>,
): Promise<T[]> {
  const results: T[] = [];
  const query = { limit: MAX_FAILED_SCAN, ...(queue === undefined ? {} : { queue }) };
  for (let page = await backend.listFailed(query); ;) {
    results.push(...(await Promise.all(page.jobs.flatMap((each) => trackedJobOf(each) ?? []).map(visit))));
    if (page.cursor === null) return results;
    page = await backend.listFailed({ ...query, cursor: page.cursor });
  }
}

/** Decodes a stored job if it belongs to a batch, or if it or a later job of its chain is tracked. */
function trackedJobOf(stored: StoredJob | StoredFailedJob | null): QueuedJob | null {
  if (stored?.header?.v !== FEATURES_VERSION) return null;
  const { queue, header, body } = stored;
  const decoded = decodeItem({ queue, receipt: null, header, body, leaseSeconds: null });
  if (decoded.kind !== 'job') return null;
  const { job } = decoded;
  return [job.body, ...job.body.chain].some(({ track, batch }) => track ?? batch) ? job : null;
}
