import { type BySource, settingsKey } from '../internal/settings-key.js';
import type { Capabilities } from './capabilities.js';
import type { ChunkRequest } from './chunk-turns.js';
import type { RawHeader } from './envelope.js';
import type { FailedJobsRetention } from './failed-jobs-retention.js';
import type { FeatureOptions } from './feature-options.js';
import type { Receipt, Settlement, SettleOutcome } from './settlement.js';
import type { NewJob, StoreOptions, StoreOutcome } from './store.js';

/** Options of `reserve()`. A backend may ignore them, and a wrapper of a backend should pass them on. */
export interface ReserveOptions {
  /** Only a backend with `groups` gets it. Without it, the calls of a chunk handler are small when many groups wait. */
  readonly chunks?: ChunkRequest | undefined;
}

/** Limits of `waitForWork()`. */
export interface WaitOptions {
  /** The longest wait in milliseconds. The backend may return sooner, with or without work. */
  readonly timeoutMs: number;
  /** The most items that may be returned. */
  readonly limit: number;
  /** Ends the wait early. Items that were already reserved are still returned. */
  readonly signal: AbortSignal;
}

/**
 * The interface of a backend. A backend stores bytes and returns facts. It does not decode jobs or decide what happens to
 * them, and it repeats a request only when that is safe. The names, delays and bodies that it gets are already validated.
 *
 * Throw a `QueueServerException` for a transient server error. Any other error is internal and stops the worker. `store()`
 * and `settle()` report server errors in their outcomes instead.
 *
 * Optional parts are `ClearingBackend`, `FailedJobsBackend`, `BrowsingBackend`, `PausingBackend`, `ListingBackend` and
 * `ConsumingBackend`. To support one, implement its methods and declare it in `capabilities`.
 *
 * @publicApi
 */
export interface QueueBackend {
  /** The name of the driver for messages, such as "memory", "sql" or "redis". */
  readonly driver: string;
  readonly capabilities: Capabilities;
  /** The default lease in seconds. It is null or absent when the backend has no leases. */
  readonly leaseSeconds?: number | null;
  /**
   * A backend that cannot look up a failed job passes these the body of each one that its retention deletes.
   *
   * @internal
   */
  readonly onPruned?: Set<(body: Buffer) => void>;
  /**
   * The running workers add themselves, for a backend that also prunes the failed jobs of queues without a new failure.
   *
   * @internal
   */
  readonly watchingWorkers?: Set<WatchingWorker>;
  /**
   * The option `failedJobs`. It tells how long a failed job needs its key, and whether a missing key may fail a job.
   *
   * @internal
   */
  readonly failedJobsRetention?: FailedJobsRetention | null;
  /**
   * Returns the policy by which the server deletes jobs when it is full, or null. It asks the server once for each connect.
   *
   * @internal
   */
  evictionPolicy?(): string | null | Promise<string | null>;
  /**
   * The same for a boot. It leaves no socket open, and returns null in an outage.
   *
   * @internal
   */
  probeEvictionPolicy?(): Promise<string | null>;
  /**
   * A reserve on a queue is applied after the earlier `settle()` calls for that queue, even if they have not returned yet.
   * A settlement that makes no job ready, such as a plain ack, may be applied at the same time. A worker of one queue then
   * fetches its next jobs in the same tick as it settles. `reserve()` must therefore wait for I/O, or it would starve the
   * event loop. The value may change once the backend has connected.
   */
  readonly settlesBeforeReserve?: boolean;
  /**
   * The promise of `settlesBeforeReserve` also holds for a reserve of several queues, for the settlements of all of them.
   * Two such reserves may be in flight, and each must keep the order of its queues.
   */
  readonly settlesBeforeReserveOfAnyQueue?: boolean;
  /**
   * The most deliveries that one request returns, if asking for fewer costs as much. A worker with several polls in flight
   * asks for this many in each, as far as it has free slots.
   */
  readonly deliveriesPerRequest?: number;
  /**
   * Set it if `waitForWork()` is a long poll, which receives from one queue and also returns items that were ready before it
   * began. A worker of at most this many queues then waits on each of its empty queues separately.
   */
  readonly maxLongPolls?: number;
  /** The longest wait of `waitForWork()` in seconds. A worker's default poll timeout is at least this long. */
  readonly idlePollSeconds?: number;
  /** The features that the application turned on for this connection. The connection implements them, not the backend. */
  readonly featureOptions?: FeatureOptions;
  /** Sentences that explain why a feature is missing. They are added to the error that a caller gets. */
  readonly whyNot?: { readonly clear?: string; readonly failedJobs?: string; readonly priority?: string };

  /**
   * Connects and checks the schema and permissions. A worker calls it at startup. Otherwise a backend connects on first
   * use. It may be called more than once.
   */
  connect(): Promise<void>;

  /** Stores jobs and returns one outcome per job, in order. */
  store(jobs: readonly NewJob[], options?: StoreOptions): Promise<readonly StoreOutcome[]>;

  /**
   * Returns the error with which `store()` would certainly reject one of the jobs, or null. It does no I/O and ignores
   * delays. A push calls it before it stores jobs in an outbox or in the state store.
   */
  checkJobs?(jobs: readonly NewJob[]): Error | null;

  /**
   * Reserves at most `limit` items from the queues, in the given order, without waiting for work. Each item is leased
   * atomically, so two reserves never return the same delivery. Unreadable items are returned too.
   *
   * A reserve raises `serial`. With `countsCrashes`, it also raises `attempts` of a job whose lease has expired.
   * Only `options.chunks` lets it exceed `limit`.
   */
  reserve(
    queues: readonly string[],
    limit: number,
    options?: ReserveOptions,
  ): Promise<readonly ReservedItem[]>;

  /**
   * Waits until `queues` may have work. If waiting also receives, as a long poll does, it returns the reserved items.
   * Otherwise it returns none. It may wake without work, and it may sleep for the whole timeout.
   */
  waitForWork(queues: readonly string[], options: WaitOptions): Promise<readonly ReservedItem[]>;

  /** Settles or extends deliveries and returns one outcome per settlement, in order. */
  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]>;

  /** Counts the jobs of a queue by state. */
  count(queue: string): Promise<QueueCounts>;

  /** Closes the connections that the backend opened. Reservations are left alone. It may be called more than once. */
  close(): Promise<void>;
}

/** What the module passes to a backend factory. */
export interface BackendContext {
  /** The connection's name. */
  readonly connection: string;
  /** Returns a provider from any module of the application. Throws if there is none. */
  resolve<T>(token: unknown): T;
  /** Runs a job in this process, and rejects with the job's error. `sync()` uses it. */
  runInline(job: NewJob): Promise<void>;
  /** Logs a warning about the backend, such as a setting that can lose jobs. */
  warn(message: string): void;
}

/** A configured backend: the result of `memory()` or `sql()`, or a custom function. */
export type BackendFactory = {
  (context: BackendContext): QueueBackend | Promise<QueueBackend>;
  /** It is never set. TypeScript accepts a `connection` of BullMQ 5 only if it has one of its options. */
  readonly skipVersionCheck?: never;
};

/**
 * Lets the users of one configured backend recognize it, and share its connections. `@nestjs/observe` replaces a function in
 * a module's options by a new wrapper each time, unless the function has a property.
 *
 * Backends with equal `settings` are interchangeable, so one that keeps its jobs in memory passes none. The others pass their
 * options and also what they have read from them, because an instance of a class can change between two calls.
 */
export function withIdentity(
  factory: BackendFactory,
  settings?: object,
  bySource?: BySource,
): BackendFactory {
  return Object.assign(factory, { identity: new Identity(settings, bySource) });
}

class Identity {
  readonly key: string | undefined;
  /** It is private, so that a log of the backend shows no password. */
  readonly #settings: object | undefined;

  constructor(settings: object | undefined, bySource: BySource | undefined) {
    this.key = settings && settingsKey(settings, bySource);
    this.#settings = settings;
  }

  static settingsOf(identity: object): object | undefined {
    return #settings in identity ? identity.#settings : undefined;
  }
}

export function comparedSettingsOf(factory: BackendFactory): object | undefined {
  return Identity.settingsOf(identityOf(factory));
}

/** Returns what interchangeable backends have in common, or undefined for a backend that equals only itself. */
export function settingsKeyOf(factory: BackendFactory): string | undefined {
  const identity = identityOf(factory);
  return identity instanceof Identity ? identity.key : undefined;
}

export function identityOf(connection: object): object {
  const identity: unknown = typeof connection === 'function' && Reflect.get(connection, 'identity');
  return typeof identity === 'object' && identity !== null ? identity : connection;
}

/** A reserved item exactly as it is stored. Nothing in it has been validated. */
export interface ReservedItem {
  /** The queue that was polled, not one that the item names. */
  readonly queue: string;
  readonly receipt: Receipt;
  readonly header: RawHeader;
  /** The body as a string, or as bytes if it is not valid text. */
  readonly body: string | Uint8Array;
  /** The lease of this reservation in seconds, or null when the backend has no leases. */
  readonly leaseSeconds: number | null;
  /**
   * Aborts when the delivery's channel closes before it is settled. The server then redelivers the job. All deliveries of a
   * channel may share one signal. Leave it out if a delivery outlives its connection.
   */
  readonly lost?: AbortSignal | undefined;
  /**
   * How many earlier deliveries of the job were never settled. A backend without `countsCrashes` can report it here, and the
   * crash limit then applies. They must not be a part of `attempts`.
   */
  readonly crashes?: number | undefined;
  /** The group from which the item was reserved. It is absent for an item of the plain queue. */
  readonly group?: string | undefined;
}

/**
 * The job counts of a queue. A due delayed job and an expired reservation count as ready. A count is null when the backend
 * cannot know it. Use counts for monitoring, not for decisions in code.
 *
 * @publicApi
 */
export interface QueueCounts {
  readonly ready: number;
  readonly delayed: number | null;
  readonly reserved: number | null;
  readonly failed: number | null;
  /**
   * The jobs that wait between their steps. It is absent if there are none, or if the state store cannot be read. A backend
   * does not report it.
   */
  readonly parked?: number;
  /** How many seconds the oldest ready job has been ready, or null if no job is. */
  readonly oldestReadySeconds: number | null;
  /** True while the queue is paused for all workers. */
  readonly paused: boolean;
}

/** @internal */
export interface WatchingWorker {
  /** The queues that it watches now. */
  readonly queues: readonly string[];
}
