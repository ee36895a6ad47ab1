// The optional methods that list, find and change single jobs.
import type { RawHeader } from '../envelope.js';
import type { QueueBackend } from '../queue-backend.js';
import type { Receipt } from '../settlement.js';
import type { StoreOptions } from '../store.js';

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
