import { orUndefined } from '../../internal/or-undefined.js';
import { QueueException } from '../exceptions.js';
import { type BrowsingBackend, canBrowse } from '../optional/browsing.js';
import type { FailedJobsBackend } from '../optional/failed-jobs.js';
import type { QueueBackend } from '../queue-backend.js';
import type { QueuedJob } from '../queued-job.js';
import type { StateRecord, StateStore } from '../state-store.js';
import type { NewJob } from '../store.js';

/**
 * What became of a call of `complete()`.
 * - `committed`: the job is marked, and this delivery still holds it.
 * - `rolled-back`: the job is not marked, and this delivery still holds it.
 * - `open`: a transaction still holds the job.
 * - `lost`: the delivery has ended, or is being cancelled. The job's next delivery sees whether it is marked.
 */
export type CompletionState = 'committed' | 'rolled-back' | 'open' | 'lost';

/** A backend whose jobs can be marked as completed in a transaction of the application (ADR 0049). */
export interface CompletingBackend extends QueueBackend {
  /**
   * Replaces the body of the job and of its copies in the transaction, and sets their envelope version to 2. The job stays
   * reserved. Returns false if the delivery has ended or the job is already marked, and `contested` if a copy is marked or
   * has changed meanwhile. The transaction must then roll back.
   */
  markCompleted(job: QueuedJob, body: string, transaction: unknown): Promise<boolean | 'contested'>;
  /** It is absent from the stand-ins of the test helpers, which ignore the transaction. */
  completionState?(job: QueuedJob): Promise<CompletionState>;
  /**
   * Keeps the current deliveries of a job from marking it, and returns false if it is marked already. It first waits for a
   * transaction that has marked the job, and throws if that takes too long. Later deliveries are not affected.
   */
  preventCompletion?(id: string): Promise<boolean>;
}

/** A state store that a transaction of the application can block. */
export interface JoiningStateStore extends StateStore {
  /** Like `read()`, while the caller waits in a transaction that has written something. */
  readDuring?(transaction: unknown, kind: string, names: readonly string[]): ReturnType<StateStore['read']>;
  /** The same for all records of some groups. Each comes with the store's time. */
  listDuring?(
    transaction: unknown,
    kind: string,
    groups: readonly string[],
  ): Promise<{ now: number; record: StateRecord }[]>;
  /** Returns those of the names whose records this transaction has created, unless the two methods above see them. */
  findUncommitted?(transaction: unknown, kind: string, names: readonly string[]): Promise<string[]>;
}

/** A backend that stores jobs in a transaction of the application. */
export interface JoiningBackend extends QueueBackend {
  /** The MikroORM that the backend was given as an option. It need not be a provider. */
  readonly orm?: { readonly em: object } | undefined;
  /**
   * Whether this is an open transaction on the backend's database. It changes nothing, and throws if it cannot tell.
   * `isExpected` says that the previous transaction of the same ORM was on that database.
   */
  canJoin?(transaction: unknown, isExpected: boolean): Promise<boolean>;
  /** Deletes a job with a unique key that this transaction has stored. */
  removeUncommitted?(transaction: unknown, job: NewJob): Promise<void>;
  /** Returns the lookups for one call that waits in a transaction. See `FindOptions`. */
  lookupsDuring?(transaction: unknown): JobLookups;
  /** Makes the check of the database that the first push in a transaction would need a second connection for. It never rejects. */
  prepareToJoin?(): Promise<void>;
}

export type JobLookups = Pick<BrowsingBackend, 'findJob'> & Pick<FailedJobsBackend, 'findFailed'>;

/** With `during`, `findByKey()` returns the latest holder. It uses that transaction's connection only if that can see it. */
export interface FindOptions {
  readonly transaction?: unknown;
  readonly during?: unknown;
}

export function canComplete(backend: QueueBackend): backend is CompletingBackend {
  return typeof Reflect.get(backend, 'markCompleted') === 'function';
}

/** Call before a job that has started is recorded as cancelled. Returns false if it has committed `complete()`. */
export async function preventCompletion(backend: QueueBackend, id: string): Promise<boolean> {
  return !canComplete(backend) || ((await backend.preventCompletion?.(id)) ?? true);
}

/** Whether a stored job has committed `complete()`, and only waits for its ack. */
export async function isCompleted(backend: QueueBackend, queue: string, id: string): Promise<boolean> {
  const stored = canComplete(backend) && canBrowse(backend) ? await backend.findJob(queue, id) : null;
  return stored !== null && hasCompletionMark(stored.body);
}

export function hasCompletionMark(body: string | Uint8Array): boolean {
  return orUndefined(() => 'completed' in JSON.parse(Buffer.from(body).toString())) ?? false;
}

/**
 * A handler called `delivery.complete()`, but its transaction did not commit. The attempt fails with this error.
 *
 * @publicApi
 */
export class JobNotCompletedException extends QueueException {
  readonly code = 'JOB_NOT_COMPLETED';
}
