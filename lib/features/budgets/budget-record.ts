// The record of one budget: a token bucket, and the calls of `spend()` that wait for it in the order of their arrival.
//
// | Transition | Effect                                                                                  |
// | ---------- | --------------------------------------------------------------------------------------- |
// | refilled   | Adds what the time has brought, and takes the amounts of the first calls while it lasts |
// | joined     | Adds a call at the end. A call that is no longer listed has its amount.                 |
// | left       | Removes a call. That moves only the later ones forward.                                 |
// | credited   | Returns an amount, or takes a negative one. That moves all calls.                       |
//
// Nothing here does I/O or reads a clock. The passing of time needs no write, because every reader applies `refilled()`.
import * as v from 'valibot';
import type { Budget } from '../../contract/index.js';
import { isAhead, type RecordType } from '../../state/index.js';
import { keptFor } from '../tracking/index.js';

/** A record must stay small. Further calls try to join again and again, and so lose their order. */
const MAX_WAITING = 5_000;
/** A full budget needs no record. This keeps it for a waiter that looks a little late. */
const KEPT_SECONDS = 60;
/** Absorbs rounding errors, as a share of `max`. */
const TOLERANCE = 1e-12;

/** The id of a call is that of its job, a colon and a random text. */
export type Call = readonly [id: string, amount: number];

/** The stored form, as JSON. Times are on the store's clock. */
export interface BudgetRecord extends Budget {
  readonly queue: string;
  readonly group: string | null;
  /** A waiter that finds another time knows that the record was lost, together with its call. */
  readonly createdAt: number;
  readonly at: number;
  /** What the bucket holds at that time. It is negative if jobs have used more than they estimated. */
  readonly level: number;
  readonly waiting: readonly Call[];
}

/** One budget, as a process has configured it. */
export type Bucket = Pick<BudgetRecord, 'queue' | 'group' | 'max' | 'perSeconds'>;

export function budgetRecordType(storedName: string): RecordType<BudgetRecord> {
  const numbers = v.entriesFromList(['max', 'perSeconds', 'createdAt', 'at', 'level'], v.number());
  return {
    kind: `budget:${storedName}`,
    schema: v.object({ ...numbers, waiting: v.array(v.tuple([v.string(), v.number()])) }),
    storage(record) {
      const coveredInMs = msUntilAllCovered(record);
      const expires = keptFor(coveredInMs / 1_000 + record.perSeconds + KEPT_SECONDS);
      if (record.waiting.length === 0) return { expires };
      // The budgets with the longest waits come first.
      const position = -Math.min(Math.ceil(record.at + coveredInMs), Number.MAX_SAFE_INTEGER);
      return { expires, listed: { group: record.queue, position } };
    },
  };
}

/** Brings a record up to `now`. From then on it has the size of `bucket`, which a deploy may have changed. */
export function refilled(stored: BudgetRecord | null, bucket: Bucket, now: number): BudgetRecord {
  if (stored === null) return { ...bucket, createdAt: now, at: now, level: bucket.max, waiting: [] };
  const refill = Math.max(now - stored.at, 0) / msPerUnit(stored);
  const at = isAhead(stored.at, now) ? now : Math.max(stored.at, now);
  return credited({ ...credited(stored, refill), ...bucket, at }, 0);
}

export function joined(record: BudgetRecord, call: Call): BudgetRecord | undefined {
  // The response to an earlier write was lost.
  if (isListed(record, call)) return record;
  if (record.waiting.length >= MAX_WAITING) return undefined;
  return credited({ ...record, waiting: [...record.waiting, call] }, 0);
}

export function left(record: BudgetRecord, [id]: Call): BudgetRecord {
  return credited({ ...record, waiting: record.waiting.filter(([other]) => other !== id) }, 0);
}

export function credited(record: BudgetRecord, amount: number): BudgetRecord {
  let level = record.level + amount;
  let covered = 0;
  for (const [, wanted] of record.waiting) {
    if (wanted > level + record.max * TOLERANCE) break;
    level -= wanted;
    covered += 1;
  }
  const waiting = record.waiting.slice(covered);
  return { ...record, level: waiting.length === 0 ? Math.min(level, record.max) : level, waiting };
}

export function isListed({ waiting }: BudgetRecord, [id]: Call): boolean {
  return waiting.some(([other]) => other === id);
}

/** Returns how long each call still waits, unless an amount is corrected or a call leaves. */
export function waitsIn(record: BudgetRecord): Map<string, number> {
  let missing = -record.level;
  return new Map(record.waiting.map(([id, amount]) => [id, (missing += amount) * msPerUnit(record)]));
}

export function msUntilAllCovered(record: BudgetRecord): number {
  const missing = record.waiting.reduce((sum, [, amount]) => sum + amount, -record.level);
  return Math.max(missing, 0) * msPerUnit(record);
}

function msPerUnit({ max, perSeconds }: Budget): number {
  return (perSeconds * 1_000) / max;
}
