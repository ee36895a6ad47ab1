import {
  controlStatus,
  ENDLESS_FROM,
  type GroupStatus,
  hasRate,
  type LimitSettings,
  type LimitStatus,
  MAX_PAUSED_GROUPS,
  parseLimits,
  parseOverride,
  roomOf,
  withOverride,
} from '../../contract/index.js';
import { type Keyspace, queueKey } from './keyspace.js';

/** The state of the queue or of one group in the reply of scripts/limit-status.lua. */
type Row = [name: Buffer, jobs: Buffer, running: number, holds: number, fullAt: Buffer, pausedUntil: Buffer];

type Reply = [
  now: Buffer,
  stored: Buffer | null,
  override: Buffer | null,
  endlessTimers: Buffer[],
  groups: number,
  queue: Row,
  ...groups: Row[],
];

/** With `only`, the list of the largest groups has just that group, even if it has no jobs. */
export async function readLimitStatus(
  keyspace: Keyspace,
  queue: string,
  own: LimitSettings | undefined,
  largest: number,
  only?: string,
): Promise<LimitStatus> {
  const args = only === undefined ? [largest, MAX_PAUSED_GROUPS, ENDLESS_FROM] : [0, 0, ENDLESS_FROM, only];
  const reply = await keyspace.run<Reply>('limitStatus', queue, args);
  const [time, stored, overridden, timers, groups, queueRow, ...rows] = reply;
  const now = Number(time);
  const configured = parseLimits(stored && String(stored)) ?? own;
  const override = parseOverride(overridden && String(overridden));
  const limits = withOverride(configured, override) ?? null;
  const pausedGroups = timers.flatMap((timer) => /^pause:(.+)/s.exec(String(timer))?.[1] ?? []);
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
    ...controlStatus(configured, override, pausedGroups),
  };
}

export async function readIsThrottled(
  keyspace: Keyspace,
  queue: string,
  own: LimitSettings | undefined,
  group: string | undefined,
): Promise<boolean> {
  const [status, pauseLength] = await Promise.all([
    readLimitStatus(keyspace, queue, own, group === undefined ? 0 : 1, group),
    keyspace.connection.send('strlen', [queueKey(keyspace.prefix, queue, 'paused')]),
  ]);
  if (Number(pauseLength) > 0 || hasRate(status.limits, group)) return true;
  return status.heldBy === 'paused' || status.largestGroups[0]?.heldBy === 'paused';
}

function heldBy(
  [, , running, , fullAt, pausedUntil]: Row,
  limits: LimitSettings['perGroup'] | LimitSettings,
  now: number,
): LimitStatus['heldBy'] {
  return roomOf({ fullAt: Number(fullAt), pausedUntil: Number(pausedUntil) }, limits, running, now).heldBy;
}
