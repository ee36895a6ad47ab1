// The runs of a queue by job name, group, worker and version. Nothing here does I/O.

export const DIMENSIONS = ['name', 'group', 'worker', 'version'] as const;
export type Dimension = (typeof DIMENSIONS)[number];

/** A stored row has its numbers in this order. */
const FIELDS = ['runs', 'runMs', 'succeeded', 'failed', 'retried', 'deferred'] as const;

const MAX_ROWS = 25;
/** The values of a dimension may have this many characters together, so long ones get fewer rows. */
const MAX_VALUES_LENGTH = 1_500;
/** While a worker counts, it drops the least important values of a dimension once it has this many. */
const MAX_COUNTED = 2_000;

/** How many runs there were, how long they took and how they ended. */
export interface RunTotals {
  /** The calls of a handler that have ended. */
  runs: number;
  /** The sum of their run times. */
  runMs: number;
  succeeded: number;
  /** The jobs that failed permanently. */
  failed: number;
  /** The failed attempts of jobs and steps that were not the last. */
  retried: number;
  deferred: number;
}

/** The runs of one job name, group, worker name or application version. Sensitive arguments in a group are redacted. */
export interface BreakdownRow extends RunTotals {
  readonly value: string;
}

/**
 * The runs of a queue by job name, group, worker and application version. Each list has the 25 values with the largest
 * share of the failures, the runs or the run time. If there were more, a row can lack some of its runs.
 */
export interface Breakdown extends Readonly<Record<Dimension, readonly BreakdownRow[]>> {
  /** It also counts the runs that are in no row. */
  readonly total: RunTotals;
}

type StoredRow = readonly [value: string, ...numbers: number[]];
export type StoredBreakdown = Readonly<
  Record<Dimension, readonly StoredRow[]> & { total: readonly number[] }
>;

export function emptyTotals(): RunTotals {
  return { runs: 0, runMs: 0, succeeded: 0, failed: 0, retried: 0, deferred: 0 };
}

function addTotals(sum: RunTotals, more: RunTotals): RunTotals {
  for (const field of FIELDS) sum[field] += more[field];
  return sum;
}

export function sumOfTotals(all: readonly RunTotals[]): RunTotals {
  return all.reduce(addTotals, emptyTotals());
}

/** Returns what `whole` has beyond its `parts`. */
export function restOf(whole: RunTotals, parts: readonly RunTotals[]): RunTotals {
  const rest = sumOfTotals(parts);
  for (const field of FIELDS) rest[field] = Math.max(0, whole[field] - rest[field]);
  return rest;
}

export function byDimension<Value>(valueOf: (dimension: Dimension) => Value): Record<Dimension, Value> {
  return {
    name: valueOf('name'),
    group: valueOf('group'),
    worker: valueOf('worker'),
    version: valueOf('version'),
  };
}

/** Counts the rows of one dimension in bounded memory. */
export class RowCounter {
  #rows = new Map<string, BreakdownRow>();
  #dropped = emptyTotals();

  get total(): RunTotals {
    return sumOfTotals([this.#dropped, ...this.#rows.values()]);
  }

  /** The caller adds to the row at once, because the next call may drop it. */
  rowOf(value: string): RunTotals {
    const known = this.#rows.get(value);
    if (known !== undefined) return known;
    if (this.#rows.size >= MAX_COUNTED) {
      const kept = this.largest();
      this.#dropped = restOf(this.total, kept);
      this.#rows = new Map(kept.map((row) => [row.value, row]));
    }
    const row = { value, runs: 0, runMs: 0, succeeded: 0, failed: 0, retried: 0, deferred: 0 };
    this.#rows.set(value, row);
    return row;
  }

  /** A row ranks by its largest share of any field, so that a small tenant with all the failures stays among large ones. */
  largest(): BreakdownRow[] {
    const { total } = this;
    const rankOf = (row: RunTotals): number =>
      FIELDS.reduce((most, field) => Math.max(most, row[field] / (total[field] || 1)), 0);
    const ranked = Array.from(this.#rows.values(), (row) => ({ row, rank: rankOf(row) }));
    const kept: BreakdownRow[] = [];
    let room = MAX_VALUES_LENGTH;
    for (const { row } of ranked.sort((a, b) => b.rank - a.rank).slice(0, MAX_ROWS)) {
      if (row.value.length > room) continue;
      room -= row.value.length;
      kept.push(row);
    }
    return kept;
  }
}

export function sumOfBreakdowns(all: readonly Breakdown[]): Breakdown {
  const rows = byDimension((dimension) => {
    const counter = new RowCounter();
    for (const each of all) for (const row of each[dimension]) addTotals(counter.rowOf(row.value), row);
    return counter.largest();
  });
  return { ...rows, total: sumOfTotals(all.map(({ total }) => total)) };
}

export function encodeBreakdown(breakdown: Breakdown): StoredBreakdown {
  const numbersOf = (totals: RunTotals): number[] => FIELDS.map((field) => Math.round(totals[field]));
  return {
    ...byDimension((dimension) =>
      breakdown[dimension].map((row): StoredRow => [row.value, ...numbersOf(row)]),
    ),
    total: numbersOf(breakdown.total),
  };
}

export function decodeBreakdown(stored: StoredBreakdown): Breakdown {
  const totalsOf = (numbers: readonly number[]): RunTotals => {
    const totals = emptyTotals();
    for (const [index, field] of FIELDS.entries()) totals[field] = numbers[index] ?? 0;
    return totals;
  };
  return {
    ...byDimension((dimension) =>
      stored[dimension].map(([value, ...numbers]) => ({ value, ...totalsOf(numbers) })),
    ),
    total: totalsOf(stored.total),
  };
}
