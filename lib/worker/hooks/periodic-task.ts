import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { backoffMs, sleep } from '../../internal/time.js';
import type { Feature } from '../../queue/index.js';
import type { WorkerLog } from '../report/log.js';

const BACKOFF = { firstMs: 1_000, longestMs: 30_000, jitter: true };

/** Repeats a feature's `periodicTask` until it returns null or the signal aborts. Never rejects. */
export async function runPeriodicTask(feature: Feature, signal: AbortSignal, log: WorkerLog): Promise<void> {
  let failures = 0;
  let waitMs: number | null | undefined;
  do {
    try {
      waitMs = await feature.periodicTask?.(signal);
      failures = 0;
    } catch (error) {
      log.observerFailed('periodic task', error, null);
      waitMs = backoffMs((failures += 1), BACKOFF);
    }
  } while (typeof waitMs === 'number' && (await sleep(Math.min(waitMs, LONGEST_TIMER_MS), signal)));
}
