// The history of a queue: its stored form, and how it is added up. Nothing here does I/O.
import type { Breakdown, StoredBreakdown } from './breakdown.js';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;
export const METRICS_KEPT_MS = 7 * DAY_MS;
/** The last ten minutes are also kept in slices of ten seconds. */
export const RECENT_MS = 10 * MINUTE_MS;
export const SLICE_MS = 10_000;

const MAX_JOB_NAMES = 100;
export const MAX_MERGE_MARKS = 2_000;
const MAX_ERRORS = 20;
const OTHER_JOBS = '(other jobs)';
/** A percentile is then within 12 % of the exact value. */
const BINS_PER_DOUBLING = 3;

/** How deliveries ended. `retried` counts the failed attempts of jobs and steps that were not the last. */
export interface OutcomeCounts {
  succeeded: number;
  failed: number;
  retried: number;
  cancelled: number;
}

/** Percentiles of a duration, in milliseconds. They are accurate to about 12 %. */
export interface Percentiles {
  readonly p50: number;
  readonly p95: number;
  readonly p99: number;
}

/** What happened in one period. A null was not measured. */
export interface MetricsPoint extends Readonly<OutcomeCounts> {
  readonly from: Date;
  /** How often a job or a step threw `DeferJobException`. It is absent if none did. */
  readonly deferred?: number;
  /** From a job's due time to the start of its first attempt. */
  readonly waitMs: Percentiles | null;
  readonly runMs: Percentiles | null;
  /** The most ready jobs in a sample. */
  readonly depth: number | null;
  readonly oldestReadySeconds: number | null;
}

/** The error of one failed attempt. Workers report a few, also of jobs that are not tracked. */
export interface ErrorSample {
  readonly id: string;
  /** The job's name. */
  readonly name: string;
  readonly queue: string;
  /** The job's redacted group, and the name and the application version of its worker. */
  readonly group?: string | undefined;
  readonly worker?: string;
  readonly version?: string | null;
  readonly isTracked: boolean;
  /** One line, in which sensitive arguments are redacted. */
  readonly error: string;
  /** In milliseconds since 1970. */
  readonly at: number;
}

/**
 * The history of one queue, as its monitored workers counted it.
 *
 * @publicApi
 */
export interface QueueMetrics {
  readonly queue: string;
  /** Nothing was counted before this time, so an earlier zero means unknown. Null if no monitored worker has watched the queue. */
  readonly monitoredSince: Date | null;
  readonly stepSeconds: number;
  readonly total: MetricsPoint;
  /** Oldest first. The last period is not over yet. */
  readonly points: readonly MetricsPoint[];
  /** The totals by job name. They cover whole hours, so they can be larger than `total`. */
  readonly jobs: readonly (Readonly<OutcomeCounts> & { readonly name: string })[];
  /** Up to 20 different errors, newest first. */
  readonly errors: readonly ErrorSample[];
  /** It covers whole periods, of up to a day if they are old, so it can be larger than `total`. `metrics()` always sets it. */
  readonly breakdown?: Breakdown;
}

/** A run that a forced stop has ended, or that has lost its lease. */
export interface InterruptedRun extends Pick<ErrorSample, 'id' | 'name' | 'at'> {
  readonly reason: 'forced-stop' | 'lease-lost';
  readonly runMs: number;
  readonly leaseSeconds: number | null;
  /** Set if the event loop was blocked for a third of the lease. */
  readonly blockedMs?: number | undefined;
}

/** Counts by bin. Empty bins are left out. */
export type Histogram = Record<number, number>;

export interface Bucket extends OutcomeCounts {
  readonly wait: Histogram;
  readonly run: Histogram;
  deferred?: number;
  depth?: number | undefined;
  oldest?: number | undefined;
}

export type JobTotals = Map<string, OutcomeCounts>;

/** The record of one queue and hour. */
export interface HourRecord {
  /** By the minute of the hour. */
  readonly minutes: Record<number, Bucket>;
  readonly jobs: readonly [string, OutcomeCounts][];
  /** The last merge of each worker, so that one whose outcome was unknown can be repeated. */
  readonly merged: readonly (readonly [worker: string, serial: number])[];
  /** The last minute since 1970 in which a worker took on measuring the depth. */
  readonly sampled?: number;
}

/** Tells workers which samples in their memory were erased. See erased-samples.ts. */
export interface ErasureNote {
  /** On the store's clock. */
  readonly until: number;
  /** The ids of the jobs whose samples stay. */
  readonly keep: readonly string[];
  /** It is absent for all queues. */
  readonly queues?: readonly string[];
}

/** A record with error samples. */
export interface Erasable {
  readonly erased?: ErasureNote;
  /** When a worker last wrote the record, if an erasure has written it since. It is 0 if none has. */
  readonly writtenAt?: number;
}

/** The record of a queue's last minutes. */
export interface RecentRecord extends Erasable {
  /** By the time at which each slice began. */
  readonly slices: Record<number, Bucket>;
  readonly merged: readonly (readonly [worker: string, serial: number, at: number])[];
  readonly errors: readonly ErrorSample[];
}

/** What one worker counted for one queue in the slice that began `at`. */
export interface Tally {
  readonly queue: string;
  readonly at: number;
  readonly serial: number;
  readonly bucket: Bucket;
  readonly jobs: readonly [string, OutcomeCounts][];
  /** It is absent if only the depth was measured. */
  readonly breakdown?: StoredBreakdown;
  readonly interrupted?: readonly InterruptedRun[];
}

/** What one worker has yet to add to the shared records. */
export interface Unmerged {
  readonly worker: string;
  readonly tallies: readonly Tally[];
  readonly errors: readonly ErrorSample[];
}

export function hourOf(ms: number): number {
  return Math.floor(ms / HOUR_MS);
}

export function emptyBucket(): Bucket {
  return { succeeded: 0, failed: 0, retried: 0, cancelled: 0, wait: {}, run: {} };
}

export function observe(histogram: Histogram, ms: number): void {
  const bin = ms < 1 ? 0 : 1 + Math.floor(Math.log2(ms) * BINS_PER_DOUBLING);
  histogram[bin] = (histogram[bin] ?? 0) + 1;
}

export function totalsOf(jobs: JobTotals, name: string): OutcomeCounts {
  const known = jobs.get(name);
  if (known !== undefined) return known;
  if ((jobs.size >= MAX_JOB_NAMES || name.length > 255) && name !== OTHER_JOBS)
    return totalsOf(jobs, OTHER_JOBS);
  const counts = { succeeded: 0, failed: 0, retried: 0, cancelled: 0 };
  jobs.set(name, counts);
  return counts;
}

function addOutcomes(sum: OutcomeCounts, more: OutcomeCounts): void {
  sum.succeeded += more.succeeded;
  sum.failed += more.failed;
  sum.retried += more.retried;
  sum.cancelled += more.cancelled;
}

function addBucket(sum: Bucket, more: Bucket): void {
  addOutcomes(sum, more);
  if (more.deferred) sum.deferred = (sum.deferred ?? 0) + more.deferred;
  for (const key of ['wait', 'run'] as const)
    for (const bin in more[key]) sum[key][bin] = (sum[key][bin] ?? 0) + (more[key][bin] ?? 0);
  for (const key of ['depth', 'oldest'] as const)
    if (more[key] !== undefined) sum[key] = Math.max(sum[key] ?? 0, more[key]);
}

/** Errors that differ only in their ids and numbers are of one kind. */
export function withoutNumbers(error: string): string {
  return error.replaceAll(/\w*\d\w*/g, '');
}

/** Keeps the newest sample of each job name and error. */
export function latestErrors(errors: readonly ErrorSample[]): ErrorSample[] {
  const keyOf = ({ queue, name, error }: ErrorSample): string => [queue, name, withoutNumbers(error)].join();
  const latest = new Map(errors.toSorted((a, b) => a.at - b.at).map((each) => [keyOf(each), each]));
  return [...latest.values()].sort((a, b) => b.at - a.at).slice(0, MAX_ERRORS);
}

/** Whether no worker has measured the depth in a minute since 1970, or has taken that on. */
export function isUnsampled(stored: HourRecord | null, minute: number): boolean {
  return stored?.sampled !== minute && stored?.minutes[minute % 60]?.depth === undefined;
}

/** A worker takes on measuring the depth in this minute. */
export function sampled(stored: HourRecord | null, minute: number): HourRecord {
  return { minutes: {}, jobs: [], merged: [], ...stored, sampled: minute };
}

/** Names the last tally of a worker that a record has. */
type MergeMark = readonly [worker: string, serial: number, ...times: number[]];

/**
 * Returns the tallies that a record lacks, and its marks once it has them. So a merge whose outcome was unknown can be repeated.
 * `markOf` returns null for a tally that does not belong in the record.
 */
export function missingTallies<Mark extends MergeMark>(
  stored: readonly Mark[] | undefined,
  all: readonly Unmerged[],
  markOf: (worker: string, tally: Tally) => Mark | null,
): { tallies: Tally[]; marks: Mark[] } {
  const marks = new Map(stored?.map((mark) => [mark[0], mark]));
  const missing: Tally[] = [];
  for (const { worker, tallies } of all)
    for (const tally of tallies) {
      const mark = markOf(worker, tally);
      if (mark === null || tally.serial <= (marks.get(worker)?.[1] ?? 0)) continue;
      // The mark moves to the end, so that a record with too many drops the oldest ones.
      marks.delete(worker);
      marks.set(worker, mark);
      missing.push(tally);
    }
  return { tallies: missing, marks: [...marks.values()] };
}

/** Adds the tallies of one queue to an hour, unless it has them. It changes `stored`, which is parsed anew for each call. */
export function mergedHour(stored: HourRecord | null, hour: number, all: readonly Unmerged[]): HourRecord {
  const { minutes = {} } = stored ?? {};
  const jobs: JobTotals = new Map(stored?.jobs);
  const { tallies, marks } = missingTallies(stored?.merged, all, (worker, { at, serial }) =>
    hourOf(at) === hour ? ([worker, serial] as const) : null,
  );
  for (const tally of tallies) {
    addBucket((minutes[Math.floor(tally.at / MINUTE_MS) % 60] ??= emptyBucket()), tally.bucket);
    for (const [name, counts] of tally.jobs) addOutcomes(totalsOf(jobs, name), counts);
  }
  return { ...stored, minutes, jobs: [...jobs], merged: marks.slice(-MAX_MERGE_MARKS) };
}

/** Like `mergedHour()`. It also drops what is no longer recent. */
export function mergedRecent(
  stored: RecentRecord | null,
  all: readonly Unmerged[],
  now: number,
): RecentRecord {
  const { slices = {}, errors = [], erased } = stored ?? {};
  const { tallies, marks } = missingTallies(
    stored?.merged,
    all,
    (worker, { serial }) => [worker, serial, now] as const,
  );
  for (const { at, bucket } of tallies) addBucket((slices[at] ??= emptyBucket()), bucket);
  return {
    slices: Object.fromEntries(Object.entries(slices).filter(([at]) => Number(at) > now - RECENT_MS)),
    merged: marks.filter(([, , at]) => at > now - RECENT_MS),
    errors: latestErrors([...errors, ...all.flatMap((each) => each.errors)]),
    ...(erased && erased.until > now - RECENT_MS && { erased }),
  };
}

/** `hours` are keyed by the hours since 1970. The other times are milliseconds. */
export function metricsOf(
  queue: string,
  hours: ReadonlyMap<number, HourRecord>,
  recent: RecentRecord,
  { from, to, periodMs }: Record<'from' | 'to' | 'periodMs', number>,
): Omit<QueueMetrics, 'monitoredSince'> {
  const buckets = Array.from({ length: Math.ceil((to - from) / periodMs) }, emptyBucket);
  const add = (at: number, more: Bucket): void => {
    const bucket = buckets[Math.floor((at - from) / periodMs)];
    if (bucket !== undefined) addBucket(bucket, more);
  };
  const jobs: JobTotals = new Map();
  for (const [hour, record] of hours) {
    for (const [name, counts] of record.jobs) addOutcomes(totalsOf(jobs, name), counts);
    for (const [minute, more] of Object.entries(record.minutes))
      add(hour * HOUR_MS + Number(minute) * MINUTE_MS, more);
  }
  if (periodMs === SLICE_MS) for (const [at, more] of Object.entries(recent.slices)) add(Number(at), more);
  const total = emptyBucket();
  for (const bucket of buckets) addBucket(total, bucket);
  return {
    queue,
    stepSeconds: periodMs / 1_000,
    total: pointOf(from, total),
    points: buckets.map((bucket, index) => pointOf(from + index * periodMs, bucket)),
    jobs: [...jobs].map(([name, counts]) => ({ name, ...counts })),
    errors: recent.errors.filter(({ at }) => at >= from),
  };
}

function pointOf(from: number, { wait, run, depth, oldest, ...outcomes }: Bucket): MetricsPoint {
  return {
    from: new Date(from),
    ...outcomes,
    waitMs: percentilesOf(wait),
    runMs: percentilesOf(run),
    depth: depth ?? null,
    oldestReadySeconds: oldest ?? null,
  };
}

function percentilesOf(histogram: Histogram): Percentiles | null {
  const bins = Object.entries(histogram);
  const total = bins.reduce((sum, [, count]) => sum + count, 0);
  const at = (share: number): number => {
    let left = total * share;
    const bin = Number(bins.find(([, count]) => (left -= count) <= 0)?.[0]);
    return bin === 0 ? 0 : Math.round(2 ** ((bin - 0.5) / BINS_PER_DOUBLING));
  };
  return total === 0 ? null : { p50: at(0.5), p95: at(0.95), p99: at(0.99) };
}
