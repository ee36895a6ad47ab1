import { latestFullAt, nextStartAt, type Rate, startsAllowed } from '../../../contract/index.js';
import type { SqlRow } from '../executor/sql-executor.js';

/**
 * A grouped job has state 2, and one of these is added to its `due_at`. Version 0.1.0 took it for a job whose lease never
 * ends, and so never touched it (ADR 0042). Statements have them as `kinetis_group_ready()` and `kinetis_group_timed()`.
 */
export const GROUP_READY = 2e15;
export const GROUP_TIMED = 4e15;

/** About 30,000 years. A longer time would leave its range. */
const LONGEST_MS = 1e15;

/** Returns the milliseconds that a statement must add to the clock for the delay or the lease of a grouped job. */
export function timedMs(ms: number): number {
  return GROUP_TIMED + Math.min(ms, LONGEST_MS);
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
  /**
   * The start of the pause, or null if it is unknown. It is stored in `last_turn`, which only the queue's own row needs.
   * That is 0 in data of version 0.4.0.
   */
  pausedAt: number | null;
  /** The id of the last job that started in an ordered group. It holds the group for as long as it exists. */
  heldBy: string | null;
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
    pausedAt: numberOf('paused_at') || null,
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
