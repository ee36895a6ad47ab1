import {
  activeOverride,
  activePause,
  controlStatus,
  ENDLESS_FROM,
  type GroupStatus,
  hasRate,
  type Interventions,
  type LimitSettings,
  type LimitStatus,
  parseLimits,
  roomOf,
  withOverride,
} from '../../../contract/index.js';
import type { SqlRow } from '../executor/sql-executor.js';
import { decodeGroup, encodeGroup, groupRowOf } from './group-row.js';
import type { GroupTable, Snapshot } from './group-table.js';

/** A group has no counter, because pushes would wait for each other's lock on it. */
const MOST_COUNTED = 100_000;

/** `listed` is the queue's entry in the options of this connection. */
export function configuredLimits({ stored }: Snapshot, listed?: LimitSettings): LimitSettings | undefined {
  return parseLimits(stored.limits) ?? listed;
}

export async function readLimitStatus(
  table: GroupTable,
  listed: LimitSettings | undefined,
  largest: number,
): Promise<LimitStatus> {
  const snapshot = await table.snapshot(true);
  const { now, own, override, running, hasGroups } = snapshot;
  const configured = configuredLimits(snapshot, listed);
  const limits = withOverride(configured, override);
  const rows = await table.largest(Math.max(largest, 1));
  const paused = hasGroups ? await table.pausedGroups(ENDLESS_FROM) : [];
  return {
    limits: limits ?? null,
    heldBy: limits === undefined ? null : roomOf(own, limits, running, now).heldBy,
    groups: Number(rows[0]?.['total'] ?? 0),
    largestGroups: rows.slice(0, largest).map((row) => groupOf(row, limits, now)),
    ...controlStatus(
      configured,
      override,
      paused.map(({ name }) => decodeGroup(name)),
    ),
  };
}

/** It leaves out the pause of `pauseQueue()`, which is in another table. */
export async function readInterventions(
  table: GroupTable,
  listed: LimitSettings | undefined,
): Promise<Interventions> {
  const snapshot = await table.snapshot();
  const { now, own, override, overriddenAt, hasGroups } = snapshot;
  const configured = configuredLimits(snapshot, listed);
  const hasTimedPause = own.pausedUntil > now && withOverride(configured, override) !== undefined;
  const groups = hasGroups ? await table.pausedGroups(now) : [];
  return {
    pauses: [
      ...(hasTimedPause ? activePause(null, await table.findPauseStart(), own.pausedUntil, now) : []),
      ...groups.flatMap((row) => activePause(decodeGroup(row.name), row.pausedAt, row.pausedUntil, now)),
    ],
    override: activeOverride(override, configured, overriddenAt, now),
  };
}

export async function readGroupStatus(
  table: GroupTable,
  listed: LimitSettings | undefined,
  group: string,
): Promise<GroupStatus> {
  const snapshot = await table.snapshot();
  const limits = withOverride(configuredLimits(snapshot, listed), snapshot.override);
  const status = groupOf(await table.count(encodeGroup(group), MOST_COUNTED + 1), limits, snapshot.now);
  return status.waiting > MOST_COUNTED ? { ...status, waiting: MOST_COUNTED, hasMoreWaiting: true } : status;
}

export async function readIsThrottled(
  table: GroupTable,
  listed: LimitSettings | undefined,
  group: string | undefined,
): Promise<boolean> {
  const snapshot = await table.snapshot();
  const { now, own, override, isPaused } = snapshot;
  const limits = withOverride(configuredLimits(snapshot, listed), override);
  if (isPaused || hasRate(limits, group)) return true;
  if (limits !== undefined && own.pausedUntil > now) return true;
  return group !== undefined && (await table.find(encodeGroup(group))).pausedUntil > now;
}

function groupOf(row: SqlRow, limits: LimitSettings | undefined, now: number): GroupStatus {
  const state = groupRowOf('', row);
  const { heldBy } = roomOf(state, limits?.perGroup, Number(row['running']), now);
  const isHeld = Number(row['holder_retry_in_ms']) > 0 || Number(row['held_until']) > now;
  return {
    group: decodeGroup(row['group_name']),
    waiting: Number(row['waiting']),
    running: Number(row['running']),
    heldBy: heldBy !== 'paused' && isHeld && limits?.perGroup?.ordered === true ? 'order' : heldBy,
  };
}
