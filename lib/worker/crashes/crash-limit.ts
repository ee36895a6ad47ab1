import { type Capabilities, MaxAttemptsExceededException, type QueuedJob } from '../../contract/index.js';
import type { Feature, HeldDelivery } from '../../queue/index.js';
import { describeJob, type WorkerLog } from '../report/log.js';

/** The number of a job's attempt, including the attempts that crashes have ended. It is null if nothing counts those. */
export function attemptWithCrashes(
  job: QueuedJob,
  capabilities: Capabilities,
  allowance: number,
): number | null {
  // The status of a tracked job counts them. Without `freeDeferral`, however, a deferral looks like a crash.
  const isCountedByStatus = capabilities.freeDeferral && job.body.track !== undefined;
  if (capabilities.countsCrashes || isCountedByStatus) return job.attempts;
  if (job.crashes === undefined) return null;
  // After its own crash, a broker reports its whole backlog as redelivered. That must neither fail those jobs nor put them at risk.
  const excused = allowance < 2 ? Math.min(job.crashes, 1) : 0;
  return job.attempts + job.crashes - excused;
}

/**
 * How much of its crash allowance a job has used, if the result is positive. A job that throws fails at its max attempts, so
 * each later attempt proves that a delivery was never settled. Up to that limit, a crash cannot be told from a retry.
 */
export function usedAllowance(
  { maxAttempts, excusedAttempts }: Pick<HeldDelivery, 'maxAttempts' | 'excusedAttempts'>,
  attempt: number,
): number {
  return attempt - Math.max(maxAttempts, 1) - excusedAttempts;
}

/** Fails a job whose deliveries keep ending without a settlement, and does not run it again. */
export function crashLimit(allowance: number, capabilities: Capabilities, log: WorkerLog): Feature {
  const explanation = capabilities.extend
    ? 'Its lease expired, as when a handler blocks the event loop, the server is unreachable or the process ends'
    : "Its channel closed, as when a handler blocks the event loop or outlasts the broker's consumer_timeout, or the process ends";
  return {
    beforeRun(delivery) {
      const { job, maxAttempts } = delivery;
      const regularAttempts = Math.max(maxAttempts, 1);
      const attempt = attemptWithCrashes(job, capabilities, allowance);
      if (attempt === null) return undefined;
      const attemptsLeft = allowance - usedAllowance(delivery, attempt);
      if (attemptsLeft < 0) {
        const error = new MaxAttemptsExceededException(
          `${describeJob(job)} was not run again, because its deliveries keep ending without an outcome. ` +
            `${explanation}. This was attempt ${attempt}, and the limit is ${regularAttempts + allowance} ` +
            `(maxAttempts ${regularAttempts} plus crashAllowance ${allowance}). If the job blocks, runs out of memory ` +
            'or crashes, give it `isolated: true`. Then retry the failed job.',
        );
        return { action: 'fail', error, cause: 'crash-limit' };
      }
      if (attempt <= regularAttempts) return undefined;
      log.job('warn', 'job.reclaimed', job, null, {
        maxAttempts,
        attemptsLeft: Number.isFinite(attemptsLeft) ? attemptsLeft : null,
        advice: `An earlier delivery ended without an outcome. ${explanation}.`,
      });
      return undefined;
    },
  };
}
