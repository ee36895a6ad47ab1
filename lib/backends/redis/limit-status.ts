import {
  type GroupStatus,
  type LimitSettings,
  type LimitStatus,
  parseLimits,
  roomOf,
} from '../../contract/index.js';
import type { Keyspace } from './keyspace.js';

/** The state of the queue or of one group in the reply of scripts/limit-status.lua. */
type Row = [name: Buffer, jobs: Buffer, running: number, holds: number, fullAt: Buffer, pausedUntil: Buffer];

type Reply = [
  now: Buffer,
  stored: Buffer | null,
  applied: Buffer | null,
  groups: number,
  queue: Row,
  ...groups: Row[],
];

export async function readLimitStatus(
  keyspace: Keyspace,
  queue: string,
  own: LimitSettings | undefined,
  largest: number,
): Promise<LimitStatus> {
  const [time, stored, applied, groups, queueRow, ...rows] = await keyspace.run<Reply>('limitStatus', queue, [
    largest,
  ]);
  const now = Number(time);
  const limits =
    parseLimits(stored && String(stored)) ?? own ?? parseLimits(applied && String(applied)) ?? null;
  const statuses = rows.map((row): GroupStatus => {
    const [name, jobs, running, holds] = row;
    const isHeldInOrder = holds > 0 && limits?.perGroup?.ordered === true;
    return {
      group: String(name),
      waiting: Math.max(0, Number(jobs) - running),
      running,
      heldBy: heldBy(row, limits?.perGroup, now) ?? (isHeldInOrder ? 'order' : null),
    };
  });
  return {
    limits,
    heldBy: limits === null ? null : heldBy(queueRow, limits, now),
    groups,
    largestGroups: statuses.sort((a, b) => b.waiting - a.waiting).slice(0, largest),
  };
}

function heldBy(
  [, , running, , fullAt, pausedUntil]: Row,
  limits: LimitSettings['perGroup'] | LimitSettings,
  now: number,
): LimitStatus['heldBy'] {
  return roomOf({ fullAt: Number(fullAt), pausedUntil: Number(pausedUntil) }, limits, running, now).heldBy;
}
