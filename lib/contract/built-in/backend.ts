// This folder has the methods that only built-in backends implement. They are not a public API, and each caller has a fallback
// for a custom backend. docs/internals/architecture.md lists them. This file says how a built-in backend is recognized.
import type { StoredJob } from '../optional/browsing.js';
import type { FailedJobsBackend, RetryOutcome, StoredFailedJob } from '../optional/failed-jobs.js';
import type { QueueBackend } from '../queue-backend.js';
import type { StateStore } from '../state-store.js';
import type { Commit, CommitOutcome } from './commit.js';
import type { JobList, MergeableLists, Slice } from './lists.js';
import type { BuiltInStateStore } from './state-store.js';

export interface BuiltInBackend extends QueueBackend {
  readonly lists: MergeableLists;
  /** False if no change can be applied at once, as on a cluster. */
  readonly canCommit: boolean;
  /**
   * Applies all of a change or nothing, and notifies as the separate calls would. The calls of one tick share requests, and
   * never fail each other. `settlesBeforeReserve` holds for its ack.
   */
  commit(change: Commit): Promise<CommitOutcome>;
  /** Returns a slice of each list, all from one instant. Returns null if the queue can only be read page by page. */
  sliceJobs(queue: string, lists: readonly JobList[], slice: Slice): Promise<StoredJob[][] | null>;
  /** The list begins with the newest failure. */
  sliceFailed(queue: string, slice: Slice): Promise<StoredFailedJob[]>;
  /** Set by a backend that otherwise searches every queue for a failed job that is missing. */
  readonly failedInQueue?: FailedJobsById;
}

/** These methods look only in the given queue. */
export interface FailedJobsById {
  findFailed(id: string, queue: string): Promise<StoredFailedJob | null>;
  retryFailed(id: string, queue: string, serial?: number): Promise<RetryOutcome>;
  forgetFailed(id: string, queue: string): Promise<boolean>;
}

/** For a caller that always names the job's own queue. A missing job then costs one request, however many queues exist. */
export function inKnownQueue(backend: FailedJobsBackend): FailedJobsBackend {
  const methods = isBuiltIn(backend) && backend.failedInQueue;
  return methods ? Object.assign(Object.create(backend) as FailedJobsBackend, methods) : backend;
}

type Bypassed = Partial<Record<'store' | 'settle' | 'reserve' | 'removeJob' | 'read' | 'write', unknown>>;

/**
 * Marks a built-in backend or store. A program that wraps it, or replaces one of its methods, must still see every job and
 * record, so `commit()` and `lookUp()` are then not used.
 */
export function markBuiltIn<Target extends Bypassed>(target: Target): Target {
  const { store, settle, reserve, removeJob, read, write } = target;
  const isIntact = (seen: Bypassed): boolean =>
    seen === target &&
    seen.store === store &&
    seen.settle === settle &&
    seen.reserve === reserve &&
    seen.removeJob === removeJob &&
    seen.read === read &&
    seen.write === write;
  return Object.assign(target, { builtIn: { isIntact, count: Reflect.get(target, 'count') } });
}

/** A program that wraps a backend, or replaces its `count()`, must still see every count. */
export function hasBuiltInCount(backend: QueueBackend & { builtIn?: { count?: unknown } }): boolean {
  return backend.builtIn?.count === backend.count && isBuiltIn(backend);
}

export function isBuiltIn(target: QueueBackend): target is BuiltInBackend;
export function isBuiltIn(target: StateStore): target is BuiltInStateStore;
export function isBuiltIn(target: object & { builtIn?: { isIntact?(seen: object): boolean } }): boolean {
  return target.builtIn?.isIntact?.(target) === true;
}
