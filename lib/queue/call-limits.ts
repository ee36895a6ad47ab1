import { getHeapStatistics } from 'node:v8';
import { InvalidQueueArgumentException, type NewJob, UnserializableJobException } from '../contract/index.js';
import { type CheckedPush, mayFit } from './prepare-push.js';

/**
 * A call holds all its serialized jobs in memory, where a character can take two bytes. The limit follows the heap, so
 * that it rejects only calls that endanger the process.
 */
const MAX_CALL_BYTES = Math.floor(getHeapStatistics().heap_size_limit / 4);
/** Before it is serialized, a job already takes about this much memory. */
const JOB_BYTES = 512;
const MAX_CALL_JOBS = Math.floor(MAX_CALL_BYTES / JOB_BYTES);
/** The bytes that a chain moves grow with the square of its length. */
const MAX_CHAIN_LENGTH = 250;

/** `count` includes the links of chains. Call it before anything is created for each job. */
export function assertJobCount(call: string, count: number): void {
  if (count <= MAX_CALL_JOBS) return;
  throw new InvalidQueueArgumentException(
    `${call}: ${count} jobs are too many for the heap of this process. Split the list into calls of up to 10000 jobs.`,
  );
}

export function assertChainLength(call: string, length: number): void {
  if (length <= MAX_CHAIN_LENGTH) return;
  throw new UnserializableJobException(
    `${call}: a chain can have ${MAX_CHAIN_LENGTH} jobs, but got ${length}. Each of them is stored with all later ones. ` +
      'Use a flow, which stores each job once, or let each job push the next one.',
  );
}

/**
 * Serializes the entries of one call, and stops as soon as they pass a limit. An entry is a job or a chain. `maxBytes` is
 * the backend's own limit, if it has one.
 */
export function encodeAll<Entry extends CheckedPush | readonly CheckedPush[]>(
  call: string,
  entries: readonly Entry[],
  encode: (entry: Entry, index: number) => NewJob,
  maxBytes = Infinity,
): NewJob[] {
  const limit = Math.min(maxBytes, MAX_CALL_BYTES);
  const tooLarge = (): Error =>
    new InvalidQueueArgumentException(
      `${call}: one call can store at most ${limit} bytes${limit === maxBytes ? '' : ', a quarter of the heap'}, but ` +
        'these jobs have more. Split the list into several calls, or store large data elsewhere and pass a reference.',
    );
  let left = limit;
  let isMeasured = false;
  return entries.map((entry, index) => {
    const job = encode(entry, index);
    const bytes = Buffer.byteLength(job.body);
    left -= bytes;
    if (left < 0) throw tooLarge();
    if (!isMeasured && bytes * (entries.length - index - 1) > left) {
      isMeasured = true;
      if (!mayFit(entries.slice(index + 1).flat() as CheckedPush[], left)) throw tooLarge();
    }
    return job;
  });
}
