// What the checks of permanent failures and of retries share.
import { ok, problem, warning } from '../../../contract/findings.js';
import { keepsFailedJobs, type QueueCounts } from '../../../contract/index.js';
import {
  type Dimension,
  type ErrorSample,
  HOUR_MS,
  MINUTE_MS,
  type Period,
  periodsSince,
} from '../../../features/monitoring/index.js';
import { formatErrorLine } from '../../../internal/format.js';
import type { JobSummary } from '../../inspect/index.js';
import { type Comparison, type Selection, totalOf } from '../comparison.js';
import { filterOf } from '../evidence.js';
import { aboutJobs, type HealthFinding, type Scope, withAction } from '../finding.js';

/** Fewer failures can be chance. */
export const SEVERAL = 3;
/** This many failures without a success are a problem. */
export const STREAK = 5;
/** What has not happened for this long has stopped. A worker tries every 30 seconds to rebuild a postponed job. */
export const ONGOING_MS = MINUTE_MS;

const FIX = 'fix the cause of the error';
const FIXES = {
  name: FIX,
  group: 'read the error, and check what is different about these jobs',
  worker: 'compare the workers, and stop one that is faulty',
  version: 'compare the versions, and stop the workers of one that is faulty',
};

/** What is known about one queue. Without monitoring, it has no periods and no errors. */
export interface Observed {
  readonly connection: Scope['connection'];
  readonly queue: string;
  readonly counts: QueueCounts;
  readonly periods: readonly Period[];
  readonly errors: readonly ErrorSample[];
  /** Both are samples of the stored jobs. */
  readonly failed: readonly JobSummary[];
  readonly retrying: readonly JobSummary[];
}

export function worstOf(findings: readonly (HealthFinding | null)[]): HealthFinding | null {
  const found = findings.filter((finding) => finding !== null);
  return found.find(({ level }) => level !== 'ok') ?? found[0] ?? null;
}

export const isDeferral = ({ error }: ErrorSample): boolean => error.startsWith('DeferJobException');
export const isOngoing = (periods: readonly Period[], measure: 'failed' | 'retried'): boolean =>
  totalOf(periodsSince(periods, Date.now() - ONGOING_MS))[measure] > 0;

export function sinceSuccess(periods: readonly Period[]): Period[] {
  return periods.slice(periods.findLastIndex(({ total }) => total.succeeded > 0) + 1);
}

export function severityOf({ periods }: Comparison): typeof problem {
  const { failed, retried } = totalOf(sinceSuccess(periodsSince(periods, Date.now() - HOUR_MS)));
  return failed + retried >= STREAK ? problem : warning;
}

/** Adds the fix, the link and an example. They concern the jobs that stand out, if some do. */
export function failing(
  seen: Observed,
  state: 'failed' | 'retrying',
  level: typeof problem,
  message: string,
  where?: Selection,
): HealthFinding {
  const { connection, queue } = seen;
  const jobs = jobsOf(seen[state], where);
  const job = jobs.find(({ error }) => error);
  const sample = seen.errors.find(
    (each) =>
      !isDeferral(each) &&
      isIn(where, each) &&
      (jobs.length === 0 || jobs.some(({ name }) => name === each.name)),
  );
  // A job that has succeeded on another worker is not found by the worker on which it failed.
  const filter = jobs.length > 0 ? filterOf(where) : {};
  const isNote = level === ok;
  const finding = {
    ...(isNote
      ? ok(`queue ${queue}`, `had some failures: ${message}`)
      : level(`queue ${queue}`, `has failures: ${message}`, where ? FIXES[where.dimension] : FIX)),
    ...aboutJobs(connection, isNote ? 'some-failures' : 'failing', queue, state, filter),
    example: job?.error
      ? { id: job.id, error: formatErrorLine(job.error.name, job.error.message, 200) }
      : sample,
  };
  const canRetry = state === 'failed' && keepsFailedJobs(connection.backend) && seen.counts.failed !== 0;
  // Without a filter, the action would also retry jobs that the finding is not about.
  const isSelectable = where === undefined || Object.keys(filter).length > 0;
  if (isNote || !canRetry || !isSelectable) return finding;
  return withAction(finding, connection, 'retry-failures', { queue, ...filter });
}

export function jobsOf(jobs: readonly JobSummary[], where: Selection | undefined): JobSummary[] {
  return jobs.filter((job) =>
    isIn(where, { ...job, worker: job.lastRun?.worker, version: job.lastRun?.appVersion }),
  );
}

function isIn(
  where: Selection | undefined,
  run: Partial<Record<Dimension, string | null | undefined>>,
): boolean {
  return where === undefined || where.values.includes(run[where.dimension] ?? '');
}
