// A bad job fails alone. Only the scene `crashes` can show that, because elsewhere workers also die of other faults.
import { broken, type Job, type Ledger } from '../ledger.js';

const isCulprit = ({ plan }: Job) =>
  [plan, ...(plan.steps ?? [])].some(({ killsAfterMs }) => killsAfterMs !== undefined);

const isLong = ({ plan }: Job) => [plan, ...(plan.steps ?? [])].some(({ ms = 0 }) => ms > 60_000);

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
    // Exception: a job runs alone for a minute at most. After that, a further culprit can start next to it.
    const mayMeetAnother = isLong(job) && ledger.jobs.filter(isCulprit).length > 1;
    if (!isCulprit(job) && hasReachedLimit && !mayMeetAnother)
      yield broken`neighbour-failed: ${job} fails for the crashes of another job.`;
  }
}
