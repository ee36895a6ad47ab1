import type { Failure } from './settlement.js';
import type { RawHeader } from './envelope.js';
import type { QueueBackend } from './queue-backend.js';

/** A failed job as it is stored. `body` is not decoded, because it may be malformed. */
export interface StoredFailedJob {
  /** The job's id. If that was unreadable, the backend assigns one. */
  readonly id: string;
  readonly queue: string;
  readonly header: RawHeader;
  readonly body: string | Uint8Array;
  readonly failure: Failure;
  readonly failedAt: Date;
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
}

/** The most failed jobs that a backend reads when `failedJobs` is `scan`. */
export const MAX_FAILED_SCAN = 1_000;

/**
 * A backend that keeps failed jobs. Declared by `capabilities.failedJobs`.
 *
 * With `scan`, the failed jobs of each queue can only be read from the oldest. Every call then has a `queue`, `limit` is at
 * most `MAX_FAILED_SCAN`, and there are no cursors. Otherwise an id is enough, and `queue` is ignored.
 */
export interface FailedJobsBackend extends QueueBackend {
  listFailed(query: FailedJobsQuery): Promise<FailedJobsPage>;
  findFailed(id: string, queue?: string): Promise<StoredFailedJob | null>;
  /** Requeues a failed job, and resets its attempts, deferrals and grace rounds. Its serial keeps counting. */
  retryFailed(id: string, queue?: string): Promise<RetryOutcome>;
  retryAllFailed(queue?: string): Promise<RetryAllResult>;
  /** Deletes a failed job, or returns false if there is none. Unique keys do not change. */
  forgetFailed(id: string, queue?: string): Promise<boolean>;
  /** Deletes the failed jobs of one queue or of all, and returns how many. Unique keys do not change. */
  flushFailed(queue?: string): Promise<number>;
}

export function keepsFailedJobs(backend: QueueBackend): backend is FailedJobsBackend {
  return backend.capabilities.failedJobs !== 'no';
}
