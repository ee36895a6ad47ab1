import { type FailedJobsBackend, MAX_FAILED_SCAN, type StoredFailedJob } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import type { FailedJobChanges } from '../tracking/index.js';
import { keyOf, UNUSED_KEY } from './key-record.js';
import type { KeyParts } from './keyed-pushes.js';

/** Makes a retry take the job's key from the state store, as a backend with unique keys does by itself. */
export function retriesWithKeys(
  { nextJobs }: KeyParts,
  backend: FailedJobsBackend,
  changes: FailedJobChanges,
): FailedJobChanges {
  /** Returns false if another job has the key. `taken` has the keys of the jobs that are retried with this one. */
  const takeKey = async (stored: StoredFailedJob | null, taken = new Set<string>()): Promise<boolean> => {
    const job = stored && jobIn(stored);
    const key = job && keyOf(job);
    if (job === null || key === null) return true;
    if (taken.has(key)) return false;
    taken.add(key);
    let isFree = true;
    await nextJobs.records.update(key, async (state, { now }) => {
      isFree = ((await nextJobs.currentOf(key, state))?.id ?? job.id) === job.id;
      return isFree
        ? { ...(state ?? UNUSED_KEY), lastId: job.id, sent: [{ id: job.id, dueAt: now }] }
        : undefined;
    });
    return isFree;
  };
  return {
    ...changes,
    async retryFailed(id, queue) {
      return (await takeKey(await backend.findFailed(id, queue)))
        ? changes.retryFailed(id, queue)
        : 'duplicate';
    },
    async retryAllFailed(queue) {
      const { jobs } = await backend.listFailed({
        limit: MAX_FAILED_SCAN,
        ...(queue !== undefined && { queue }),
      });
      const taken = new Set<string>();
      const areFree = await Promise.all(jobs.map((job) => takeKey(job, taken)));
      const free = jobs.filter((_, index) => areFree[index]);
      if (free.length === jobs.length) return changes.retryAllFailed(queue);
      let retried = 0;
      for (const job of free) if ((await changes.retryFailed(job.id, job.queue)) === 'retried') retried += 1;
      return { retried, duplicates: jobs.length - free.length };
    },
  };
}
