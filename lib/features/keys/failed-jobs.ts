import {
  type FailedJobsBackend,
  MAX_FAILED_SCAN,
  type NewJob,
  type StoredFailedJob,
} from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import type { FailedJobChanges } from '../tracking/index.js';
import { keyIdOf, UNUSED_KEY, withLast } from './key-record.js';
import type { KeyParts } from './keyed-pushes.js';

/**
 * Lets a failed job have its key from the state store again, and returns false if another job has it. `taken` has the keys of the
 * jobs that are retried with this one.
 */
export async function takeKey(
  { nextJobs }: KeyParts,
  stored: NewJob | StoredFailedJob | null,
  taken = new Set<string>(),
): Promise<boolean> {
  const job = stored && jobIn(stored);
  if (job?.body.key === undefined) return true;
  const key = keyIdOf(job.queue, job.body.key);
  if (taken.has(key)) return false;
  taken.add(key);
  let isFree = true;
  await nextJobs.records.update(key, async (found, { now }) => {
    isFree = ((await nextJobs.currentOf(key, found))?.id ?? job.id) === job.id;
    const state = withLast(found ?? UNUSED_KEY, job.body);
    const others = state.sent.filter(({ id }) => id !== job.id);
    return isFree ? { ...state, sent: [...others, { id: job.id, dueAt: now }] } : undefined;
  });
  return isFree;
}

/** Makes a retry take the job's key, as a backend with unique keys does by itself. */
export function retriesWithKeys(
  parts: KeyParts,
  backend: FailedJobsBackend,
  changes: FailedJobChanges,
): FailedJobChanges {
  return {
    ...changes,
    async retryFailed(id, queue) {
      return (await takeKey(parts, await backend.findFailed(id, queue)))
        ? changes.retryFailed(id, queue)
        : 'duplicate';
    },
    async retryAllFailed(queue) {
      const { jobs } = await backend.listFailed({
        limit: MAX_FAILED_SCAN,
        ...(queue !== undefined && { queue }),
      });
      const taken = new Set<string>();
      const areFree = await Promise.all(jobs.map((job) => takeKey(parts, job, taken)));
      const free = jobs.filter((_, index) => areFree[index]);
      if (free.length === jobs.length) return changes.retryAllFailed(queue);
      let retried = 0;
      for (const job of free) if ((await changes.retryFailed(job.id, job.queue)) === 'retried') retried += 1;
      return { retried, duplicates: jobs.length - free.length };
    },
  };
}
