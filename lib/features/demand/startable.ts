import type { GroupLimits, LimitReason, LimitStatus, QueueCounts } from '../../contract/index.js';

/** A rate that starts jobs more often than this keeps a worker, also between two starts. */
const BUSY_RATE_SECONDS = 60;

/** Returns how many ready and `due` jobs could start. In doubt it is too high, so that no job is left without a worker. */
export function startable(
  counts: QueueCounts,
  due: number,
  { limits, heldBy, largestGroups }: LimitStatus,
  knownToBeHeld: number,
): number {
  if (counts.paused) return 0;
  const excess = largestGroups.reduce(
    (sum, group) => sum + Math.max(group.waiting - room(limits?.perGroup, group.heldBy, group.running), 0),
    0,
  );
  // The waiting jobs of a group include its delayed ones.
  const heldInGroups = Math.min(Math.max(excess - (counts.delayed ?? 0), knownToBeHeld, 0), counts.ready);
  return Math.min(counts.ready - heldInGroups + due, room(limits ?? undefined, heldBy, counts.reserved ?? 0));
}

/** How many more jobs a queue or a group could start now. */
export function room(limits: GroupLimits | undefined, heldBy: LimitReason | null, running: number): number {
  if (heldBy !== null && heldBy !== 'rate') return 0;
  const { concurrency = Infinity, rate } = limits ?? {};
  const free = Math.max(concurrency - running, 0);
  if (rate === undefined) return free;
  if (heldBy === 'rate') return Math.min(free, rate.perSeconds / rate.max < BUSY_RATE_SECONDS ? 1 : 0);
  return Math.min(free, Math.max(rate.burst ?? 1, Math.ceil(rate.max / rate.perSeconds)));
}
