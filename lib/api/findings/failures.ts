// Finds failing jobs. The breakdowns say where they are concentrated and since when, and the stored jobs whether it still matters.
import { ok, problem, warning } from '../../contract/findings.js';
import { keepsFailedJobs, type QueueCounts } from '../../contract/index.js';
import {
  DAY_MS,
  type Dimension,
  type ErrorSample,
  HOUR_MS,
  MINUTE_MS,
  type Period,
  periodsSince,
  RECENT_MS,
  sumOfBreakdowns,
  withoutNumbers,
} from '../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import { Steps } from '../../features/steps/index.js';
import { formatCount, formatErrorLine, formatJobs, formatWhen } from '../../internal/format.js';
import { truncateText } from '../../queue/truncate.js';
import { firstJobs, isRetrying, type JobSummary, NOT_REBUILT, SAMPLE_SIZE } from '../inspect/index.js';
import {
  compare,
  type Comparison,
  isOfWorkers,
  narrowedTo,
  rateOf,
  type Selection,
  totalOf,
} from './comparison.js';
import { describeCommon, describeCounts, describeSpan, filterOf, sentences } from './evidence.js';
import { aboutJobs, type HealthFinding, type Scope, withAction } from './finding.js';

/** Fewer failures can be chance. */
const SEVERAL = 3;
/** This many failures without a success are a problem. */
const STREAK = 5;
/** Permanent failures that are spread evenly need attention from this share on, or from this many in an hour. */
const MANY = { share: 0.02, count: 10 };
/** From this share of failed attempts on, retries do not help. Where every job succeeds on its second attempt, it is a half. */
const HOPELESS_SHARE = 0.8;
/** Failed attempts from this share on get a note, or a warning if they are on some of the workers. */
const NOTABLE_SHARE = 0.25;
const DEFERRING = { ms: 3 * MINUTE_MS, times: 20 };
/** What has not happened for this long has stopped. A worker tries every 30 seconds to rebuild a postponed job. */
const ONGOING_MS = MINUTE_MS;

const DEPLOY = 'deploy workers that have the class, or give the renamed class its old name in `aliases`';
const FIX = 'fix the cause of the error';
const FIXES = {
  name: FIX,
  group: 'read the error, and check what is different about these jobs',
  worker: 'compare the workers, and stop one that is faulty',
  version: 'compare the versions, and stop the workers of one that is faulty',
};

/** What is known about one queue. Without monitoring, it has no periods and no errors. */
interface Observed {
  readonly connection: Scope['connection'];
  readonly queue: string;
  readonly counts: QueueCounts;
  readonly periods: readonly Period[];
  readonly errors: readonly ErrorSample[];
  /** Both are samples of the stored jobs. */
  readonly failed: readonly JobSummary[];
  readonly retrying: readonly JobSummary[];
}

export async function checkFailures(scope: Scope): Promise<HealthFinding[]> {
  const { connection } = scope;
  const histories = (await scope.fleet()) ? await scope.lastHour() : [];
  const activity = await scope.activity();
  const findings: (HealthFinding | null)[] = [];
  for (const [queue, counts] of await scope.counts()) {
    if (isNamedLikeOutbox(queue)) continue;
    // A null is a count that the backend does not know.
    const states = (['failed', 'delayed', 'parked'] as const).filter(
      (state) => counts[state] === null || counts[state],
    );
    const jobs = await firstJobs(connection, queue, states);
    const seen: Observed = {
      connection,
      queue,
      counts,
      periods: activity.get(queue)?.periods ?? [],
      errors: histories.find((each) => each.queue === queue)?.errors ?? [],
      failed: jobs.filter(({ finishedAt }) => Number(finishedAt) > Date.now() - DAY_MS),
      retrying: jobs.filter((job) => isRetrying(job) && !isPostponed(job)),
    };
    const failures = worstOf([countedFailures(seen), storedFailures(seen)]);
    const retries = worstOf([await countedRetries(seen), storedRetries(seen)]);
    const isOneIncident = errorKindOf(failures) === errorKindOf(retries);
    findings.push(
      unknownClass(seen, jobs.find(isPostponed)),
      ...(isOneIncident ? [worstOf([failures, retries])] : [failures, retries]),
      deferrals(seen),
    );
  }
  return findings.filter((finding) => finding !== null);
}

function worstOf(findings: readonly (HealthFinding | null)[]): HealthFinding | null {
  const found = findings.filter((finding) => finding !== null);
  return found.find(({ level }) => level !== 'ok') ?? found[0] ?? null;
}

const errorKindOf = (finding: HealthFinding | null): string => withoutNumbers(finding?.example?.error ?? '');
const isPostponed = (job: JobSummary): boolean => isRetrying(job) && job.error?.name === NOT_REBUILT.name;
const isDeferral = ({ error }: ErrorSample): boolean => error.startsWith('DeferJobException');
const isOngoing = (periods: readonly Period[], measure: 'failed' | 'retried'): boolean =>
  totalOf(periodsSince(periods, Date.now() - ONGOING_MS))[measure] > 0;

function unknownClass(
  { connection, queue, counts, errors }: Observed,
  stored: JobSummary | undefined,
): HealthFinding | null {
  const reported = errors.find(
    ({ error, at }) =>
      counts.delayed !== 0 && error.startsWith(NOT_REBUILT.name) && Date.now() - at < ONGOING_MS,
  );
  const job = stored ?? reported;
  if (!job) return null;
  const message = `has jobs named ${truncateText(job.name ?? '(malformed)', 120)}, whose class its workers lack or cannot rebuild`;
  return {
    ...problem(`queue ${queue}`, message, DEPLOY),
    ...aboutJobs(connection, 'unknown-class', queue, 'retrying'),
  };
}

/** The shortest time comes first, so that yesterday's incident does not hide today's. */
function countedFailures(seen: Observed): HealthFinding | null {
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
function storedFailures(seen: Observed): HealthFinding | null {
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

/** Retries need attention only where they do not succeed, or where some workers cause them. */
async function countedRetries(seen: Observed): Promise<HealthFinding | null> {
  const last = periodsSince(seen.periods, Date.now() - DAY_MS).findLast(({ total }) => total.retried > 0);
  if (last === undefined) return null;
  const comparison = compare(seen.periods, 'retried', last.to - RECENT_MS);
  const { now, periods, standouts } = comparison;
  const { retried, succeeded } = now.total;
  if (retried < SEVERAL) return null;
  const hasFaultyWorkers = standouts.some(
    (each) =>
      isOfWorkers(each.dimension) &&
      rateOf(each.part, 'retried') >= NOTABLE_SHARE &&
      isOngoing(narrowedTo(periods, each), 'retried'),
  );
  const parts = partsOf(comparison, periods);
  const needsAttention = hasFaultyWorkers || (parts.some(isHopeless) && (await areRetriesLeft(seen)));
  const isNotable =
    isOngoing(periods, 'retried') && parts.some((part) => rateOf(totalOf(part), 'retried') >= NOTABLE_SHARE);
  if (!needsAttention && !isNotable) return null;
  const message = sentences(
    `${formatCount(retried)} attempts failed and got a retry ${describeSpan(periods)}, and ${formatJobs(succeeded)} succeeded`,
    describeCounts(comparison, 'retried'),
  );
  return failing(seen, 'retrying', needsAttention ? severityOf(comparison) : ok, message, standouts[0]);
}

/** Whether nearly all attempts have failed, from the last few failures until now. */
function isHopeless(periods: readonly Period[]): boolean {
  const tails = periods.map((_, index) => totalOf(periods.slice(index)));
  const tail = tails.findLast(({ retried }) => retried >= STREAK) ?? totalOf(periods);
  return tail.retried >= SEVERAL && rateOf(tail, 'retried') >= HOPELESS_SHARE;
}

/** The history also has the failed attempts of jobs that have since ended, or have gone on to later steps. */
async function areRetriesLeft({
  connection,
  counts,
  retrying,
  errors: [latest],
  periods,
}: Observed): Promise<boolean> {
  if (retrying.length > 0) return true;
  const timeline = latest && counts.parked ? await connection.feature(Steps).timeline(latest.id) : null;
  if (timeline) return timeline.waitingFor.length === 0 || timeline.steps.some(({ error }) => error);
  const hasUnreadJobs = connection.backend.capabilities.browse
    ? Number(counts.delayed) > SAMPLE_SIZE
    : counts.delayed !== 0;
  return hasUnreadJobs || counts.ready > 0 || (counts.reserved !== 0 && isOngoing(periods, 'retried'));
}

/** Finds jobs that keep failing among many that succeed. Without counts of the successes, a distant retry is reported too. */
function storedRetries(seen: Observed): HealthFinding | null {
  const { retrying, periods } = seen;
  const stuck = retrying.filter(
    ({ attempts, runAt }) =>
      attempts >= SEVERAL || (periods.length === 0 && Number(runAt) > Date.now() + RECENT_MS),
  );
  const attempts = stuck.map((job) => Math.max(job.attempts, 1));
  const needsAttention =
    stuck.length > retrying.length / 2 && attempts.reduce((sum, each) => sum + each, 0) >= STREAK;
  if (!needsAttention && (periods.length > 0 || retrying.length < SEVERAL)) return null;
  const jobs = needsAttention ? stuck : retrying;
  const most = Math.max(...attempts);
  const message = sentences(
    `at least ${formatJobs(jobs.length)} ${jobs.length === 1 ? 'waits' : 'wait'} for a retry${most > 1 ? `, after up to ${most} failed attempts` : ''}`,
    describeCommon(jobs),
  );
  return failing({ ...seen, retrying: jobs }, 'retrying', needsAttention ? warning : ok, message);
}

/** A deferral spends no attempt, so such jobs never fail. */
function deferrals({ connection, queue, counts, periods, errors }: Observed): HealthFinding | null {
  const { ready, delayed, parked } = counts;
  if (
    totalOf(periodsSince(periods, Date.now() - RECENT_MS)).deferred === 0 ||
    (delayed === 0 && !ready && !parked)
  )
    return null;
  const comparison = compare(periods, 'deferred', Date.now() - RECENT_MS);
  const isStuck = partsOf(comparison, periods)
    .map(sinceSuccess)
    .some((part) => {
      const deferring = part.filter(({ total }) => total.deferred > 0);
      const ms = (deferring.at(-1)?.to ?? 0) - (deferring[0]?.from ?? 0);
      return ms >= DEFERRING.ms && totalOf(part).deferred >= DEFERRING.times;
    });
  if (!isStuck) return null;
  const message = sentences(
    `has jobs that keep deferring themselves, ${formatCount(comparison.now.total.deferred)} times ${describeSpan(comparison.periods)}`,
    describeCounts(comparison, 'deferred'),
  );
  const state = delayed ? 'delayed' : parked ? 'parked' : 'ready';
  return {
    ...warning(`queue ${queue}`, message, 'check the service that they wait for'),
    ...aboutJobs(connection, 'deferring', queue, state),
    example: errors.find(isDeferral),
  };
}

/** The periods of the whole queue, and those of each value that the comparison has found. */
function partsOf({ standouts, soleValues }: Comparison, periods: readonly Period[]): (readonly Period[])[] {
  return [periods, ...[...standouts, ...soleValues].map((each) => narrowedTo(periods, each))];
}

function sinceSuccess(periods: readonly Period[]): Period[] {
  return periods.slice(periods.findLastIndex(({ total }) => total.succeeded > 0) + 1);
}

function severityOf({ periods }: Comparison): typeof problem {
  const { failed, retried } = totalOf(sinceSuccess(periodsSince(periods, Date.now() - HOUR_MS)));
  return failed + retried >= STREAK ? problem : warning;
}

/** Adds the fix, the link and an example. They concern the jobs that stand out, if some do. */
function failing(
  seen: Observed,
  state: 'failed' | 'retrying',
  level: typeof problem,
  message: string,
  where?: Selection,
): HealthFinding {
  const { connection, queue } = seen;
  const isMeant = (each: Partial<Record<Dimension, string | null | undefined>>): boolean =>
    where === undefined || where.values.includes(each[where.dimension] ?? '');
  const jobs = seen[state].filter((job) =>
    isMeant({ ...job, worker: job.lastRun?.worker, version: job.lastRun?.appVersion }),
  );
  const job = jobs.find(({ error }) => error);
  const sample = seen.errors.find(
    (each) =>
      !isDeferral(each) &&
      isMeant(each) &&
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
  return canRetry && !isNote
    ? withAction(finding, connection, 'retry-failures', { queue, ...filter })
    : finding;
}
