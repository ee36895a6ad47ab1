// The rows of the table of groups. It also holds the settings of each queue, in rows whose `queue` no queue can have and whose
// `group_name` is the queue. Only this file knows what the columns of each kind of row mean.
//
// | Row of       | `queue`     | `turn`  | `full_at`   | `paused_until` | `held_by` | `last_turn` | `limits` |
// | ------------ | ----------- | ------- | ----------- | -------------- | --------- | ----------- | -------- |
// | A group      | Its queue   | `turn`  | `fullAt`    | `pausedUntil`  | `heldBy`  | `pausedAt`  |          |
// | A queue      | The queue   | `turn`  | `fullAt`    | `pausedUntil`  | `holders` | `lastTurn`  |          |
// | Its limits   | Empty       | Version | `changedAt` | `expiresAt`    |           |             | JSON     |
// | Its override | `override/` |         | Its time    |                |           |             | JSON     |
// | Its pause    | `pause/`    |         |             | `pausedUntil`  |           | `pausedAt`  |          |
//
// After a failure, an ordered group can have a second row, for its hold. Its `queue` is from `holdsOf()`, `due_at` is when the
// hold ends, and `held_by` is the token of the failed delivery. It is written without the queue's lock.
import { hash } from 'node:crypto';
import {
  latestFullAt,
  nextStartAt,
  type Override,
  parseOverride,
  type Rate,
  startsAllowed,
  type VersionedLimits,
} from '../../../contract/index.js';
import type { SqlRow } from '../executor/sql-executor.js';

/**
 * A grouped job has state 2, and one of these is added to its `due_at`. That lets the probe of a plain reserve find grouped
 * jobs in the index that it reads anyway (ADR 0042). Statements have them as `kinetis_group_ready()` and `kinetis_group_timed()`.
 */
export const GROUP_READY = 2e15;
const GROUP_TIMED = 4e15;

/** How long a frozen process can keep the lock of a queue on PostgreSQL and MySQL. */
export const LONGEST_IDLE_MS = 5_000;

/** About 30,000 years. A longer time would leave its range. */
const LONGEST_MS = 1e15;

/** Returns the milliseconds that a statement must add to the clock for the delay or the lease of a grouped job. */
export function timedMs(ms: number): number {
  return GROUP_TIMED + Math.min(ms, LONGEST_MS);
}

/** Returns when the delay or the lease of a grouped job ends. That time is negative if the job is ready. */
export function groupedDueAt(stored: unknown): number {
  return Number(stored) - GROUP_TIMED;
}

/** Returns the name that is stored. It is ASCII without spaces, so no encoding or collation can change or merge names. */
export function encodeGroup(group: string): string {
  return group.replace(/[^!-$&-~]/gu, encodeURIComponent);
}

export function decodeGroup(stored: unknown): string {
  return decodeURIComponent(String(stored));
}

/** The name of the row that stands for the whole queue. It also holds the turn of the jobs without a group. */
export const WHOLE_QUEUE = '';

/** A row of the table of groups. Times are milliseconds on the database's clock. */
export interface GroupRow {
  /** The stored name. */
  readonly name: string;
  /** From when a reserve looks at the group. Groups take turns in the order of `dueAt` and `turn`. */
  dueAt: number;
  turn: number;
  /** The state of the rate. See `startsAllowed()`. */
  fullAt: number;
  pausedUntil: number;
  /** The start of a group's pause, or null if it is unknown, as in data of version 0.4.0. */
  pausedAt: number | null;
  /** The id of the last job that started in an ordered group. It holds the group for as long as it exists. A retry clears it. */
  heldBy: string | null;
}

export interface QueueRow extends GroupRow {
  /** The highest turn that a group has been given. */
  lastTurn: number;
  /** The `seq` of each reserved job without a group. It is null if the jobs were not counted, and on MySQL. */
  readonly holders: number[] | null;
  /** Version 0.2.0 stored the limits here. They stay until they have a row of their own. */
  readonly limits: string | null;
}

/** The values of the column `queue` for the rows with settings. `snapshot` has the first two as well. */
export const SETTINGS = { limits: '', override: 'override/', pause: 'pause/' } as const;

/** Returns the value of the column `queue` for the holds of a queue's groups. The column has no room for a prefix and a name. */
export function holdsOf(queue: string): string {
  return `hold/${hash('sha1', queue, 'base64url')}`;
}

/** A row as the statement `save` takes it. */
export type Columns = readonly [
  groupName: string,
  dueAt: number,
  turn: number,
  fullAt: number,
  pausedUntil: number,
  heldBy: string | null,
  lastTurn: number,
  limits: string | null,
];

export function columnsOf(row: GroupRow & Partial<QueueRow>): Columns {
  const { name, dueAt, turn, fullAt, pausedUntil, holders, lastTurn, limits = null } = row;
  const heldBy = holders ? JSON.stringify(holders) : row.heldBy;
  return [name, dueAt, turn, fullAt, pausedUntil, heldBy, lastTurn ?? row.pausedAt ?? 0, limits];
}

export function limitsColumns(queue: string, stored: VersionedLimits): Columns {
  return [queue, 0, stored.version, stored.changedAt, stored.expiresAt, null, 0, stored.limits];
}

export function overrideColumns(queue: string, override: Override, overriddenAt: number): Columns {
  return [queue, 0, 0, overriddenAt, 0, null, 0, JSON.stringify(override)];
}

/** Reads the queue's own row and its settings from the result of `snapshot`. */
export function queueRowsOf(row: SqlRow) {
  const numberOf = (column: string): number => Number(row[column] ?? 0);
  const savedLimits = textOrNull(row['saved_limits']);
  const own: QueueRow = {
    ...groupRowOf(WHOLE_QUEUE, row),
    pausedAt: null,
    lastTurn: numberOf('last_turn'),
    holders: row['holders'] ? (JSON.parse(String(row['holders'])) as number[]) : null,
    limits: savedLimits === null ? textOrNull(row['limits']) : null,
  };
  const stored: VersionedLimits = {
    version: numberOf('saved_turn'),
    limits: savedLimits ?? own.limits,
    changedAt: numberOf('saved_full_at'),
    expiresAt: numberOf('saved_paused_until'),
  };
  const override = parseOverride(textOrNull(row['override_limits']));
  return { own, stored, override, overriddenAt: numberOf('override_full_at') };
}

/** A column that is null or absent reads as it does for a new group. */
export function groupRowOf(name: string, row: SqlRow | null): GroupRow {
  const numberOf = (column: string): number => Number(row?.[column] ?? 0);
  return {
    name,
    dueAt: numberOf('due_at'),
    turn: numberOf('turn'),
    fullAt: numberOf('full_at'),
    pausedUntil: numberOf('paused_until'),
    pausedAt: numberOf('last_turn') || null,
    heldBy: textOrNull(row?.['held_by']),
  };
}

export function textOrNull(value: unknown): string | null {
  return value === null || value === undefined ? null : String(value);
}

export function numberOrNull(value: unknown): number | null {
  return value === null || value === undefined ? null : Number(value);
}

/** Lowers the state that a slower rate left in a row. Returns true if it did. */
export function fitToRate(row: GroupRow, rate: Rate | undefined, now: number): boolean {
  if (rate === undefined || row.fullAt <= latestFullAt(rate, now) + 1) return false;
  row.fullAt = latestFullAt(rate, now);
  return true;
}

/** Returns when the pause and the rate let the next job start, which is `now` at the earliest. */
export function openAt(row: GroupRow, rate: Rate | undefined, now: number): number {
  const isSpent = rate !== undefined && startsAllowed(rate, row.fullAt, now) === 0;
  return bounded(Math.max(now, row.pausedUntil, isSpent ? nextStartAt(rate, row.fullAt) : 0));
}

/** Returns when the row has no effect any more, if its group stays empty. */
export function expiresAt(row: GroupRow): number {
  return bounded(Math.max(row.pausedUntil, row.fullAt));
}

/** Rounds a time up to one that fits its column. */
export function bounded(time: number): number {
  return Math.min(Math.ceil(time), LONGEST_MS);
}
