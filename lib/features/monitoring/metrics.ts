// The history of a queue: its stored form, and how it is added up. Nothing here does I/O.

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const METRICS_KEPT_MS = 7 * 24 * HOUR_MS;

const MAX_JOB_NAMES = 100;
const OTHER_JOBS = '(other jobs)';
/** A percentile is then within 12 % of the exact value. */
const BINS_PER_DOUBLING = 3;

/** How deliveries ended. `retried` counts the failed attempts that were not the last. */
export interface OutcomeCounts {
  succeeded: number;
  failed: number;
  retried: number;
  cancelled: number;
}

/** In milliseconds, and accurate to about 12 %. */
export interface Percentiles {
  readonly p50: number;
  readonly p95: number;
  readonly p99: number;
}

/** What happened in one period. A null was not measured. */
export interface MetricsPoint extends Readonly<OutcomeCounts> {
  readonly from: Date;
  /** From a job's due time to the start of its first attempt. */
  readonly waitMs: Percentiles | null;
  readonly runMs: Percentiles | null;
  /** The most ready jobs in a sample. */
  readonly depth: number | null;
  readonly oldestReadySeconds: number | null;
}

/**
 * The history of one queue, as its monitored workers counted it. Each adds its counts once a minute and when it stops.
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
}

/** Counts by bin. Empty bins are left out. */
export type Histogram = Record<number, number>;

export interface Bucket extends OutcomeCounts {
  readonly wait: Histogram;
  readonly run: Histogram;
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

export function addOutcomes(sum: OutcomeCounts, more: OutcomeCounts): void {
  sum.succeeded += more.succeeded;
  sum.failed += more.failed;
  sum.retried += more.retried;
  sum.cancelled += more.cancelled;
}

export function addBucket(sum: Bucket, more: Bucket): void {
  addOutcomes(sum, more);
  for (const key of ['wait', 'run'] as const)
    for (const bin in more[key]) sum[key][bin] = (sum[key][bin] ?? 0) + (more[key][bin] ?? 0);
  for (const key of ['depth', 'oldest'] as const)
    if (more[key] !== undefined) sum[key] = Math.max(sum[key] ?? 0, more[key]);
}

/** `hours` are keyed by the hours since 1970. The other times are milliseconds, and whole minutes. */
export function metricsOf(
  queue: string,
  hours: ReadonlyMap<number, HourRecord>,
  { from, to, stepMs }: Record<'from' | 'to' | 'stepMs', number>,
): Omit<QueueMetrics, 'monitoredSince'> {
  const buckets = Array.from({ length: Math.ceil((to - from) / stepMs) }, emptyBucket);
  const jobs: JobTotals = new Map();
  for (const [hour, record] of hours) {
    for (const [name, counts] of record.jobs) addOutcomes(totalsOf(jobs, name), counts);
    for (const [minute, more] of Object.entries(record.minutes)) {
      const bucket = buckets[Math.floor((hour * HOUR_MS + Number(minute) * MINUTE_MS - from) / stepMs)];
      if (bucket !== undefined) addBucket(bucket, more);
    }
  }
  const total = emptyBucket();
  for (const bucket of buckets) addBucket(total, bucket);
  return {
    queue,
    stepSeconds: stepMs / 1_000,
    total: pointOf(from, total),
    points: buckets.map((bucket, index) => pointOf(from + index * stepMs, bucket)),
    jobs: [...jobs].map(([name, counts]) => ({ name, ...counts })),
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
