// Finds the jobs that do not succeed. A rule for each outcome gives a verdict, and all verdicts become findings in one way.
import { keepsFailedJobs } from '../../../contract/index.js';
import { DAY_MS, type ErrorSample, withoutNumbers } from '../../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../../features/outbox/index.js';
import { formatErrorLine } from '../../../internal/format.js';
import { readEach } from '../../../queue/index.js';
import { firstJobs, isRetrying, type JobSummary, NOT_REBUILT, workersOf } from '../../inspect/index.js';
import { filterOf } from '../evidence.js';
import { aboutJobs, type Scope, withAction } from '../finding.js';
import { eventIn, type Found } from '../repeats.js';
import { isIn, jobsOf, type Observed, type Outcome, type Verdict } from './observed.js';
import { deferrals, permanentFailures, postponements, retries } from './rules.js';

type Rule = (seen: Observed) => Verdict | null | Promise<Verdict | null>;

/** If several outcomes have the same error, the first one that is not over is reported. */
const RULES: readonly (readonly [Outcome, Rule, cause: string])[] = [
  ['postponed', postponements, 'unknown-class'],
  ['failed', permanentFailures, 'failing'],
  ['retried', retries, 'failing'],
  ['deferred', deferrals, 'deferring'],
];

const FIXES = {
  name: 'fix the cause of the error, if it persists',
  group: 'read the error, and check what is different about these jobs',
  worker: 'compare the workers, and stop one that is faulty',
  version: 'compare the versions, and stop the workers of one that is faulty',
};
const POSTPONING = /^(JobReconstruction|MissingEncryptionKey)Exception/;
/** A postponed job is often ready, until a worker polls again. One that has been ready for longer waits for another reason. */
const JUST_DUE_SECONDS = 5;

export async function checkFailures(scope: Scope): Promise<Found[]> {
  const { connection, waitedSeconds } = scope;
  const fleet = await scope.fleet();
  const histories = fleet ? await scope.lastHour() : [];
  const activity = await scope.activity();
  const queues = [...(await scope.counts())].filter(([queue]) => !isNamedLikeOutbox(queue));
  const found = await readEach(connection, queues, async ([queue, counts]) => {
    // A null is a count that the backend does not know.
    const states = (['failed', 'delayed', 'parked'] as const).filter(
      (state) => counts[state] === null || counts[state],
    );
    const isJustDue = (counts.oldestReadySeconds ?? Infinity) < JUST_DUE_SECONDS;
    const jobs = await firstJobs(connection, queue, isJustDue ? [...states, 'ready'] : states);
    const errors = histories.find((each) => each.queue === queue)?.errors ?? [];
    const periods = activity.get(queue)?.periods ?? [];
    const workers = workersOf(queue, fleet?.workers ?? []);
    const facts = { connection, waitedSeconds, queue, counts, workers, periods };
    const findings: Found[] = [];
    const over: Found[] = [];
    for (const [outcome, rule, cause] of RULES) {
      const seen: Observed = {
        ...facts,
        jobs: jobs.filter((job) => outcomeOf(job) === outcome),
        errors: errors.filter((sample) => outcomesOf(sample).includes(outcome)),
      };
      const verdict = await rule(seen);
      if (verdict) (verdict.isOver ? over : findings).push(findingOf(seen, outcome, cause, verdict));
    }
    return [...findings, ...over];
  });
  return found.flat();
}

function outcomeOf(job: JobSummary): Outcome | null {
  if (job.finishedAt) return Number(job.finishedAt) > Date.now() - DAY_MS ? 'failed' : null;
  if (!isRetrying(job)) return null;
  return POSTPONING.test(job.error?.name ?? '') ? 'postponed' : 'retried';
}

/** A worker's sample of an error does not say whether that attempt was the last. */
function outcomesOf({ error }: ErrorSample): Outcome[] {
  if (error.startsWith('DeferJobException')) return ['deferred'];
  return POSTPONING.test(error) ? ['postponed', 'failed'] : ['retried', 'failed'];
}

function findingOf(seen: Observed, outcome: Outcome, cause: string, verdict: Verdict): Found {
  const { connection, queue, counts } = seen;
  const { level, message, where, fix = FIXES[where?.dimension ?? 'name'] } = verdict;
  const jobs = jobsOf(seen.jobs, where);
  const example = exampleOf(seen, jobs, verdict);
  // A job that has succeeded on another worker is not found by the worker on which it failed.
  const filter = jobs.length > 0 ? filterOf(where) : {};
  const waiting = counts.delayed ? 'delayed' : counts.parked ? 'parked' : 'ready';
  const state = { postponed: 'retrying', failed: 'failed', retried: 'retrying', deferred: waiting }[outcome];
  const soleClass = seen.jobs.every(({ name }) => name === jobs[0]?.name) ? jobs[0]?.name : null;
  const finding: Found = {
    topic: `queue ${queue}`,
    level,
    message,
    mend: level === 'ok' ? null : fix,
    ...aboutJobs(
      connection,
      level === 'ok' && cause === 'failing' ? 'some-failures' : cause,
      queue,
      state,
      filter,
    ),
    example,
    covers: example && [errorEvent(queue, example.error)],
    // A failing schedule covers the failures of its own class.
    coveredBy: example && [errorEvent(queue, example.error), errorEvent(queue, example.error, soleClass)],
    aside: outcome === 'failed' ? `The queue ${message}` : undefined,
  };
  const canRetry = outcome === 'failed' && keepsFailedJobs(connection.backend) && counts.failed !== 0;
  // Without a filter, the action would also retry jobs that the finding is not about.
  const isSelectable = where === undefined || Object.keys(filter).length > 0;
  if (level === 'ok' || !canRetry || !isSelectable) return finding;
  return withAction(finding, connection, 'retry-failures', { queue, ...filter });
}

/** A postponed job that is not tracked has no error of its own, but a worker may have reported one. */
function exampleOf({ errors }: Observed, jobs: readonly JobSummary[], { where }: Verdict): Found['example'] {
  const lineOf = (job: JobSummary | undefined): Found['example'] =>
    job?.error ? { id: job.id, error: formatErrorLine(job.error.name, job.error.message, 300) } : undefined;
  const sample = errors.find(
    (each) => isIn(where, each) && (jobs.length === 0 || jobs.some(({ name }) => name === each.name)),
  );
  const stored = jobs.find(({ error }) => error && error.message !== NOT_REBUILT.message);
  return lineOf(stored) ?? sample ?? lineOf(jobs[0]);
}

/** Only the start of an error counts, because its line may have been cut. */
export function errorEvent(queue: string | null, error: string, name?: string | null): string {
  return eventIn(queue, `${name ?? ''} ${withoutNumbers(error.slice(0, 150)).slice(0, 80)}`);
}
