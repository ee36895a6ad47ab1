// What a built-in backend offers when it is its own state store (ADR 0039). It is not a public API.
import { ENCRYPTION_FEATURE } from './envelope.js';
import type { MergeableLists, PlacedPage, PlacedQuery } from './newest.js';
import type {
  FailedJobsBackend,
  JobState,
  RetryOutcome,
  StoredFailedJob,
  StoredJob,
} from './optional-methods.js';
import type { QueueBackend, ReservedItem, ReserveOptions } from './queue-backend.js';
import type { Receipt } from './settlement.js';
import type { StateRecord, StateSnapshot, StateStore, StateWrite } from './state-store.js';
import type { NewJob } from './store.js';

export type StateCheck = Omit<StateWrite, 'put'>;

/** A change of jobs and records. No record and no unique key appears twice. */
export interface Commit {
  readonly writes: readonly StateWrite[];
  /** Records that must have these versions, and stay as they are. An absent one may be created during the commit. */
  readonly checks?: readonly StateCheck[] | undefined;
  /** A job that is ready or delayed, as for `removeJob()`. Its unique key is free for `store`. */
  readonly remove?: Pick<NewJob, 'queue' | 'id'> | undefined;
  readonly store?: readonly NewJob[] | undefined;
  /** The delivery to ack. Such a commit removes and stores no other job. */
  readonly settle?: Receipt;
}

/**
 * Only `applied` and `unknown` can have changed anything.
 * - `conflict`: a record has another version, the job to remove is reserved or gone, or the delivery has ended. If none of
 *   that is so, `duplicates` has the ids of the jobs whose unique keys are held.
 * - `unsupported`: the server cannot apply this change at once.
 */
export type CommitOutcome =
  | { readonly status: 'applied'; readonly now: number }
  | { readonly status: 'conflict'; readonly duplicates?: readonly string[] }
  | { readonly status: 'unsupported' }
  | { readonly status: 'refused' | 'unknown'; readonly error: Error };

/**
 * Asks a reserve to claim tracked jobs, which it may ignore. The job must be in its first delivery, with no attempts, the
 * default lease, and only `CLAIMABLE_FEATURES`. Its status must be waiting and have the version `new`. That status becomes
 * running, with one attempt and these fields. `run` is also its new version.
 */
export interface ReserveClaim {
  readonly run: string;
  readonly startedAt: number;
  readonly claimMs: number;
  readonly worker: string;
  readonly appVersion?: string | null | undefined;
}

/** `requestedAt` is a `performance.now()` time, and `claimedAt` is the store's. */
export interface GrantedClaim {
  readonly fields: ReserveClaim;
  readonly requestedAt: number;
  readonly claimedAt: number;
}

/** Any other feature in `requires` may keep a job from starting. That list is the last field of a body. */
export const CLAIMABLE_FEATURES = ['track', 'backoff', 'debounce', 'key', 'steps', ENCRYPTION_FEATURE];

export interface ClaimingOptions extends ReserveOptions {
  readonly claim?: ReserveClaim | undefined;
  /** Set by a worker or a relay, which keeps reserving. A job that is expensive to find may then be left to a later reserve. */
  readonly isRepeated?: boolean | undefined;
}

export interface ClaimedItem extends ReservedItem {
  /** The store's time, if the reserve has claimed the job. Two copies of a job never both have it. */
  readonly claimedAt?: number | undefined;
}

/** A part of a list. A reversed one counts from the end, and begins with the last item. */
export type Slice = { readonly offset: number; readonly limit: number; readonly isReversed: boolean };

/** `low` has the jobs of `countLowPriority()` by rank, and `ready` the other ready ones. `delayed` is ordered by due time. */
export type JobList = JobState | 'low';

export interface CommittingBackend extends QueueBackend {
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

/** Asks for a record, or for any one record of a group. */
export type StateQuery =
  | { readonly kind: string; readonly name: string; readonly knownVersion?: string | undefined }
  | { readonly kind: string; readonly group: string };

export type PlacedRecords = PlacedPage<{ readonly now: number; readonly record: StateRecord }>;

export interface QueryingStateStore extends StateStore {
  /** Like `read()`, for any kinds. A record that has its `knownVersion` is not transferred. */
  lookUp(queries: readonly StateQuery[]): Promise<StateSnapshot<StateRecord | null | 'unchanged'>>;
  /** A store that has this method is not asked for groups in `lookUp()`. The calls of one tick share a request. */
  mayHaveAny?(kind: string, group: string): Promise<boolean>;
  /** Makes leased records due `inMs` from now, unless their version has changed. It may skip one that is locked. */
  postpone(kind: string, records: readonly StateRecord[], inMs: number): Promise<void>;
  /** Like `list()` in either direction, with the place of each record. */
  listPlaced(kind: string, group: string, query: PlacedQuery, isReversed: boolean): Promise<PlacedRecords>;
  /** Counts up to `most` records of several groups. A store has it if its `count()` grows with the group. */
  countGroups?(kind: string, groups: readonly string[], most: number): Promise<number>;
  /** Transfers no other records. One that has expired or moved may leave a null. */
  listSlice(kind: string, group: string, slice: Slice): Promise<StateSnapshot<StateRecord | null>>;
}

export function sliceOf<Item>(items: readonly Item[], { offset, limit, isReversed }: Slice): Item[] {
  return (isReversed ? items.toReversed() : items).slice(offset, offset + limit);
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

export function isBuiltIn(target: QueueBackend): target is CommittingBackend;
export function isBuiltIn(target: StateStore): target is QueryingStateStore;
export function isBuiltIn(target: object & { builtIn?: { isIntact?(seen: object): boolean } }): boolean {
  return target.builtIn?.isIntact?.(target) === true;
}
