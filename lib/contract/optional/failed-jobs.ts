// The optional methods of a backend that keeps failed jobs.
import type { RawHeader } from '../envelope.js';
import type { JobRun } from '../job-run.js';
import type { QueueBackend } from '../queue-backend.js';
import type { Failure } from '../settlement.js';

/** A failed job as it is stored. `body` is not decoded, because it may be malformed. */
export interface StoredFailedJob {
  /** The job's id. If that was unreadable, the backend assigns one. */
  readonly id: string;
  readonly queue: string;
  readonly header: RawHeader;
  readonly body: string | Uint8Array;
  readonly failure: Failure;
  readonly failedAt: Date;
  /**
   * Rises with each failure of a queue, and so orders those of one millisecond.
   *
   * @internal
   */
  readonly place?: number | undefined;
  /** The `run` of the settlement, if the backend keeps it. */
  readonly run?: JobRun | undefined;
}

/** Selects a page of failed jobs. */
export interface FailedJobsQuery {
  /** Defaults to all queues. */
  readonly queue?: string;
  readonly limit: number;
  /** The `cursor` of the previous page. It is rejected when `failedJobs` is `scan`. */
  readonly cursor?: string;
}

/** One page of failed jobs. */
export interface FailedJobsPage {
  /** Newest first, or oldest first when `failedJobs` is `scan`. */
  readonly jobs: readonly StoredFailedJob[];
  /** Where the next page begins. It is null on the last page, and always when `failedJobs` is `scan`. */
  readonly cursor: string | null;
}

/** `duplicate` means that another job now holds the unique key, so the job stays in the failed jobs. */
export type RetryOutcome = 'retried' | 'missing' | 'duplicate';

/** How many failed jobs were retried, and how many were not because their unique key is held. */
export interface RetryAllResult {
  readonly retried: number;
  readonly duplicates: number;
  /** The failed parents of the retried jobs, which need a retry too. It is absent if there are none. A backend does not set it. */
  readonly parents?: readonly FailedParent[];
}

/** A job with steps that has failed because of a child, and stays failed after a retry of that child. */
export interface FailedParent {
  readonly id: string;
  /** The job's name, or null if that is no longer stored. */
  readonly name: string | null;
  readonly queue: string;
}

/** The most failed jobs that a backend reads when `failedJobs` is `scan`. */
export const MAX_FAILED_SCAN = 1_000;

/**
 * A backend that keeps failed jobs. Declared by `capabilities.failedJobs`.
 *
 * With `scan`, the failed jobs of each queue can only be read from the oldest. Every call then has a `queue`, `limit` is at
 * most 1,000, and there are no cursors. Otherwise an id is enough, and `queue` is ignored.
 */
export interface FailedJobsBackend extends QueueBackend {
  /** Returns one page of the failed jobs. */
  listFailed(query: FailedJobsQuery): Promise<FailedJobsPage>;
  /** Names each queue that has failed jobs once, and possibly other queues. A summary then reads each queue separately. */
  failedQueues?(): Promise<readonly string[]>;
  /** Returns a failed job, or null if it is not found. */
  findFailed(id: string, queue?: string): Promise<StoredFailedJob | null>;
  /**
   * Requeues a failed job, and resets its attempts, deferrals and grace rounds. Its serial keeps counting. With `serial`, a job
   * whose header has another one is `missing`. If a backend ignores that, two concurrent retries can both run the job.
   * A grouped job joins the end of its group in the same atomic operation, and does not hold an ordered group until it starts.
   */
  retryFailed(id: string, queue?: string, serial?: number): Promise<RetryOutcome>;
  /**
   * Requeues the jobs of a group in the order in which they failed.
   * Calls `onRetried` for each job that it has requeued, before it resolves. A backend may ignore that argument, but a tracked
   * job that is deleted during the call then keeps the status `waiting`.
   */
  retryAllFailed(queue?: string, onRetried?: (id: string) => void): Promise<RetryAllResult>;
  /** Deletes a failed job, or returns false if there is none. Unique keys do not change. */
  forgetFailed(id: string, queue?: string): Promise<boolean>;
  /** Deletes the failed jobs of one queue or of all, and returns how many. Unique keys do not change. */
  flushFailed(queue?: string): Promise<number>;
  /** Like `flushFailed()`, for only the jobs whose `failedAt` is before this time. */
  flushFailedBefore?(time: Date, queue?: string): Promise<number>;
}

export function keepsFailedJobs(backend: QueueBackend): backend is FailedJobsBackend {
  const { failedJobs } = backend.capabilities;
  return failedJobs === 'yes' || failedJobs === 'scan';
}
