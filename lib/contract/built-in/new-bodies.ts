// The method with which a built-in backend gives a failed job new arguments.
import type { FailedJobsBackend, RetryOutcome } from '../optional/failed-jobs.js';
import type { QueueBackend } from '../queue-backend.js';

/** A valid body with the id and the group of the old one, and the envelope version that it needs. */
export interface NewBody {
  readonly v: number;
  readonly body: string;
}

export interface BodyReplacingBackend extends FailedJobsBackend {
  /**
   * Like `retryFailed()`, but the same operation replaces the job's body. Unless the outcome is `retried`, nothing has changed. The
   * failed job with this serial must be decodable, and must not be a row of the inbox.
   */
  retryFailedWith(id: string, queue: string, serial: number, replacement: NewBody): Promise<RetryOutcome>;
}

export function replacesBodies(backend: QueueBackend): backend is BodyReplacingBackend {
  return typeof (backend as Partial<BodyReplacingBackend>).retryFailedWith === 'function';
}
