import type { RawHeader } from './envelope.js';
import { keepsFailedJobs } from './failed-jobs-backend.js';
import type { QueueBackend, ReservedItem } from './queue-backend.js';

/** A backend that can discard waiting jobs. Declared by `capabilities.clear`. */
export interface ClearingBackend extends QueueBackend {
  /**
   * Removes ready and delayed jobs, never a reservation, even an expired one, and frees their unique keys.
   * Resolves with how many this call removed.
   */
  clear(queue: string): Promise<number>;
}

export function isClearing(backend: QueueBackend): backend is ClearingBackend {
  return backend.capabilities.clear;
}

/** A backend that can name its queues. Declared by `capabilities.listQueues`. */
export interface ListingBackend extends QueueBackend {
  /** Names of queues that hold ready, delayed or reserved jobs, sorted; failed ones do not count. */
  queues(): Promise<readonly string[]>;
}

export function canListQueues(backend: QueueBackend): backend is ListingBackend {
  return backend.capabilities.listQueues;
}

/**
 * A backend that can hold a queue for all workers: while it is paused nothing is reserved from it, pushes and
 * settlements go on. Declared by `capabilities.pause`; `count()` shows it.
 */
export interface PausingBackend extends QueueBackend {
  pauseQueue(queue: string): Promise<void>;
  resumeQueue(queue: string): Promise<void>;
}

export function canPause(backend: QueueBackend): backend is PausingBackend {
  return backend.capabilities.pause;
}

/** What a worker asks of a consumer, and what it wants to be told. */
export interface ConsumeOptions {
  /** How many unsettled items the server may send ahead. */
  readonly prefetch: number;
  /** Called for each item that the server sends, in order; must not throw. */
  readonly onItem: (item: ReservedItem) => void;
  /** Called at most once, when the server ended the consumer or its connection: no item comes any more. */
  readonly onLost: (error: Error) => void;
}

/** A consumer that a backend has opened. */
export interface Consumption {
  /**
   * Stops new items and resolves when none will come any more; those delivered stay valid and can be settled. Resolves
   * too when the consumer was lost before.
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

/** By time, as counts are: a due delayed job and an expired reservation are ready. */
export type JobState = 'ready' | 'delayed' | 'reserved';

/** A waiting or reserved job as it is stored, undecoded. */
export interface StoredJob {
  readonly id: string;
  readonly queue: string;
  readonly state: JobState;
  readonly header: RawHeader;
  readonly body: string | Uint8Array;
  /** When a delayed job becomes ready or a lease ends; null for a ready job. */
  readonly dueAt: Date | null;
}

/** Which page of which jobs a backend is asked for. */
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

/** A backend whose jobs can be looked at one by one. Declared by `capabilities.browse`. */
export interface BrowsingBackend extends QueueBackend {
  listJobs(query: BrowseQuery): Promise<BrowsePage>;
  findJob(queue: string, id: string): Promise<StoredJob | null>;
  /**
   * Removes a ready or delayed job and frees its unique key; false when there is none, or it is reserved. As `clear`, it
   * never removes a reservation, even an expired one.
   */
  removeJob(queue: string, id: string): Promise<boolean>;
  /** Makes a delayed job ready now; false when there is no such delayed job. */
  promoteJob(queue: string, id: string): Promise<boolean>;
}

export function canBrowse(backend: QueueBackend): backend is BrowsingBackend {
  return backend.capabilities.browse;
}

/** How the tables of a store stand to this code. */
export interface SchemaState {
  /** Version of the tables, 0 where there are none. */
  readonly present: number;
  /** The version that this code needs. */
  readonly needed: number;
  /** What brings them there, oldest first; empty where there is nothing to do. */
  readonly statements: readonly string[];
}

/** A backend that keeps its jobs in tables, which it can make. No capability: nothing that an application does needs it. */
export interface MigratingBackend extends QueueBackend {
  schemaState(): Promise<SchemaState>;
  /** Makes the tables, or brings them up to date. May be called again, and by several processes at once. */
  migrate(): Promise<number>;
}

export function canMigrate(backend: QueueBackend): backend is MigratingBackend {
  return (
    'migrate' in backend &&
    typeof backend.migrate === 'function' &&
    'schemaState' in backend &&
    typeof backend.schemaState === 'function'
  );
}

/** Methods that every backend has, and those that a capability promises. */
const promised: readonly {
  readonly capability: string | null;
  readonly has: (backend: QueueBackend) => boolean;
  readonly methods: readonly string[];
}[] = [
  {
    capability: null,
    has: () => true,
    methods: ['connect', 'store', 'reserve', 'waitForWork', 'settle', 'count', 'close'],
  },
  { capability: 'clear', has: isClearing, methods: ['clear'] },
  { capability: 'listQueues', has: canListQueues, methods: ['queues'] },
  { capability: 'pause', has: canPause, methods: ['pauseQueue', 'resumeQueue'] },
  { capability: 'pushDelivery', has: canConsume, methods: ['consume'] },
  { capability: 'browse', has: canBrowse, methods: ['listJobs', 'findJob', 'removeJob', 'promoteJob'] },
  {
    capability: 'failedJobs',
    has: keepsFailedJobs,
    methods: ['listFailed', 'findFailed', 'retryFailed', 'retryAllFailed', 'forgetFailed', 'flushFailed'],
  },
];

/** A method that a backend should have and has not. */
export interface MissingMethod {
  readonly method: string;
  /** The capability that promises it; null where every backend has it. */
  readonly capability: string | null;
}

/** What a backend lacks of `QueueBackend` and of the optional parts that its capabilities claim. */
export function missingMethods(backend: QueueBackend): readonly MissingMethod[] {
  return promised
    .filter(({ has }) => has(backend))
    .flatMap(({ capability, methods }) => methods.map((method) => ({ method, capability })))
    .filter(({ method }) => typeof Reflect.get(backend, method) !== 'function');
}
