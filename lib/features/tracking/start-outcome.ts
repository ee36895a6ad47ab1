import { DeferJobException, JobTimeoutException, LeaseLostException } from '../../contract/index.js';
import type { HeldDelivery, Verdict } from '../../queue/index.js';
import type { StartOutcome } from './job-record.js';

/** Returns how a verdict ends the start of a job. A delivery that is put back without running is not a start. */
export function startOutcomeOf(
  { hasStarted, isForcedToStop, abortReason }: HeldDelivery,
  verdict: Exclude<Verdict, { action: 'succeed' }>,
  isShuttingDown: boolean,
): StartOutcome | undefined {
  const { action, error } = verdict;
  if (action === 'postpone') return 'postponed';
  if (!hasStarted) return action === 'fail' || action === 'retry' ? 'not-run' : undefined;
  if (action === 'discard') return 'cancelled';
  if (action === 'park') return verdict.isInterrupted && isShuttingDown ? 'shutdown' : 'parked';
  // The BullMQ classes turn a deferral into a requeue.
  if (action === 'defer' || error instanceof DeferJobException) return 'deferred';
  if (error instanceof JobTimeoutException) return 'timed-out';
  if (action === 'fail') return 'failed';
  if (abortReason instanceof LeaseLostException || error instanceof LeaseLostException) return 'lease-lost';
  if (action === 'retry') return 'failed';
  return (isForcedToStop || verdict.isInterrupted) && isShuttingDown ? 'shutdown' : 'requeued';
}
