// A bad job fails alone. Only the scene `crashes` can show that, because elsewhere workers also die of other faults.
import { broken, type Job, type Ledger } from '../ledger.js';

/** Until then, a job on its last attempt is requeued instead of waiting for running jobs. */
const CALM_MS = 10_000;

const isCulprit = ({ plan }: Job) =>
  [plan, ...(plan.steps ?? [])].some(({ killsAfterMs }) => killsAfterMs !== undefined);

const isLong = ({ plan }: Job) => [plan, ...(plan.steps ?? [])].some(({ ms = 0 }) => ms > 60_000);

/** Whether a job was requeued for a while, and then waited in its slot for a culprit that had not crashed before. */
function hasWaitedForNewCulprit(ledger: Ledger, job: Job) {
  const { at, process } = job.deliveries.at(-2);
  const isNewCulprit = ({ runs }: Job) => {
    const first = runs.find(({ does }) => does === 'crash');
    return first?.process === process && first.at <= at;
  };
  const requeuedAt = job.reports.find(({ event }) => event === 'job.given-back')?.at;
  return at - requeuedAt >= CALM_MS && ledger.jobs.some(isNewCulprit);
}

export function* badJobsFailAlone(ledger: Ledger) {
  if (ledger.settings.scene !== 'crashes') return;
  for (const job of ledger.jobs) {
    const hasReachedLimit = job.failures.some(({ cause }) => cause === 'crash-limit');
    if (isCulprit(job) && !hasReachedLimit)
      yield broken`culprit-not-stopped: ${job} kills its workers, but does not fail at the crash limit.`;
    // The delivery that finishes the first step has made progress, so its crash does not count.
    const limit = job.maxAttempts + (ledger.settings.crashAllowance ?? 3) + (job.mayHaveSteps ? 1 : 0);
    const crashes = job.runs.filter(({ does }) => does === 'crash').length;
    if (crashes > limit)
      yield broken`culprit-not-stopped: ${job} kills ${crashes} workers, but may kill only ${limit}.`;
    if (isCulprit(job) || !hasReachedLimit) continue;
    // Exception: a job has its process to itself only once the running jobs have ended, and for a minute at most.
    const mayMeetAnother = isLong(job) || hasWaitedForNewCulprit(ledger, job);
    if (!mayMeetAnother || ledger.jobs.filter(isCulprit).length === 1)
      yield broken`neighbour-failed: ${job} fails for the crashes of another job.`;
  }
}
