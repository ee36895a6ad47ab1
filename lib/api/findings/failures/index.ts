// Finds failing jobs. The breakdowns say where they are concentrated and since when, and the stored jobs whether it still matters.
import { problem, warning } from '../../../contract/findings.js';
import { MissingEncryptionKeyException } from '../../../contract/index.js';
import { missingKeyIdIn } from '../../../encryption/index.js';
import { DAY_MS, mayRun, withoutNumbers, type WorkerInfo } from '../../../features/monitoring/index.js';
import { isNamedLikeOutbox } from '../../../features/outbox/index.js';
import { truncateText } from '../../../queue/truncate.js';
import { firstJobs, isRetrying, type JobSummary, NOT_REBUILT, workersOf } from '../../inspect/index.js';
import { aboutJobs, type HealthFinding, type Scope } from '../finding.js';
import { type Observed, ONGOING_MS, worstOf } from './observed.js';
import { countedFailures, storedFailures } from './permanent.js';
import { countedRetries, deferrals, storedRetries } from './retries.js';

const DEPLOY = 'deploy workers that have the class, or give the renamed class its old name in `aliases`';
const POSTPONING_ERRORS = [NOT_REBUILT.name, MissingEncryptionKeyException.name];
/** A postponed job is often ready, until a worker polls again. One that has been ready for longer waits for another reason. */
const JUST_DUE_SECONDS = 5;
const OWN_QUEUES =
  'If services with different classes share this queue, give each service a queue of its own';

export async function checkFailures(scope: Scope): Promise<HealthFinding[]> {
  const { connection } = scope;
  const fleet = await scope.fleet();
  const histories = fleet ? await scope.lastHour() : [];
  const activity = await scope.activity();
  const findings: (HealthFinding | null)[] = [];
  for (const [queue, counts] of await scope.counts()) {
    if (isNamedLikeOutbox(queue)) continue;
    // A null is a count that the backend does not know.
    const states = (['failed', 'delayed', 'parked'] as const).filter(
      (state) => counts[state] === null || counts[state],
    );
    const jobs = await firstJobs(connection, queue, states);
    const isJustDue = (counts.oldestReadySeconds ?? Infinity) < JUST_DUE_SECONDS;
    const due = isJustDue ? await firstJobs(connection, queue, ['ready']) : [];
    const history = histories.find((each) => each.queue === queue);
    const seen: Observed = {
      connection,
      queue,
      counts,
      periods: activity.get(queue)?.periods ?? [],
      errors: history?.errors ?? [],
      failed: jobs.filter(({ finishedAt }) => Number(finishedAt) > Date.now() - DAY_MS),
      retrying: jobs.filter((job) => isRetrying(job) && !isPostponed(job)),
    };
    const failures = worstOf([countedFailures(seen), storedFailures(seen)]);
    const retries = worstOf([await countedRetries(seen), storedRetries(seen)]);
    const isOneIncident = errorKindOf(failures) === errorKindOf(retries);
    findings.push(
      unknownClass(seen, [...jobs, ...due].find(isPostponed), fleet?.workers ?? []),
      ...(isOneIncident ? [worstOf([failures, retries])] : [failures, retries]),
      deferrals(seen),
    );
  }
  return findings.filter((finding) => finding !== null);
}

const errorKindOf = (finding: HealthFinding | null): string => withoutNumbers(finding?.example?.error ?? '');
const isPostponed = (job: JobSummary): boolean =>
  isRetrying(job) && POSTPONING_ERRORS.includes(job.error?.name ?? '');

function unknownClass(
  { connection, queue, counts, errors }: Observed,
  stored: JobSummary | undefined,
  fleet: readonly WorkerInfo[],
): HealthFinding | null {
  const reported = errors.find(
    ({ error, at }) =>
      counts.delayed !== 0 &&
      POSTPONING_ERRORS.some((each) => error.startsWith(each)) &&
      Date.now() - at < ONGOING_MS,
  );
  const job = stored ?? reported;
  if (!job) return null;
  const name = job.name ?? '(malformed)';
  const workers = workersOf(queue, fleet);
  const having = workers.filter((worker) => mayRun(worker, queue, name)).length;
  const jobs = `has jobs named ${truncateText(name, 120)}`;
  const about = aboutJobs(connection, 'unknown-class', queue, 'retrying');
  const keyId = missingKeyIdIn(stored?.error?.message) ?? missingKeyIdIn(reported?.error);
  if (keyId !== undefined) {
    const message = `${jobs}, which a worker has postponed because it lacks the encryption key ${keyId}`;
    return {
      ...problem(`queue ${queue}`, message, 'add that key to the connection of every worker'),
      ...about,
    };
  }
  const finding =
    having > 0 && having < workers.length
      ? warning(
          `queue ${queue}`,
          `${jobs}, and its workers have different classes: that class is missing in ${workers.length - having} of ${workers.length}, which postpone those jobs`,
          `finish or roll back the deploy, if there is one. ${OWN_QUEUES}`,
        )
      : problem(
          `queue ${queue}`,
          `${jobs}, whose class its workers lack or cannot rebuild`,
          `${DEPLOY}. ${OWN_QUEUES}`,
        );
  return { ...finding, ...about };
}
