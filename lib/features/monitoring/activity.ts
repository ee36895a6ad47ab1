// The record of a queue's breakdowns over the last week. Its periods are joined as they age, so its size is bounded.
// Nothing here does I/O.
import {
  type Breakdown,
  decodeBreakdown,
  encodeBreakdown,
  type StoredBreakdown,
  sumOfBreakdowns,
} from './breakdown.js';
import {
  DAY_MS,
  HOUR_MS,
  type InterruptedRun,
  MAX_MERGE_MARKS,
  METRICS_KEPT_MS,
  MINUTE_MS,
  missingTallies,
  RECENT_MS,
  type RecentRecord,
  SLICE_MS,
  type Unmerged,
} from './metrics.js';

/** How long a period may be once it has reached an age. That gives at most 41 periods. */
const LENGTHS = [
  { ageMs: DAY_MS, lengthMs: DAY_MS },
  { ageMs: HOUR_MS, lengthMs: 6 * HOUR_MS },
  { ageMs: RECENT_MS, lengthMs: RECENT_MS },
  { ageMs: 2 * MINUTE_MS, lengthMs: MINUTE_MS },
];
const MAX_INTERRUPTED = 100;
/** A mark must outlive the record of a killed worker, which can list counts that were merged. */
const MARK_KEPT_MS = 2 * HOUR_MS;

/** In milliseconds since 1970. */
interface Span {
  readonly from: number;
  readonly to: number;
}

export type Period = Breakdown & Span;
type StoredPeriod = StoredBreakdown & Span;

/** Both lists are oldest first. There is no period for a time without runs. */
export interface Activity {
  readonly periods: readonly Period[];
  readonly interrupted: readonly InterruptedRun[];
}

export interface ActivityRecord extends Pick<Activity, 'interrupted'>, Pick<RecentRecord, 'merged'> {
  readonly periods: readonly StoredPeriod[];
}

/** Adds the tallies of one queue, unless the record has them. */
export function mergedActivity(
  stored: ActivityRecord | null,
  all: readonly Unmerged[],
  now: number,
): ActivityRecord {
  const periods = [...(stored?.periods ?? [])];
  const interrupted = [...(stored?.interrupted ?? [])];
  const { tallies, marks } = missingTallies(stored?.merged, all, (worker, { breakdown, serial }) =>
    breakdown ? ([worker, serial, now] as const) : null,
  );
  for (const { at, breakdown, interrupted: runs } of tallies) {
    if (breakdown) periods.push({ ...breakdown, from: at, to: at + SLICE_MS });
    interrupted.push(...(runs ?? []));
  }
  return {
    periods: joinedByAge(periodsSince(periods, now - METRICS_KEPT_MS), now),
    interrupted: interrupted
      .filter(({ at }) => at > now - DAY_MS)
      .sort((a, b) => a.at - b.at)
      .slice(-MAX_INTERRUPTED),
    merged: marks.filter(([, , at]) => at > now - MARK_KEPT_MS).slice(-MAX_MERGE_MARKS),
  };
}

function joinedByAge(periods: readonly StoredPeriod[], now: number): StoredPeriod[] {
  const inOrder = periods.toSorted((a, b) => a.from - b.from);
  const sets = Map.groupBy(inOrder, (period) => {
    const lengthMs = LENGTHS.find(({ ageMs }) => now - period.to >= ageMs)?.lengthMs ?? SLICE_MS;
    return `${lengthMs}:${Math.floor(period.from / lengthMs)}`;
  });
  return [...sets.values()].flatMap((set) => {
    if (set.length === 1) return set;
    return { ...encodeBreakdown(sumOfBreakdowns(set.map(decodeBreakdown))), ...spanOf(set) };
  });
}

function spanOf(spans: readonly Span[]): Span {
  return { from: Math.min(...spans.map(({ from }) => from)), to: Math.max(...spans.map(({ to }) => to)) };
}

export function activityOf({ periods, interrupted }: ActivityRecord): Activity {
  return { periods: periods.map((each) => ({ ...each, ...decodeBreakdown(each) })), interrupted };
}

/** The first of them may begin before `time`. */
export function periodsSince<Each extends Span>(periods: readonly Each[], time: number): Each[] {
  return periods.filter(({ to }) => to > time);
}
