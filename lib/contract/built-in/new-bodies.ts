// How a built-in backend replaces the body of a waiting or failed job.
import type { JobReschedule, StoredJob } from '../optional/browsing.js';
import type { FailedJobsBackend, RetryOutcome } from '../optional/failed-jobs.js';
import type { QueueBackend } from '../queue-backend.js';

/** A custom backend ignores `ifBody`. It cannot erase jobs, so nothing but a due time changes in its bodies. */
export interface GuardedReschedule extends JobReschedule {
  /** `rescheduleJob()` returns false if the job has another body by now. */
  readonly ifBody?: StoredJob['body'];
}

export function isExpectedBody(
  { ifBody }: Pick<GuardedReschedule, 'ifBody'>,
  body: StoredJob['body'],
): boolean {
  return ifBody === undefined || Buffer.from(ifBody).equals(Buffer.from(body));
}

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
