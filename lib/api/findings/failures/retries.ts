// Finds the retries and deferrals that do not lead to a success.
import { ok, warning } from '../../../contract/findings.js';
import {
  DAY_MS,
  MINUTE_MS,
  type Period,
  periodsSince,
  RECENT_MS,
  type RunTotals,
} from '../../../features/monitoring/index.js';
import { Steps } from '../../../features/steps/index.js';
import { formatCount, formatJobs } from '../../../internal/format.js';
import { type JobSummary, SAMPLE_SIZE } from '../../inspect/index.js';
import {
  compare,
  type Comparison,
  isOfWorkers,
  narrowedTo,
  rateOf,
  type Selection,
  totalOf,
} from '../comparison.js';
import { describeCommon, describeCounts, describeSpan, sentences } from '../evidence.js';
import { aboutJobs, type HealthFinding } from '../finding.js';
import {
  failing,
  isDeferral,
  isOngoing,
  jobsOf,
  type Observed,
  SEVERAL,
  severityOf,
  sinceSuccess,
  STREAK,
} from './observed.js';

/** From this share of failed attempts on, retries do not help. Where every job succeeds on its second attempt, it is a half. */
const HOPELESS_SHARE = 0.8;
/** Failed attempts from this share on get a note, or a warning if they are on some of the workers. */
const NOTABLE_SHARE = 0.25;
const DEFERRING = { ms: 3 * MINUTE_MS, times: 20 };
/** Fewer first attempts may fail without a warning, until their retries fail too. */
const MANY_ATTEMPTS = 10;

/** The runs of a selection, or else of the whole queue. */
interface Part {
  readonly where?: Selection;
  readonly periods: readonly Period[];
}

/** Retries need attention only where they do not succeed, or where some workers cause them. */
export async function countedRetries(seen: Observed): Promise<HealthFinding | null> {
  const last = periodsSince(seen.periods, Date.now() - DAY_MS).findLast(({ total }) => total.retried > 0);
  if (last === undefined) return null;
  const comparison = compare(seen.periods, 'retried', last.to - RECENT_MS);
  const { now, periods, standouts } = comparison;
  const { retried, succeeded } = now.total;
  if (retried < SEVERAL) return null;
  const isNotableIn = (totals: RunTotals): boolean => rateOf(totals, 'retried') >= NOTABLE_SHARE;
  // One failed chunk, or one failed request that many jobs share, does not make a worker faulty.
  const hasFaultyWorkers = standouts.some((each) => {
    const own = narrowedTo(periods, each).filter(({ total }) => total.retried > 0);
    return (
      isOfWorkers(each.dimension) && isNotableIn(each.part) && own.length > 1 && isOngoing(own, 'retried')
    );
  });
  const whileFailing = totalOf(periods.filter(({ total }) => total.retried > 0));
  const isWidespread = isNotableIn(whileFailing) || standouts.some(({ part }) => isNotableIn(part));
  const waitsLong = isWidespread && seen.retrying.filter(isDistant).length >= SEVERAL;
  const stuck = await Promise.all(partsOf(comparison, periods).map((part) => keepsFailing(seen, part)));
  const needsAttention = hasFaultyWorkers || waitsLong || stuck.includes(true);
  const isNotable = isWidespread && (isOngoing(periods, 'retried') || seen.retrying.length > 0);
  if (!needsAttention && !isNotable) return null;
  const message = sentences(
    `${formatCount(retried)} attempts failed and got a retry ${describeSpan(periods)}, and ${formatJobs(succeeded)} succeeded`,
    describeCounts(comparison, 'retried'),
  );
  return failing(seen, 'retrying', needsAttention ? severityOf(comparison) : ok, message, standouts[0]);
}

const isDistant = ({ runAt }: JobSummary): boolean => Number(runAt) > Date.now() + RECENT_MS;

/** Whether nearly all attempts of a part have failed, from its last few failures until now, and its jobs still wait. */
async function keepsFailing(seen: Observed, { where, periods }: Part): Promise<boolean> {
  const whole = totalOf(periods);
  const tails = periods.map((_, index) => totalOf(periods.slice(index)));
  const tail = tails.findLast(({ retried }) => retried >= STREAK) ?? whole;
  if (tail.retried < SEVERAL || rateOf(tail, 'retried') < HOPELESS_SHARE) return false;
  const jobs = jobsOf(seen.retrying, where);
  const hasHadItsChance =
    whole.retried >= MANY_ATTEMPTS ||
    jobs.some(({ attempts }) => attempts > 1) ||
    Number(periods[0]?.to) < Date.now() - RECENT_MS;
  if (!hasHadItsChance) return false;
  if (jobs.length > 0) return true;
  // Among many groups, the breakdown keeps the failures of a small one, but may drop its successes.
  const hasNoSuccess = tail.succeeded === 0 && where?.dimension !== 'group';
  return (hasNoSuccess || isOngoing(periods, 'retried')) && mayHaveUnreadRetries(seen);
}

/** The history also has the failed attempts of jobs that have since ended, or have gone on to later steps. */
async function mayHaveUnreadRetries({
  connection,
  counts,
  errors: [latest],
  periods,
}: Observed): Promise<boolean> {
  const timeline = latest && counts.parked ? await connection.feature(Steps).timeline(latest.id) : null;
  if (timeline) return timeline.waitingFor.length === 0 || timeline.steps.some(({ error }) => error);
  const { browse } = connection.backend.capabilities;
  const hasUnreadJobs = browse ? Number(counts.delayed) > SAMPLE_SIZE : counts.delayed !== 0;
  return hasUnreadJobs || ((counts.ready > 0 || counts.reserved !== 0) && isOngoing(periods, 'retried'));
}

/** Finds jobs that keep failing among many that succeed. Without counts of the successes, a distant retry is reported too. */
export function storedRetries(seen: Observed): HealthFinding | null {
  const { retrying, periods } = seen;
  const stuck = retrying.filter((job) => job.attempts >= SEVERAL || (periods.length === 0 && isDistant(job)));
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
export function deferrals({ connection, queue, counts, periods, errors }: Observed): HealthFinding | null {
  const { ready, delayed, parked } = counts;
  if (
    totalOf(periodsSince(periods, Date.now() - RECENT_MS)).deferred === 0 ||
    (delayed === 0 && !ready && !parked)
  )
    return null;
  const comparison = compare(periods, 'deferred', Date.now() - RECENT_MS);
  // Jobs that poll have always deferred themselves, so they get more time than those that have just begun to.
  const patienceMs = comparison.before.length > 0 ? MINUTE_MS : DEFERRING.ms;
  const isStuck = partsOf(comparison, periods)
    .map((part) => sinceSuccess(part.periods))
    .some((part) => {
      const deferring = part.filter(({ total }) => total.deferred > 0);
      const ms = (deferring.at(-1)?.to ?? 0) - (deferring[0]?.from ?? 0);
      return ms >= patienceMs && totalOf(part).deferred >= DEFERRING.times;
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

/** The whole queue, and each class and group that the comparison has found. */
function partsOf({ standouts, soleValues }: Comparison, periods: readonly Period[]): Part[] {
  const found = [...standouts, ...soleValues].filter(({ dimension }) => !isOfWorkers(dimension));
  return [{ periods }, ...found.map((where) => ({ where, periods: narrowedTo(periods, where) }))];
}
