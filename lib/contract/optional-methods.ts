import type { RawHeader } from './envelope.js';
import type { JobRun } from './job-run.js';
import type { Limiter } from './limits.js';
import type { QueueBackend, ReservedItem } from './queue-backend.js';
import type { Failure, Receipt } from './settlement.js';
import type { StateStore } from './state-store.js';
import type { StoreOptions } from './store.js';

/** A backend that can discard waiting jobs. Declared by `capabilities.clear`. */
export interface ClearingBackend extends QueueBackend {
  /**
   * Removes ready and delayed jobs, frees their unique keys, and returns how many it removed. It never removes a
   * reservation, even an expired one, because a job that is deleted while it runs can be neither acked nor retried.
   */
  clear(queue: string): Promise<number>;
  /** Like `clear()`, for only the jobs that match the filter. */
  clearMatching?(queue: string, filter: ClearFilter): Promise<number>;
}

/** Selects waiting jobs. A job must match every field that is set. */
export interface ClearFilter {
  /** A delayed job that is due counts as ready. */
  readonly state?: 'ready' | 'delayed' | undefined;
  /** Compared with `pushedAt` of the job's body. A job without a readable one does not match. */
  readonly pushedBefore?: Date | undefined;
}

export function isClearing(backend: QueueBackend): backend is ClearingBackend {
  return backend.capabilities.clear;
}

/** A backend that can name its queues. Declared by `capabilities.listQueues`. */
export interface ListingBackend extends QueueBackend {
  /** Returns the sorted names of the queues that have ready, delayed or reserved jobs. Failed jobs do not count. */
  queues(): Promise<readonly string[]>;
}

export function canListQueues(backend: QueueBackend): backend is ListingBackend {
  return backend.capabilities.listQueues;
}

/**
 * A backend that can pause a queue for all workers. Nothing is reserved from a paused queue, but pushes and settlements
 * continue. Declared by `capabilities.pause`. `count()` reports the pause.
 */
export interface PausingBackend extends QueueBackend {
  /** Stops the delivery of the jobs of a queue, for all workers. */
  pauseQueue(queue: string): Promise<void>;
  /** Ends the pause of a queue. */
  resumeQueue(queue: string): Promise<void>;
  /**
   * Returns `paused` of `count()`, for a backend that is slow to count a long queue.
   *
   * @internal
   */
  readPause?(queue: string): Promise<boolean>;
}

export function canPause(backend: QueueBackend): backend is PausingBackend {
  return backend.capabilities.pause;
}

/** Options and callbacks of a consumer. */
export interface ConsumeOptions {
  /** How many unsettled items the server may send ahead. */
  readonly prefetch: number;
  /** The server should prefer other consumers that have room for an item. A backend may ignore it. */
  readonly goesLast?: boolean;
  /** Called for each item that the server sends, in order. It must not throw. */
  readonly onItem: (item: ReservedItem) => void;
  /** Called at most once, when the server ends the consumer or its connection. No item arrives after that. */
  readonly onLost: (error: Error) => void;
}

/** A consumer that a backend has opened. */
export interface Consumption {
  /**
   * Stops the consumer, and resolves when no more items will arrive, also if it was already lost. Delivered items can still
   * be settled.
   */
  stop(): Promise<void>;
}

/** A backend whose server sends items to a worker that watches one queue. Declared by `capabilities.pushDelivery`. */
export interface ConsumingBackend extends QueueBackend {
  /** Throws a `QueueServerException` when the consumer could not be opened. */
  consume(queue: string, options: ConsumeOptions): Promise<Consumption>;
}

export function canConsume(backend: QueueBackend): backend is ConsumingBackend {
  return backend.capabilities.pushDelivery;
}

/** A consuming backend on which one worker may have a consumer for each of its queues, and poll them too. */
export interface MultiConsumingBackend extends ConsumingBackend {
  /** Whether the queue has ready items that the server has not sent to a consumer. It reserves nothing. */
  hasReadyJobs(queue: string): Promise<boolean>;
}

export function canConsumeSeveral(backend: QueueBackend): backend is MultiConsumingBackend {
  return canConsume(backend) && typeof Reflect.get(backend, 'hasReadyJobs') === 'function';
}

/** The state of a job. A due delayed job and an expired reservation count as ready. */
export type JobState = 'ready' | 'delayed' | 'reserved';

/** A waiting or reserved job as it is stored, undecoded. */
export interface StoredJob {
  readonly id: string;
  readonly queue: string;
  readonly state: JobState;
  readonly header: RawHeader;
  readonly body: string | Uint8Array;
  /** When a delayed job becomes ready or a lease ends. It is null for a ready job. */
  readonly dueAt: Date | null;
}

/** Selects a page of jobs. */
export interface BrowseQuery {
  readonly queue: string;
  readonly state: JobState;
  readonly limit: number;
  readonly cursor?: string;
}

/** One page of stored jobs, in the order of the queue. */
export interface BrowsePage {
  readonly jobs: readonly StoredJob[];
  readonly cursor: string | null;
}

/** With `newest`, a backend that has to scan for an id may give up after its newest jobs. Others can ignore it. */
export type JobSearch = 'all' | 'newest';

/** The new due time of a waiting job. */
export interface JobReschedule {
  readonly delaySeconds: number;
  /** Replaces the job's body, if that mentions the due time. */
  readonly body?: string | undefined;
}

/** A backend whose jobs can be listed and changed one by one. Declared by `capabilities.browse`. */
export interface BrowsingBackend extends QueueBackend {
  /** Returns one page of the jobs of a queue, without reserving them. */
  listJobs(query: BrowseQuery): Promise<BrowsePage>;
  /** Returns a waiting or reserved job, or null if it is not found. */
  findJob(queue: string, id: string, search?: JobSearch): Promise<StoredJob | null>;
  /**
   * Removes a ready or delayed job and frees its unique key. Returns false if there is no such job. Like `clear()`, it
   * never removes a reservation, even an expired one.
   */
  removeJob(queue: string, id: string, search?: JobSearch): Promise<boolean>;
  /**
   * Like `findJob()` at a bounded cost, for a backend that has to scan. Returns undefined if it gave up.
   *
   * @internal
   */
  locateJob?(queue: string, id: string, isQuick: boolean): Promise<StoredJob | null | undefined>;
  /** Makes a delayed job ready. Returns false if there is no such job. */
  promoteJob(queue: string, id: string): Promise<boolean>;
  /**
   * Returns the ready, delayed or reserved job that holds a unique key, even if that job moves during the call. Its cost
   * does not grow with the queue. With a `transaction`, it finds the job that made `store()` in that transaction return
   * `duplicate`, unless that job has ended since. A connection needs it for `find()` and `onDuplicate`.
   */
  findByKey?(
    queue: string,
    uniqueKey: string,
    options?: Pick<StoreOptions, 'transaction'>,
  ): Promise<StoredJob | null>;
  /**
   * Gives a ready or delayed job a new delay, and keeps its key, group and counters. Without a delay, a delayed job becomes
   * ready and a ready one stays in its place. Returns false if there is no such job. It never changes a reservation, even
   * an expired one, or a job that has committed `complete()`.
   */
  rescheduleJob?(queue: string, id: string, change: JobReschedule): Promise<boolean>;
  /**
   * Counts the ready jobs with a negative priority. It may leave out grouped jobs, and due ones that no reserve has seen.
   * Without it, such jobs are counted with `listJobs()`.
   */
  countLowPriority?(queue: string): Promise<number>;
  /**
   * Returns the id of the job that holds a unique key. It is for a backend whose `findJob()` can miss a job that moves.
   *
   * @internal
   */
  uniqueKeyHolder?(queue: string, uniqueKey: string): Promise<string | null>;
  /**
   * Returns a job's reservation, even an expired one. An ack with its receipt takes the job away from its worker.
   *
   * @internal
   */
  findReservation?(queue: string, id: string): Promise<Reservation | null>;
}

/** A job with the receipt that its worker holds. */
export interface Reservation {
  readonly job: StoredJob;
  readonly receipt: Receipt;
}

export function canBrowse(backend: QueueBackend): backend is BrowsingBackend {
  return backend.capabilities.browse;
}

/** The version of the tables, compared with the version that this code needs. */
export interface SchemaState {
  /** The version of the tables, or 0 if there are none. */
  readonly present: number;
  /** The version that this code needs. */
  readonly needed: number;
  /** The statements that bring the tables up to date, in order. */
  readonly statements: readonly string[];
}

/** A backend that can create its tables. This is not a capability, because only tools use it. */
export interface MigratingBackend extends QueueBackend {
  /** Reads the version of the tables, and changes nothing. */
  schemaState(): Promise<SchemaState>;
  /** Creates or upgrades the tables. It may be called again, and by several processes at once. */
  migrate(): Promise<number>;
  /** @internal Rejects with `SchemaOutdatedException` as `connect()` does, but leaves no socket open. */
  checkTables?(): Promise<void>;
}

export function canMigrate(backend: QueueBackend): backend is MigratingBackend {
  return ['migrate', 'schemaState'].every((method) => typeof Reflect.get(backend, method) === 'function');
}

/** A backend whose server can also hold state. Declared by `capabilities.stateStore`. */
export interface StateStoreBackend extends QueueBackend {
  /** Returns the same store on every call. It does no I/O. With `isOptional`, `connect()` must not begin to require it. */
  stateStore(options?: { readonly isOptional?: boolean }): StateStore;
}

/** A backend that was written for 0.1.0 may wrap a built-in one and copy its capabilities, but not this method. */
export function hasStateStore(backend: QueueBackend): backend is StateStoreBackend {
  return backend.capabilities.stateStore === true && typeof Reflect.get(backend, 'stateStore') === 'function';
}

/**
 * A backend that applies `featureOptions.limits` inside `reserve()`, and keeps groups. Declared by `capabilities.groups`.
 *
 * - The groups of a queue take turns, one job each, also without limits. The jobs without a group share one turn. Ranks
 *   order the jobs within a group. A `ChunkRequest` asks for longer turns.
 * - A reservation is the permit of a concurrency limit until it is settled or reclaimed, even if its lease has expired.
 * - A job that waits for a limit is not reserved, and counts as ready. `waitForWork()` ends when a limit lets a job start.
 * - Every other method treats a grouped job like any job of its queue. A failed job may lose its group, and is then
 *   regrouped after its retry (see `ReturnSettlement.group`).
 */
export interface GroupingBackend extends QueueBackend, Limiter {}

/** A backend that was written for 0.1.0 may wrap a built-in one and copy its capabilities, but not these methods. */
export function hasGroups(backend: QueueBackend): backend is GroupingBackend {
  return backend.capabilities.groups === true && typeof Reflect.get(backend, 'limitStatus') === 'function';
}

const REQUIRED_METHODS = ['connect', 'store', 'reserve', 'waitForWork', 'settle', 'count', 'close'];

const OPTIONAL_METHODS = [
  ['clear', isClearing, ['clear']],
  ['listQueues', canListQueues, ['queues']],
  ['pause', canPause, ['pauseQueue', 'resumeQueue']],
  ['pushDelivery', canConsume, ['consume']],
  ['browse', canBrowse, ['listJobs', 'findJob', 'removeJob', 'promoteJob']],
  [
    'failedJobs',
    keepsFailedJobs,
    ['listFailed', 'findFailed', 'retryFailed', 'retryAllFailed', 'forgetFailed', 'flushFailed'],
  ],
] as const;

/** Lists the methods that a backend lacks, such as "clear() for the capability clear". */
export function missingMethods(backend: QueueBackend): readonly string[] {
  const isMissing = (method: string): boolean => typeof Reflect.get(backend, method) !== 'function';
  return [
    ...REQUIRED_METHODS.filter(isMissing).map((method) => `${method}()`),
    ...OPTIONAL_METHODS.filter(([, isDeclared]) => isDeclared(backend)).flatMap(([capability, , methods]) =>
      methods.filter(isMissing).map((method) => `${method}() for the capability ${capability}`),
    ),
  ];
}

/** A failed job as it is stored. `body` is not decoded, because it may be malformed. */
export interface StoredFailedJob {
  /** The job's id. If that was unreadable, the backend assigns one. */
  readonly id: string;
  readonly queue: string;
  readonly header: RawHeader;
  readonly body: string | Uint8Array;
  readonly failure: Failure;
  readonly failedAt: Date;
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
  /** Returns one page of the failed jobs. */
  listFailed(query: FailedJobsQuery): Promise<FailedJobsPage>;
  /** Names each queue that has failed jobs once, and possibly other queues. A summary then reads each queue separately. */
  failedQueues?(): Promise<readonly string[]>;
  /** Returns a failed job, or null if it is not found. */
  findFailed(id: string, queue?: string): Promise<StoredFailedJob | null>;
  /**
   * Requeues a failed job, and resets its attempts, deferrals and grace rounds. Its serial keeps counting. With `serial`, a job
   * whose header has another one is `missing`. If a backend ignores that, two concurrent retries can both run the job.
   */
  retryFailed(id: string, queue?: string, serial?: number): Promise<RetryOutcome>;
  /**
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
  return backend.capabilities.failedJobs !== 'no';
}
