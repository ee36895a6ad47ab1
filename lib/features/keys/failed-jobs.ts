import {
  type FailedJobsBackend,
  MAX_FAILED_SCAN,
  type NewJob,
  type StoredFailedJob,
} from '../../contract/index.js';
import { inParts, jobIn } from '../../queue/index.js';
import { type FailedJobChanges, findOnceSettled } from '../tracking/index.js';
import { keyRecordIdOf, type KeyView, retried } from './key-record.js';
import type { KeyParts } from './key-entries.js';
import { ownerOf } from './ownership.js';

const RETRIES_AT_ONCE = 100;

/**
 * Lets a failed job have its key again, and returns false if another job has it. `taken` has the keys of the
 * jobs that are retried with this one.
 */
export async function takeKey(
  { nextJobs, holders, intents }: KeyParts,
  stored: NewJob | StoredFailedJob,
  taken = new Set<string>(),
): Promise<boolean> {
  const job = jobIn(stored);
  const key = job && keyRecordIdOf(job);
  if (job === null || key === null) return true;
  if (taken.has(key)) return false;
  taken.add(key);
  const isFree = async ({ value }: KeyView) =>
    (ownerOf(await holders.contenders(key, value), 'drop') ?? job).id === job.id;
  const take = (mayTake: boolean, { value, now }: KeyView) =>
    mayTake && job.body.key !== undefined ? retried(value, job.body, now) : undefined;
  // If the store cannot tell, the backend decides about its own keys, and a worker asks again.
  const deciding = intents.readKey(key).then((view) => nextJobs.records.decide(key, isFree, take, view));
  return deciding.then(
    ({ facts }) => facts,
    (error: unknown) => job.body.key === undefined || Promise.reject(error),
  );
}

/** Makes a retry take the job's key, as a backend with unique keys does by itself. */
export function retriesWithKeys(
  parts: KeyParts,
  backend: FailedJobsBackend,
  changes: FailedJobChanges,
): FailedJobChanges {
  return {
    ...changes,
    async retryFailed(id, queue, serial) {
      const stored = await findOnceSettled(backend, parts.tracker, id, queue);
      // If the job had failed by the next request, it would be retried without its key.
      if (stored === null) return 'missing';
      if (serial !== undefined && stored.header?.serial !== serial) return 'missing';
      return (await takeKey(parts, stored)) ? changes.retryFailed(id, queue, serial, stored) : 'duplicate';
    },
    async retryAllFailed(queue) {
      const query = { limit: MAX_FAILED_SCAN, ...(queue !== undefined && { queue }) };
      const taken = new Set<string>();
      const free: (readonly [id: string, queue: string])[] = [];
      const counts = { retried: 0, duplicates: 0 };
      for (let cursor: string | null | undefined; cursor !== null;) {
        const page = await backend.listFailed(cursor === undefined ? query : { ...query, cursor });
        const areFree = await Promise.all(page.jobs.map((job) => takeKey(parts, job, taken)));
        for (const [index, job] of page.jobs.entries()) {
          if (areFree[index]) free.push([job.id, job.queue]);
          else counts.duplicates += 1;
        }
        cursor = page.cursor;
      }
      if (counts.duplicates === 0) return changes.retryAllFailed(queue);
      // The oldest jobs go first. Two scans of a broker's queue would hide jobs from each other.
      const scans = backend.capabilities.failedJobs === 'scan';
      for (const part of inParts(scans ? free : free.toReversed(), {
        maxCount: scans ? 1 : RETRIES_AT_ONCE,
      })) {
        const outcomes = await Promise.all(part.map((job) => changes.retryFailed(...job)));
        counts.retried += outcomes.filter((outcome) => outcome === 'retried').length;
        counts.duplicates += outcomes.filter((outcome) => outcome === 'duplicate').length;
      }
      return counts;
    },
  };
}
