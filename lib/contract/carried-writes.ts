// How a backend that is its own state store saves the requests of tracking (ADR 0039). It is not a public API. Everything here
// is an offer that the backend may ignore, and tracking then writes through the state store.
import type { QueueBackend, ReserveOptions } from './queue-backend.js';
import type { StateStore, StateWrite } from './state-store.js';

export const CARRIED = Symbol('carried write');
export const CLAIMED = Symbol('claim');

/** A write that is applied just before a job is stored or acked. If it fails, the job is refused or the ack is stale. */
export interface CarriedWrite {
  readonly write: StateWrite;
  /** The backend sets it to the store's time. */
  appliedAt: number | null;
}

/** Asks a reserve to claim the tracked jobs whose records are new and that use no other feature before they run. */
export interface ReserveClaim {
  /** They are added to the record. `run` is also its new version. */
  readonly fields: {
    readonly run: string;
    readonly startedAt: number;
    readonly claimMs: number;
    readonly worker: string;
  };
  /** By `performance.now()`. */
  readonly requestedAt: number;
  /** The backend sets it to the store's time. */
  appliedAt: number;
}

/** A new job or a receipt. A receipt can carry a write only if it already has the field. */
export interface Carrying {
  [CARRIED]?: CarriedWrite | undefined;
  [CLAIMED]?: ReserveClaim | undefined;
}

export interface ClaimingOptions extends ReserveOptions {
  readonly claim?: ReserveClaim | undefined;
}

/** The stores whose backends carry writes. A wrapper of one is not among them, so it still sees every write. */
export const carriedStores = new WeakSet<StateStore>();

/** A wrapper is not among them either, because it may drop a write or pass it to another server. */
export const carryingBackends = new WeakSet<QueueBackend>();

export function canCarry(receipt: unknown): receipt is Carrying {
  return typeof receipt === 'object' && receipt !== null && CARRIED in receipt;
}
