// Finds failing jobs. The stored jobs show an incident for as long as it lasts, and the history tells it from stray failures.
import { problem, warning } from '../../contract/findings.js';
import type { QueueCounts } from '../../contract/index.js';
import {
  type ErrorSample,
  type MetricsPoint,
  type OutcomeCounts,
  type QueueMetrics,
  RECENT_MS,
} from '../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../features/outbox/index.js';
import { Steps } from '../../features/steps/index.js';
import { formatCount, formatErrorLine, formatJobs, secondsSince } from '../../internal/format.js';
import { truncateText } from '../../queue/truncate.js';
import { firstJobs, isRetrying, type JobSummary, NOT_REBUILT } from '../inspect/index.js';
import { aboutJobs, type HealthFinding, type Scope } from './finding.js';

const RECENT_MINUTES = RECENT_MS / 60_000;
/** Fewer failures count only if no job of their name succeeds. */
const MIN_FAILURES = 3;
const MIN_FOR_RATE = 5;
const DEFERRING = { minutes: 3, times: 20 };
/** A job name that fails less often than this is healthy. */
const MIN_SHARE = 0.05;
/** A worker tries every 30 seconds to rebuild a postponed job. */
const POSTPONED_MS = 60_000;

const DEPLOY = 'deploy workers that have the class, or give the renamed class its old name in `aliases`';
const FIX = 'fix the cause of the error, or roll back the last deploy';

export async function checkFailures(scope: Scope): Promise<HealthFinding[]> {
  const { connection } = scope;
  const histories = (await scope.fleet()) ? await scope.lastHour() : [];
  const findings: HealthFinding[] = [];
  for (const [queue, counts] of await scope.counts()) {
    if (isNamedLikeOutbox(queue)) continue;
    const history = histories.find((each) => each.queue === queue);
    // A null is a count that the backend does not know.
    const states = (['failed', 'delayed', 'parked'] as const).filter(
      (state) => counts[state] === null || counts[state],
    );
    const jobs = await firstJobs(connection, queue, states);
    const isUnknown = ({ error }: JobSummary): boolean => error?.name === NOT_REBUILT.name;
    const postponed = history?.errors?.find(
      ({ error, at }) =>
        counts.delayed !== 0 && error.startsWith(NOT_REBUILT.name) && Date.now() - at < POSTPONED_MS,
    );
    const unknown = jobs.find((job) => isUnknown(job) && isRetrying(job)) ?? postponed;
    if (unknown)
      findings.push({
        ...problem(
          `queue ${queue}`,
          `has jobs named ${nameOf(unknown.name)}, whose class its workers lack or cannot rebuild`,
          DEPLOY,
        ),
        ...aboutJobs(connection, 'unknown-class', queue, 'retrying'),
      });
    const failing = await failingIn(
      scope,
      queue,
      counts,
      jobs.filter((job) => !isUnknown(job) || !isRetrying(job)),
      history,
    );
    findings.push(...(failing ? [failing] : history ? deferringIn(scope, counts, history) : []));
  }
  return findings;
}

/** A deferral spends no attempt, so such jobs never fail. */
function deferringIn(
  { connection }: Scope,
  { ready, delayed, parked }: QueueCounts,
  { queue, points, errors }: QueueMetrics,
): HealthFinding[] {
  const minutes = sinceSuccess(points)
    .slice(-RECENT_MINUTES)
    .flatMap(({ deferred }) => deferred ?? []);
  const count = minutes.reduce((sum, each) => sum + each, 0);
  if (minutes.length < DEFERRING.minutes || count < DEFERRING.times || (delayed === 0 && !ready && !parked))
    return [];
  const message = `has jobs that deferred themselves ${formatCount(count)} times in the last ${RECENT_MINUTES} minutes, and none has succeeded since`;
  return [
    {
      ...warning(`queue ${queue}`, message, 'check the service that they wait for'),
      ...aboutJobs(connection, 'deferring', queue, delayed ? 'delayed' : parked ? 'parked' : 'ready'),
      example: errors?.find(isDeferral),
    },
  ];
}

const sinceSuccess = (points: readonly MetricsPoint[]): MetricsPoint[] =>
  points.slice(points.findLastIndex(({ succeeded }) => succeeded > 0) + 1);
const isDeferral = ({ error }: ErrorSample): boolean => error.startsWith('DeferJobException');
const nameOf = (name: string | null): string => truncateText(name ?? '(malformed)', 120);

/** The history still has the failures of jobs that have since succeeded, or have gone on to later steps. */
async function hasRecovered(
  connection: Scope['connection'],
  { failed, delayed, ready, parked }: QueueCounts,
  { total, points, errors = [] }: QueueMetrics,
): Promise<boolean> {
  const timeline = errors[0] && parked ? await connection.feature(Steps).timeline(errors[0].id) : null;
  if (timeline) return timeline.waitingFor.length > 0 && timeline.steps.every(({ error }) => !error);
  return (
    [failed, delayed, ready, sumOf(points.slice(-2)).failures].every((count) => count === 0) &&
    total.succeeded > 0
  );
}

async function failingIn(
  { connection }: Scope,
  queue: string,
  counts: QueueCounts,
  jobs: readonly JobSummary[],
  history: QueueMetrics | undefined,
): Promise<HealthFinding | null> {
  const names = [...new Set(jobs.map(({ name }) => name))];
  const [worst = []] = names
    .map((name) => failuresOf(name, jobs, history))
    .sort((a, b) => b.length - a.length);
  const [job] = worst;
  const found = history && failureRate(history);
  const rate = found && (job || !(await hasRecovered(connection, counts, history))) ? found : null;
  // Reading a broker's failed jobs would requeue them, so only their number is known.
  const isUnread = connection.backend.capabilities.failedJobs !== 'yes' && !history?.total.succeeded;
  const unread =
    isUnread &&
    Number(counts.failed) >= MIN_FAILURES &&
    `it has ${formatJobs(Number(counts.failed), 'failed')}`;
  const stored =
    job &&
    `at least ${formatJobs(worst.length)} named ${nameOf(job.name)} failed ${worst.some(isRetrying) ? 'an attempt' : 'permanently'}`;
  const message = rate?.message ?? stored ?? unread;
  if (!message) return null;
  const sample = history?.errors?.find(
    (each) => !isDeferral(each) && each.name === (job?.name ?? rate?.name ?? each.name),
  );
  const hasFailed = job
    ? !isRetrying(job)
    : counts.failed !== 0 && !(history?.total.retried && !history.total.failed);
  return {
    ...(rate?.isTotal && worst.length !== 1 ? problem : warning)(
      `queue ${queue}`,
      `is failing: ${message}`,
      hasFailed ? `${FIX}. Then retry or delete the failed jobs` : FIX,
    ),
    ...aboutJobs(connection, 'failing', queue, hasFailed ? 'failed' : 'retrying'),
    example: job?.error
      ? { id: job.id, error: formatErrorLine(job.error.name, job.error.message, 200) }
      : sample,
  };
}

/** Returns the failed and retrying jobs of one name, unless they are stray ones. A failure counts for longer while nothing succeeds. */
function failuresOf(
  name: string | null,
  jobs: readonly JobSummary[],
  history: QueueMetrics | undefined,
): JobSummary[] {
  const { succeeded, failures } = sumOf(history?.jobs.filter((each) => each.name === name) ?? []);
  const maxAgeSeconds = succeeded > 0 ? 3_600 : 86_400;
  const found = jobs.filter(
    (job) =>
      job.name === name && (job.finishedAt ? secondsSince(job.finishedAt) < maxAgeSeconds : isRetrying(job)),
  );
  const count = Math.max(found.length, failures, ...found.filter(isRetrying).map(({ attempts }) => attempts));
  if (history?.monitoredSince && succeeded === 0 && !found.every(isRetrying)) return found;
  return count >= MIN_FAILURES && count / (count + succeeded) >= MIN_SHARE ? found : [];
}

/** Describes a share of failures that has risen or is high. One job name can also fail among many that succeed. */
function failureRate({
  points,
  jobs,
  errors = [],
}: QueueMetrics): { message: string; isTotal: boolean; name?: string } | null {
  const [before, now] = [sumOf(points.slice(0, -RECENT_MINUTES)), sumOf(points.slice(-RECENT_MINUTES))];
  const { failures: streak } = sumOf(sinceSuccess(points));
  if (streak >= (before.succeeded + now.succeeded > 0 ? MIN_FOR_RATE : MIN_FAILURES))
    return {
      message: `${formatCount(streak)} attempts have failed, and no job has succeeded since`,
      isTotal: streak >= MIN_FOR_RATE,
    };
  if (now.failures < MIN_FOR_RATE) return null;
  if (now.share >= Math.min(0.5, Math.max(MIN_SHARE, 2 * before.share)))
    return {
      message: `${formatCount(now.failures)} attempts failed and ${formatJobs(now.succeeded)} succeeded in the last ${RECENT_MINUTES} minutes`,
      isTotal: false,
    };
  const { name } =
    errors.find((sample) => {
      const { failures, share } = sumOf(jobs.filter((each) => each.name === sample.name));
      return Date.now() - sample.at < RECENT_MS && failures >= MIN_FOR_RATE && share > 0.5;
    }) ?? {};
  return name === undefined
    ? null
    : { message: `most attempts of ${nameOf(name)} fail`, isTotal: false, name };
}

function sumOf(all: readonly OutcomeCounts[]): Record<'failures' | 'succeeded' | 'share', number> {
  const failures = all.reduce((sum, { failed, retried }) => sum + failed + retried, 0);
  const succeeded = all.reduce((sum, each) => sum + each.succeeded, 0);
  return { failures, succeeded, share: failures / (failures + succeeded || 1) };
}
