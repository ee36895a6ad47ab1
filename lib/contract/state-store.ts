import type { LimitSettings, Refund } from './limits.js';
import type { StoreOptions } from './store.js';

/** The longest value of a record, in bytes of UTF-8. */
export const MAX_STATE_BYTES = 1_024 * 1_024;

/** A time on the store's clock: milliseconds since 1970, or milliseconds after the write. Both are integers. */
export type StateTime = { readonly at: number } | { readonly inMs: number };

/** A record as it is stored. Times are milliseconds since 1970 on the store's clock. */
export interface StateRecord {
  readonly name: string;
  readonly version: string;
  readonly value: string;
  /** When the record was last written. */
  readonly updatedAt: number;
}

/** The new content of a record. It replaces all of the old one. */
export interface StatePut {
  /** 1 to 32 printable ASCII characters that the writer chooses. A random one shows the writer whether a lost write was applied. */
  readonly version: string;
  /** Well-formed text without NUL characters, of at most `MAX_STATE_BYTES`. */
  readonly value: string;
  /** When `claimDue()` starts to return the record. Defaults to never. */
  readonly due?: StateTime;
  /** When the record starts to count as absent. Defaults to never. */
  readonly expires?: StateTime;
  /** Adds the record to a group of its kind, which is ordered by `position` and then by name. `position` is an integer. */
  readonly listed?: { readonly group: string; readonly position: number };
  /** A caller may be waiting for this write, so a store that has `listen()` reports it. */
  readonly notifies?: boolean;
}

/** A conditional write of one record. */
export interface StateWrite {
  readonly kind: string;
  readonly name: string;
  /** The version that the record must have, or null if it must not exist. */
  readonly ifVersion: string | null;
  /** Null deletes the record. `ifVersion` is then never null. */
  readonly put: StatePut | null;
}

/**
 * The outcome of one write. `now` is the store's time.
 * - `applied`: it was written, and `now` is the record's `updatedAt`.
 * - `conflict`: the record had another version, and nothing changed. `current` is the record then, or a moment later.
 * - `refused`: it was certainly not written, for a temporary reason.
 * - `unknown`: it may have been written, because the server did not respond.
 */
export type StateOutcome =
  | { readonly status: 'applied'; readonly now: number }
  | { readonly status: 'conflict'; readonly now: number; readonly current: StateRecord | null }
  | { readonly status: 'refused' | 'unknown'; readonly error: Error };

/** Records, with the store's time when it read them. */
export interface StateSnapshot<Entry> {
  readonly now: number;
  readonly records: readonly Entry[];
}

/** The records that `claimDue()` leased. */
export interface DueRecords extends StateSnapshot<StateRecord> {
  /** The earliest due time of the kind after this call, or null if it has none. It may be too early, but never too late. */
  readonly nextDueAt: number | null;
}

/** One page of a group. A page may be short, or even empty, before the last one. */
export interface StatePage extends StateSnapshot<StateRecord> {
  /** Where the next page begins, or null on the last page. */
  readonly cursor: string | null;
}

/**
 * What a worker holds of a queue's limits, and what it asks for. A permit lets it fetch one job. That job is `waiting` until
 * it is granted a start, and is then `running`. The request replaces what the store knows about its holder.
 */
export interface AcquireRequest {
  /** Null applies none, and leaves those of the last request in the record. */
  readonly limits: LimitSettings | null;
  readonly holder: string;
  /** Grows with each request of the holder. A request that arrives after a later one is ignored. */
  readonly serial: number;
  /** How long the holder's permits last without another request. */
  readonly leaseMs: number;
  readonly running: number;
  readonly waiting: number;
  /** How many of the waiting jobs ask to start. Only a start uses up the rate. */
  readonly starts: number;
  /** How many more permits the holder asks for. */
  readonly permits: number;
  /** A permit is granted only if the rate lets its job start within this many milliseconds. */
  readonly aheadMs: number;
  /** Grants nothing for this long. It never shortens an earlier pause. */
  readonly pauseMs: number;
  /** Returns earlier starts to the rate. Its time is the `now` of their grant. */
  readonly refund?: Refund | undefined;
}

/** What was granted of an `AcquireRequest`. */
export interface Acquired {
  readonly starts: number;
  readonly permits: number;
  /** The limit that allows no further permit, or null. */
  readonly heldBy: 'concurrency' | 'rate' | 'paused' | null;
  /** The milliseconds until the rate and the pause allow another start. */
  readonly waitMs: number;
  /** The store's time. Without it, starts are never refunded. */
  readonly now?: number;
}

/**
 * Versioned records for the features that outlive an ack, such as job status and schedules. A record is identified by its
 * kind and name, and is the unit of atomicity. Kinds have 1 to 100 printable ASCII characters, and names and groups 1 to
 * 200. All of them are case sensitive.
 *
 * A store does not batch calls or interpret values. Like a backend, it throws a `QueueServerException` for a transient
 * server error, except that `write()` reports those in its outcomes. It closes with its backend.
 *
 * @publicApi
 */
export interface StateStore {
  /** Checks that the store can be used. Like every other method, it throws `SchemaOutdatedException` for missing tables. */
  connect(): Promise<void>;
  /** Returns one entry per name, in order, with null for an absent record. Without names, it still returns the time. */
  read(kind: string, names: readonly string[]): Promise<StateSnapshot<StateRecord | null>>;
  /**
   * Applies each write on its own, and returns one outcome per write, in order. No two writes of a call have the same
   * record. A `transaction` is passed only if the backend has `transactionalPush`, and only to create records with new names.
   */
  write(
    writes: readonly StateWrite[],
    options?: Pick<StoreOptions, 'transaction'>,
  ): Promise<readonly StateOutcome[]>;
  /**
   * Leases up to `limit` due records by moving their due time `leaseMs` into the future. Their versions do not change. Calls
   * at the same time never return the same record, and the cost does not grow with the records that are not due.
   */
  claimDue(kind: string, options: { readonly limit: number; readonly leaseMs: number }): Promise<DueRecords>;
  /**
   * Returns up to `limit` of the records that `claimDue()` would lease, and changes nothing. Without this method, they are
   * read with a lease of no length.
   */
  readDue?(kind: string, limit: number): Promise<StateSnapshot<StateRecord>>;
  /**
   * Reports the names of the records that any process writes with `notifies`, until the signal aborts or the
   * backend closes. Null means that it has started to listen, or may have missed some. Callers also poll, so reports may
   * be lost.
   */
  listen?(onWritten: (names: readonly string[] | null) => void, signal: AbortSignal): Promise<void>;
  /** Returns a page of a group, in order. */
  list(
    kind: string,
    group: string,
    page: { readonly limit: number; readonly cursor?: string },
  ): Promise<StatePage>;
  /** Counts the records of a group. Expired ones may count until they are removed. */
  count(kind: string, group: string): Promise<number>;
  /** Deletes up to `limit` records from the end of a group, but none of its first `keep`. Returns how many it deleted. */
  trim(
    kind: string,
    group: string,
    options: { readonly keep: number; readonly limit: number },
  ): Promise<number>;
  /** Deletes up to `limit` expired records of any kind, and returns how many. */
  removeExpired(limit: number): Promise<number>;
  /**
   * Applies a request to a record in one atomic operation on the server, by the rules of lib/contract/permits.ts. Without this
   * method, those rules are applied with `read()` and `write()`, which takes more requests.
   */
  acquire?(kind: string, name: string, request: AcquireRequest): Promise<Acquired>;
  /** Whether `acquire()` applies the `pace` of a rate. If not, such rates are applied with `read()` and `write()`. */
  readonly appliesPace?: boolean;
}
