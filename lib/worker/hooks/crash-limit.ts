import { type Capabilities, MaxAttemptsExceededException } from '../../contract/index.js';
import type { Feature } from '../../queue/index.js';
import { describeJob, type WorkerLog } from '../report/log.js';

/**
 * Fails a job that keeps crashing its workers, without running it again. It needs a backend with `countsCrashes`, or a
 * tracked job, whose record counts them.
 *
 * A job that throws fails at its max attempts, so a later attempt proves that earlier deliveries were never settled. Up to
 * that limit, a crash cannot be told from a retry.
 */
export function crashLimit(allowance: number, capabilities: Capabilities, log: WorkerLog): Feature {
  const { countsCrashes, freeDeferral } = capabilities;
  return {
    beforeRun({ job, maxAttempts, excusedAttempts }) {
      // Without `freeDeferral`, a deferral looks like a crash.
      if (!countsCrashes && !(freeDeferral && job.body.track !== undefined)) return undefined;
      const regularAttempts = Math.max(maxAttempts, 1);
      const attemptsLeft = regularAttempts + allowance + excusedAttempts - job.attempts;
      if (attemptsLeft < 0) {
        const error = new MaxAttemptsExceededException(
          `${describeJob(job)} was not run again, because its workers keep crashing. This was attempt ${job.attempts}, ` +
            `and the limit is ${regularAttempts + allowance} (maxAttempts ${regularAttempts} plus crashAllowance ` +
            `${allowance}). Find what ends the process, such as a memory limit or a native crash, then retry the failed job.`,
        );
        return { action: 'fail', error, cause: 'crash-limit' };
      }
      if (job.attempts <= regularAttempts) return undefined;
      log.job('warn', 'job.reclaimed', job, null, {
        maxAttempts,
        attemptsLeft: Number.isFinite(attemptsLeft) ? attemptsLeft : null,
        advice:
          'Earlier deliveries were never settled. Look for workers that crashed or lost their connection.',
      });
      return undefined;
    },
  };
}
