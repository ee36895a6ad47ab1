import { QueueServerException } from './exceptions.js';
import type { StoreOutcome } from './store.js';

interface FailedOutcome {
  readonly status: 'refused' | 'unknown';
  readonly error: QueueServerException;
}

/** Returns the outcome of a write that met a server error. Any other error is internal, and is thrown. */
export function failedWrite(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_OUTCOME_UNKNOWN' ? 'unknown' : 'refused', error };
}

/** The same for a settlement. An unsent one is `unknown`, because its lease may have expired meanwhile. */
export function failedSettlement(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_SERVER_REFUSED' ? 'refused' : 'unknown', error };
}

/** Whether the job was not stored for a reason other than a server error, so that it may be the job's own fault. */
export function isRejection(outcome: StoreOutcome): outcome is { status: 'refused'; error: Error } {
  return outcome.status === 'refused' && !(outcome.error instanceof QueueServerException);
}
