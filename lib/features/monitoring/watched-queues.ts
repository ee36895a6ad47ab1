// The record of the queues that workers watch. Backends forget empty queues, and brokers list none. Nothing here does I/O.
//
// | `leftAt` | State                                             | Written                                          |
// | -------- | ------------------------------------------------- | ------------------------------------------------ |
// | 0        | A worker watches the queue, or its last one died  | When a worker starts to watch it, and every hour |
// | A time   | Its last worker has shut down, or watches others  | By that worker                                   |
// | Absent   | Unknown                                           | By release 0.6.0                                 |
import * as v from 'valibot';
import { NAME } from '../../contract/index.js';
import { hourOf, METRICS_KEPT_MS } from './metrics.js';

const MAX_QUEUES = 5_000;
export const NOT_LEFT = 0;

export type WatchedQueue = readonly [queue: string, lastHour: number, sinceMs: number, leftAt?: number];

export const WATCHED_QUEUES = v.array(v.tuple([NAME, v.number(), v.number(), v.optional(v.number())]));

/** Returns undefined if the record says so already. */
export function watchedNow(
  stored: readonly WatchedQueue[] | null,
  queues: readonly string[],
  now: number,
): WatchedQueue[] | undefined {
  const hour = hourOf(now);
  const kept = stored?.filter(([, lastHour]) => lastHour >= hour - hourOf(METRICS_KEPT_MS));
  const seen = new Map(kept?.map((entry) => [entry[0], entry]));
  const isNoted = (queue: string): boolean => {
    const [, lastHour = 0, , leftAt] = seen.get(queue) ?? [];
    return lastHour >= hour && leftAt === NOT_LEFT;
  };
  if (queues.every(isNoted)) return undefined;
  for (const queue of queues) seen.set(queue, [queue, hour, seen.get(queue)?.[2] ?? now, NOT_LEFT]);
  return [...seen.values()].sort((a, b) => b[1] - a[1]).slice(0, MAX_QUEUES);
}

export function leftNow(
  stored: readonly WatchedQueue[] | null,
  queues: ReadonlySet<string>,
  now: number,
): WatchedQueue[] | undefined {
  return stored?.map((entry) => (queues.has(entry[0]) ? [entry[0], entry[1], entry[2], now] : entry));
}
