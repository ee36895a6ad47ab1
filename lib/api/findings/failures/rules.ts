// Says when failures need attention. The breakdowns say where they are concentrated and whether they have ended, and the
// stored jobs whether they still matter.
import { missingKeyIdIn } from '../../../encryption/index.js';
import {
  DAY_MS,
  type ErrorSample,
  HOUR_MS,
  mayRun,
  MINUTE_MS,
  periodsSince,
  RECENT_MS,
  type WorkerInfo,
} from '../../../features/monitoring/index.js';
import { Steps } from '../../../features/steps/index.js';
import { formatAge, formatCount, formatJobs, formatWhen, secondsSince } from '../../../internal/format.js';
import { truncateText } from '../../../queue/truncate.js';
import { type JobSummary, SAMPLE_SIZE } from '../../inspect/index.js';
import { compare, type Comparison, narrowedTo, rateOf, totalOf } from '../comparison.js';
import { describeCommon, describeCounts, describePlace, describeSpan, sentences } from '../evidence.js';
import {
  type Course,
  courseOf,
  failureStreak,
  hasFaultyWorkers,
  NOTABLE_SHARE,
  isOngoing,
  jobsOf,
  LATEST,
  type Observed,
  ONGOING_MS,
  SEVERAL,
  sinceSuccess,
  STREAK,
  type Verdict,
} from './observed.js';

/** Permanent failures that are spread evenly need attention from this share on, or from this many in an hour. */
const MANY = { share: 0.02, count: 10 };
/** From this share of failed attempts on, retries do not help. Where every job succeeds on its second attempt, it is a half. */
const HOPELESS_SHARE = 0.8;
/** Jobs that poll defer themselves by design, so only a long time without any success needs attention. */
const DEFERRING = { times: 20, noteMs: 3 * MINUTE_MS, warningMs: 15 * MINUTE_MS };
/** Old and new workers may run side by side for this long. */
const ROLLOUT_MS = 10 * MINUTE_MS;

const ADD_KEY = 'add that key to the connection of every worker';
const ADD_CLASS = 'deploy workers that have the class, or give the renamed class its old name in `aliases`';
const FIT_CODE = 'deploy workers that can read the stored jobs. Their logs say why, as job.not-rebuilt';
const OWN_QUEUES =
  'If services with different classes share this queue, give each service a queue of its own';

/** The work of these jobs is lost until someone retries them, so the warning outlasts its cause. */
export function permanentFailures(seen: Observed): Verdict | null {
  // The last hour comes first, so that yesterday's incident does not hide today's.
  const verdicts = [failuresWithin(seen, HOUR_MS), failuresWithin(seen, DAY_MS), uncounted(seen)];
  return verdicts.find((each) => each && each.level !== 'ok') ?? verdicts.find(Boolean) ?? null;
}

function failuresWithin(seen: Observed, ms: number): Verdict | null {
  const comparison = compare(seen.periods, 'failed', Date.now() - ms);
  const { now, periods, standouts } = comparison;
  const { failed, succeeded } = now.total;
  // The history also has the failures of jobs that an operator has since retried or deleted.
  const left = seen.jobs.filter(({ finishedAt }) => Number(finishedAt) >= (periods[0]?.from ?? 0)).length;
  const areLeft =
    left > 0 || isOngoing(periods, 'failed') || (!listsFailedJobs(seen) && seen.counts.failed !== 0);
  if (failed === 0 || !areLeft) return null;
  const isMany = rateOf(now.total, 'failed') >= MANY.share || (failed >= MANY.count && ms <= HOUR_MS);
  const hasBrokenClass = now.name.some(
    (row) => row.failed > 0 && row.succeeded === 0 && seen.jobs.some(({ name }) => name === row.value),
  );
  // A job that an operator retries can fail again, so only a whole list says how many jobs are behind the failures.
  const jobs = listsFailedJobs(seen) && left > 0 && left < SAMPLE_SIZE ? Math.min(left, failed) : null;
  // Jobs may be deleted as they fail, so many failures count even if few jobs are left.
  const areSeveral = (jobs ?? failed) >= SEVERAL || failed >= MANY.count;
  const needsAttention = hasBrokenClass || (areSeveral && (isMany || standouts.length > 0));
  if (!needsAttention && ms > HOUR_MS) return null;
  const times = failed === 1 ? 'once' : `${formatCount(failed)} times`;
  const subject =
    jobs === null ? `jobs failed permanently ${times}` : `${formatJobs(jobs)} failed permanently`;
  const stored = Number(seen.counts.failed);
  const text = sentences(
    `${subject} ${describeSpan(periods)}, and ${formatCount(succeeded)} succeeded`,
    jobs !== null && jobs < failed && `With those that were retried or deleted since, jobs failed ${times}`,
    stored > 2 * (jobs ?? 0) && `The queue has ${formatJobs(stored, 'failed')} in all`,
    describeCounts(comparison, 'failed'),
  );
  return failing(needsAttention, text, comparison, courseOf(comparison, 'failed'));
}

/** Reports the failures that no monitored worker has counted. */
function uncounted(seen: Observed): Verdict | null {
  const { jobs, counts, periods } = seen;
  const counted = totalOf(periodsSince(periods, Date.now() - DAY_MS));
  if (jobs.length > counted.failed) {
    const text = `at least ${formatJobs(jobs.length)} failed permanently in the last day`;
    return failing(jobs.length - counted.failed >= SEVERAL, sentences(text, describeCommon(jobs)));
  }
  if (listsFailedJobs(seen) || counted.succeeded > 0 || Number(counts.failed) < SEVERAL) return null;
  return failing(true, `${formatJobs(Number(counts.failed))} failed permanently`);
}

/** Reading a broker's failed jobs would requeue them, so only tracked ones are listed there. */
function listsFailedJobs({ connection }: Observed): boolean {
  return connection.backend.capabilities.failedJobs === 'yes';
}

/** Retries need attention only where they do not succeed, or where some workers cause them. */
export async function retries(seen: Observed): Promise<Verdict | null> {
  const { jobs } = seen;
  const last = periodsSince(seen.periods, Date.now() - DAY_MS).findLast(({ total }) => total.retried > 0);
  // Without counts of the successes, a distant retry is reported too.
  const stuck = jobs.filter((job) => job.attempts >= SEVERAL || (!seen.periods.length && isDistant(job)));
  const attempts = stuck.reduce((sum, job) => sum + Math.max(job.attempts, 1), 0);
  const areMostStuck = stuck.length > jobs.length / 2 && attempts >= STREAK;
  const most = Math.max(...jobs.map((job) => job.attempts));
  const waiting = `least ${formatJobs(jobs.length)} ${jobs.length === 1 ? 'waits' : 'wait'} for a retry${most > 1 ? `, after up to ${most} failed attempts` : ''}`;
  if (last === undefined) {
    if (!areMostStuck && (seen.periods.length > 0 || jobs.length < SEVERAL)) return null;
    return failing(areMostStuck, sentences(`at ${waiting}`, describeCommon(jobs)));
  }
  const comparison = compare(seen.periods, 'retried', last.to - RECENT_MS);
  const { now, periods } = comparison;
  if (now.total.retried < SEVERAL && !areMostStuck) return null;
  const course = courseOf(comparison, 'retried');
  const isWidespread = course.share >= NOTABLE_SHARE;
  const isHarmful =
    areMostStuck ||
    hasFaultyWorkers(comparison, 'retried') ||
    (isWidespread && jobs.filter(isDistant).length >= SEVERAL) ||
    (await keepsFailing(seen, course));
  if (!isHarmful && !(isWidespread && (isOngoing(periods, 'retried') || jobs.length > 0))) return null;
  const text = sentences(
    `${formatCount(now.total.retried)} attempts failed and got a retry ${describeSpan(periods)}, and ${formatJobs(now.total.succeeded)} succeeded`,
    describeCounts(comparison, 'retried'),
    jobs.length > 0 && `At ${waiting}`,
  );
  // After an outage, the retries will succeed. Jobs that kept failing while others succeeded will fail again.
  const pushedAt = Math.max(...stuck.map((job) => Number(job.pushedAt)));
  const failedAlone =
    areMostStuck &&
    narrowedTo(seen.periods, course.where).some(
      ({ from, to, total }) => from > pushedAt && to <= course.from && total.succeeded > 0,
    );
  return failing(isHarmful && !(isWidespread && course.hasEnded && !failedAlone), text, comparison, course);
}

const isDistant = ({ runAt }: JobSummary): boolean => Number(runAt) > Date.now() + RECENT_MS;

/** Whether nearly all attempts have failed, and their jobs still wait. A few first attempts get their chance to be retried. */
async function keepsFailing(seen: Observed, course: Course): Promise<boolean> {
  const { where, during, share, from, to, successesSince } = course;
  const jobs = jobsOf(seen.jobs, where);
  const hasHadItsChance =
    during.retried >= LATEST || jobs.some(({ attempts }) => attempts > 1) || from < Date.now() - RECENT_MS;
  if (during.retried < SEVERAL || share < HOPELESS_SHARE || !hasHadItsChance) return false;
  if (jobs.length > 0) return true;
  // Among many groups, the breakdown keeps the failures of a small one, but may drop its successes.
  const hasNoSuccess = during.succeeded + successesSince === 0 && where.dimension !== 'group';
  return (hasNoSuccess || to > Date.now() - ONGOING_MS) && mayHaveUnreadRetries(seen);
}

/** The history also has the failed attempts of jobs that have since ended, or have gone on to later steps. */
async function mayHaveUnreadRetries({ connection, counts, errors, periods }: Observed): Promise<boolean> {
  const [latest] = errors;
  const timeline = latest && counts.parked ? await connection.feature(Steps).timeline(latest.id) : null;
  if (timeline) return timeline.waitingFor.length === 0 || timeline.steps.some(({ error }) => error);
  const { browse } = connection.backend.capabilities;
  const hasUnreadJobs = browse ? Number(counts.delayed) > SAMPLE_SIZE : counts.delayed !== 0;
  return hasUnreadJobs || ((counts.ready > 0 || counts.reserved !== 0) && isOngoing(periods, 'retried'));
}

/** Adds the level, and what has happened since the last failure. Only monitoring gives a comparison and a course. */
function failing(needsAttention: boolean, text: string, comparison?: Comparison, course?: Course): Verdict {
  const streak = failureStreak(periodsSince(comparison?.periods ?? [], Date.now() - HOUR_MS));
  const isOver = course !== undefined && (course.hasEnded || course.to < Date.now() - ONGOING_MS);
  return {
    level: !needsAttention ? 'ok' : streak >= STREAK ? 'problem' : 'warning',
    message: sentences(
      `${needsAttention ? 'has' : 'had some'} failures: ${text}`,
      isOver && describeEnd(course),
    ),
    isOver,
    fix: course?.hasEnded
      ? 'new jobs no longer have the error, so check only whether these jobs are different'
      : undefined,
    where: comparison?.standouts[0],
  };
}

function describeEnd({ where, to, successesSince }: Course): string {
  const jobs = where.values.length > SEVERAL ? 'Its jobs' : `Jobs ${describePlace(where)}`;
  return `${jobs} last failed about ${formatWhen(new Date(to))}, and ${formatCount(successesSince)} have succeeded since`;
}

/** Finds the jobs that workers cannot rebuild. Their error says what is missing. */
export function postponements(seen: Observed): Verdict | null {
  const { queue, counts, workers, jobs, errors, waitedSeconds } = seen;
  const job = jobs[0] ?? errors.find(({ at }) => counts.delayed !== 0 && Date.now() - at < ONGOING_MS);
  if (!job) return null;
  const name = job.name ?? '(malformed)';
  const sample = errors.find((each) => each.name === name);
  const able = workers.filter((worker) => mayRun(worker, queue, name));
  const lacking = workers.length - able.length;
  const isNew =
    jobs.length > 0 && jobs.every(({ pushedAt }) => pushedAt && secondsSince(pushedAt) < waitedSeconds);
  // A job stays postponed for a while after the deploy that lets it run. Without a sample, the worker that postponed a new
  // job has yet to report, and may be an old one that is stopping.
  const isDeployed = sample ? !workers.some((each) => mayHaveSent(each, sample)) : isNew;
  if (workers.length > 0 && lacking === 0 && isDeployed) return null;
  const keyId = missingKeyIdIn(`${jobs[0]?.error?.message} ${sample?.error}`);
  // The workers that have the class cannot run the job either, unless one of them has the key.
  const isLockedForAll = keyId !== undefined && !able.some(({ keyIds }) => keyIds?.includes(keyId));
  const isCanary = lacking > 0 && lacking < workers.length && !isLockedForAll;
  const verdict = (reason: string, fix: string): Verdict => ({
    level: isCanary || isNew ? 'warning' : 'problem',
    message: `has jobs named ${truncateText(name, 120)}, ${reason}`,
    fix,
    where: { dimension: 'name', values: [name] },
  });
  if (isCanary && isRollingOut(able, workers)) {
    const reason = `which wait for its newer workers: that class is still missing in ${lacking} of ${workers.length}`;
    return { ...verdict(reason, ADD_CLASS), level: 'ok' };
  }
  if (isCanary) {
    const reason = `and its workers have different classes: that class is missing in ${lacking} of ${workers.length}`;
    return verdict(reason, `finish or roll back the deploy, if there is one. ${OWN_QUEUES}`);
  }
  if (keyId) return verdict(`for which a worker lacks the encryption key ${keyId}`, ADD_KEY);
  if (lacking > 0) return verdict('whose class its workers lack', `${ADD_CLASS}. ${OWN_QUEUES}`);
  return verdict('which its workers cannot rebuild', FIT_CODE);
}

function mayHaveSent({ name, appVersion, startedAt }: WorkerInfo, sample: ErrorSample): boolean {
  const { worker, version = appVersion, at } = sample;
  return name === worker && appVersion === version && Number(startedAt) <= at;
}

/** Whether the workers with a class have recently joined older ones of their own service, which share other classes with them. */
function isRollingOut(able: readonly WorkerInfo[], all: readonly WorkerInfo[]): boolean {
  const firstStartOf = (workers: readonly WorkerInfo[]): number =>
    Math.min(...workers.map(({ startedAt }) => Number(startedAt)));
  const others = all.filter((worker) => !able.includes(worker));
  const classes = new Set(able.flatMap(({ jobNames }) => jobNames ?? []));
  const isOneService =
    classes.size === 0 || others.every(({ jobNames }) => jobNames?.some((name) => classes.has(name)));
  const startedAt = firstStartOf(able);
  return isOneService && firstStartOf(others) < startedAt && Date.now() - startedAt < ROLLOUT_MS;
}

/** A deferral spends no attempt, so such jobs never fail. */
export function deferrals({ counts, periods }: Observed): Verdict | null {
  const comparison = compare(periods, 'deferred', Date.now() - RECENT_MS);
  const { deferred } = comparison.now.total;
  if (deferred === 0 || (counts.delayed === 0 && !counts.ready && !counts.parked)) return null;
  const { where } = courseOf(comparison, 'deferred');
  const unbroken = sinceSuccess(narrowedTo(periods, where)).filter(({ total }) => total.deferred > 0);
  const from = unbroken[0]?.from ?? 0;
  const ms = (unbroken.at(-1)?.to ?? 0) - from;
  if (ms < DEFERRING.noteMs || totalOf(unbroken).deferred < DEFERRING.times) return null;
  const message = sentences(
    `has jobs that keep deferring themselves, ${formatCount(deferred)} times ${describeSpan(comparison.periods)}`,
    describeCounts(comparison, 'deferred'),
    `None of them has succeeded for ${formatAge((Date.now() - from) / 1_000)}`,
  );
  return {
    level: ms < DEFERRING.warningMs ? 'ok' : 'warning',
    message,
    fix: 'check the service that they wait for',
  };
}
