import { QueueServerException } from './exceptions.js';

interface FailedOutcome {
  readonly status: 'refused' | 'unknown';
  readonly error: QueueServerException;
}

/** Returns the outcome of a store that met a server error. Any other error is internal, and is thrown. */
export function failedStore(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_OUTCOME_UNKNOWN' ? 'unknown' : 'refused', error };
}

/** The same for a settlement. An unsent one is `unknown`, because its lease may have expired meanwhile. */
export function failedSettlement(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_SERVER_REFUSED' ? 'refused' : 'unknown', error };
}
