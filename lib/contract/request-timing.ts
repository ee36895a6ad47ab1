// Times the requests of `checkServer()`, and the reports of workers.
import { performance as realPerformance } from 'node:perf_hooks';
import { DeadlineExceeded, within } from '../internal/deadline.js';
import type { ProbeResult } from './diagnosis.js';

/** How long one request of a probe may take. */
export const PROBE_TIMEOUT_MS = 3_000;
export const SLOW_MS = 250;

export function isSlow(result: ProbeResult): boolean {
  return result.status === 'ok' && result.ms >= SLOW_MS;
}

/** A rejection that may concern the probe alone is not a failure. */
export function hasFailed(result: ProbeResult): boolean {
  if (result.status === 'rejecting') return result.only === undefined;
  return result.status === 'timeout' || result.status === 'locked';
}

/** Times a request, or throws its error. A slow one is repeated, because one delay does not make a slow server. */
export async function timed(request: () => Promise<unknown>): Promise<ProbeResult> {
  const bounded = (): Promise<unknown> => within(PROBE_TIMEOUT_MS, request());
  try {
    const ms = await waitedMs(bounded);
    return { status: 'ok', ms: ms < SLOW_MS ? ms : Math.min(ms, await waitedMs(bounded)) };
  } catch (error) {
    if (error instanceof DeadlineExceeded) return { status: 'timeout' };
    throw error;
  }
}

/** Leaves out the time for which this process was busy, because the response may have been waiting meanwhile. */
export async function waitedMs(request: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  const before = realPerformance.eventLoopUtilization();
  await request();
  const busyMs = realPerformance.eventLoopUtilization(before).active;
  return Math.max(0, performance.now() - start - busyMs);
}
