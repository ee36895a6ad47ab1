import { sleep } from '../../../internal/time.js';
import { SHORT_LOCK_WAIT_MS } from './sql-dialect.js';

/** PostgreSQL detects a real deadlock only in a long wait, so the brief ones end after this time. */
const BRIEF_WAITS_MS = 1_000;
const LOCK_TIMEOUT = '55P03';
const DEADLOCK = '40P01';

/**
 * Repeats an insert of several keys in the application's transaction. PostgreSQL takes them in the order of the jobs. If A has
 * the first key of a list and B the second, each waits for the other. A failed statement frees its keys, so one of them goes on.
 */
export async function insertAllKeys<T>(
  longestMs: number,
  insert: (lockWaitMs: number) => Promise<T>,
): Promise<T> {
  const startedAt = performance.now();
  for (let deadlocks = 0; ;) {
    const waitedMs = performance.now() - startedAt;
    const isBrief = waitedMs < Math.min(BRIEF_WAITS_MS, longestMs);
    try {
      return await insert(Math.max(Math.ceil(isBrief ? briefMs() : longestMs - waitedMs), 1));
    } catch (error) {
      const { code } = Object(error) as { readonly code?: unknown };
      // A deadlock that repeats involves a lock from before this call.
      const mayPass = code === DEADLOCK ? (deadlocks += 1) === 1 : isBrief && code === LOCK_TIMEOUT;
      if (!mayPass) throw error;
      await sleep(briefMs());
    }
  }
}

/** It is random, so that two calls do not give up and start again together. */
function briefMs(): number {
  return SHORT_LOCK_WAIT_MS * Math.random();
}
