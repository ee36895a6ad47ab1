// Finds the jobs that failed permanently. Their work is lost until someone retries them.
import { ok, warning } from '../../../contract/findings.js';
import {
  DAY_MS,
  HOUR_MS,
  type Period,
  periodsSince,
  RECENT_MS,
  sumOfBreakdowns,
} from '../../../features/monitoring/index.js';
import { formatCount, formatJobs, formatWhen } from '../../../internal/format.js';
import { compare, rateOf, totalOf } from '../comparison.js';
import { describeCommon, describeCounts, describeSpan, sentences } from '../evidence.js';
import type { HealthFinding } from '../finding.js';
import { failing, isOngoing, type Observed, SEVERAL, severityOf, worstOf } from './observed.js';

/** Permanent failures that are spread evenly need attention from this share on, or from this many in an hour. */
const MANY = { share: 0.02, count: 10 };

/** The shortest time comes first, so that yesterday's incident does not hide today's. */
export function countedFailures(seen: Observed): HealthFinding | null {
  return worstOf([RECENT_MS, HOUR_MS, DAY_MS].map((ms) => failuresWithin(seen, ms)));
}

function failuresWithin(seen: Observed, ms: number): HealthFinding | null {
  const since = Date.now() - ms;
  const last = periodsSince(seen.periods, since).findLast(({ total }) => total.failed > 0);
  if (last === undefined) return null;
  const comparison = compare(seen.periods, 'failed', since);
  const { now, periods, standouts } = comparison;
  if (!areFailuresLeft(seen, periods)) return null;
  const { failed, succeeded } = now.total;
  const isMany = rateOf(now.total, 'failed') >= MANY.share || (failed >= MANY.count && ms <= HOUR_MS);
  const classes = sumOfBreakdowns(periodsSince(seen.periods, Math.min(since, Date.now() - HOUR_MS))).name;
  const hasBrokenClass = classes.some(
    (row) => row.failed > 0 && row.succeeded === 0 && seen.failed.some(({ name }) => name === row.value),
  );
  const needsAttention = hasBrokenClass || (failed >= SEVERAL && (isMany || standouts.length > 0));
  if (!needsAttention && ms > HOUR_MS) return null;
  const message = sentences(
    `${formatJobs(failed)} failed permanently ${describeSpan(periods)}, and ${formatCount(succeeded)} succeeded`,
    describeCounts(comparison, 'failed'),
    !isOngoing(periods, 'failed') && `The last one failed about ${formatWhen(new Date(last.to))}`,
    Number(seen.counts.failed) > 2 * failed &&
      `Including older failures, the queue has ${formatJobs(Number(seen.counts.failed), 'failed')}`,
  );
  return failing(seen, 'failed', needsAttention ? severityOf(comparison) : ok, message, standouts[0]);
}

/** The history also has the failures of jobs that an operator has since retried or deleted. */
function areFailuresLeft(seen: Observed, periods: readonly Period[]): boolean {
  if (seen.failed.some(({ finishedAt }) => Number(finishedAt) >= (periods[0]?.from ?? 0))) return true;
  return isOngoing(periods, 'failed') || (!listsFailedJobs(seen) && seen.counts.failed !== 0);
}

/** Reading a broker's failed jobs would requeue them, so only tracked ones are listed there. */
function listsFailedJobs({ connection }: Observed): boolean {
  return connection.backend.capabilities.failedJobs === 'yes';
}

/** Reports the failures that no monitored worker has counted. */
export function storedFailures(seen: Observed): HealthFinding | null {
  const { failed, counts, periods } = seen;
  const counted = totalOf(periodsSince(periods, Date.now() - DAY_MS));
  if (failed.length > counted.failed) {
    const message = sentences(
      `at least ${formatJobs(failed.length)} failed permanently in the last day`,
      describeCommon(failed),
    );
    return failing(seen, 'failed', failed.length - counted.failed >= SEVERAL ? warning : ok, message);
  }
  if (listsFailedJobs(seen) || counted.succeeded > 0 || Number(counts.failed) < SEVERAL) return null;
  return failing(seen, 'failed', warning, `${formatJobs(Number(counts.failed))} failed permanently`);
}
