import {
  type FailedJobsBackend,
  MAX_FAILED_SCAN,
  type NewJob,
  type QueuedJob,
  type StoredFailedJob,
} from '../../contract/index.js';
import { inParts, jobIn } from '../../queue/index.js';
import { type FailedJobChanges, findOnceSettled } from '../tracking/index.js';
import { keyRecordIdOf, retried, retryWithdrawn } from './key-record.js';
import type { KeyParts } from './key-entries.js';
import { type Contenders, ownerOf } from './ownership.js';

const RETRIES_AT_ONCE = 100;

/**
 * Lets a failed job have its key again, and returns false if another job has it. `taken` has the keys of the
 * jobs that are retried with this one.
 */
export async function takeKey(
  parts: KeyParts,
  stored: NewJob | StoredFailedJob,
  taken = new Set<string>(),
): Promise<boolean> {
  const job = jobIn(stored);
  const key = job && keyRecordIdOf(job);
  if (job === null || key === null) return true;
  if (taken.has(key)) return false;
  taken.add(key);
  // If the store cannot tell, the backend decides about its own keys, and a worker asks again.
  return takeIfFree(parts, key, job).catch(
    (error: unknown) => job.body.key === undefined || Promise.reject(error),
  );
}

async function takeIfFree(
  { nextJobs, holders, intents }: KeyParts,
  key: string,
  { id, body }: QueuedJob,
): Promise<boolean> {
  const needsRecord = body.key !== undefined;
  const { facts } = await nextJobs.records.decide(
    key,
    async (before) => ({ before, isFree: isFreeFor(id, await holders.contenders(key, before.value)) }),
    ({ isFree, before }, { value }) => (isFree && needsRecord ? retried(value, body, before.now) : undefined),
    await intents.readKey(key),
  );
  if (!facts.isFree || !needsRecord) return facts.isFree;
  // A push without steps checks the record but does not write it. So it can have taken the key in the backend between the
  // lookup and the write above, without a conflict. Any later push sees that write.
  if (isFreeFor(id, { queued: await holders.inBackend(key) })) return true;
  await nextJobs.records.update(key, (state) => retryWithdrawn(state, id, facts.before));
  return false;
}

function isFreeFor(id: string, found: Contenders): boolean {
  const owner = ownerOf(found, 'drop') ?? found.sent?.findLast((each) => each.isBeingRetried);
  return owner === undefined || owner.id === id;
}

/** Makes a retry take the job's key, as a backend with unique keys does by itself. */
export function retriesWithKeys(
  parts: KeyParts,
  backend: FailedJobsBackend,
  changes: FailedJobChanges,
): FailedJobChanges {
  const retryFailed: FailedJobChanges['retryFailed'] = async (id, queue, serial) => {
    const stored = await findOnceSettled(backend, parts.tracker, id, queue);
    // If the job had failed by the next request, it would be retried without its key.
    if (stored === null) return 'missing';
    if (serial !== undefined && stored.header?.serial !== serial) return 'missing';
    return (await takeKey(parts, stored)) ? changes.retryFailed(id, queue, serial, stored) : 'duplicate';
  };
  return {
    ...changes,
    retryFailed,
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
        // Each job takes its key again, because the earlier parts may have outlasted the time limit of a retry.
        const outcomes = await Promise.all(part.map((job) => retryFailed(...job)));
        counts.retried += outcomes.filter((outcome) => outcome === 'retried').length;
        counts.duplicates += outcomes.filter((outcome) => outcome === 'duplicate').length;
      }
      return counts;
    },
  };
}
