import { QueueServerException } from './exceptions/index.js';

interface FailedOutcome {
  readonly status: 'refused' | 'unknown';
  readonly error: QueueServerException;
}

/** The outcome of a store that met trouble of the server. Any other error is a defect, and is thrown. */
export function failedStore(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_OUTCOME_UNKNOWN' ? 'unknown' : 'refused', error };
}

/** The same of a settlement. One that was never sent may have been preceded by a lease that ended: only a refusal is certain. */
export function failedSettlement(error: unknown): FailedOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: error.code === 'QUEUE_SERVER_REFUSED' ? 'refused' : 'unknown', error };
}
