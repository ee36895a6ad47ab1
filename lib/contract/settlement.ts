import type { HeaderChanges } from './envelope.js';
import type { JobRun } from './job-run.js';
import type { NewJob } from './store.js';

/** The operations on a delivery. All except `extend` end it. */
export type SettleOperation = 'ack' | 'release' | 'defer' | 'fail' | 'extend';

/** Identifies a delivery to the backend that made it. It is opaque to all other code. */
export type Receipt = unknown;

/**
 * Removes a finished job. With `atomicFollowUps`, `followUps` are stored in the same atomic operation. They never have a
 * unique key.
 */
export interface AckSettlement {
  readonly operation: 'ack';
  readonly receipt: Receipt;
  readonly followUps: readonly NewJob[];
  /** @internal It is appended with the ack, which has no follow-ups. The ack is stale unless the lease still has its claim. */
  readonly outcome?: NewOutcome;
}

/**
 * Requeues a job with `changes` to its header, to be redelivered after `delaySeconds`. With `freeDeferral`, a release
 * without changes spends no attempt.
 */
export interface ReturnSettlement {
  readonly operation: 'release' | 'defer';
  readonly receipt: Receipt;
  readonly changes: HeaderChanges;
  readonly delaySeconds: number;
  /** Moves a job of the plain queue to the end of this group. A job that was reserved from a group stays in it. */
  readonly group?: string | undefined;
  /** Asks that a job without a group goes behind the ready jobs of its rank. A backend may ignore it. */
  readonly losesPlace?: boolean | undefined;
}

/** Fails a job permanently. It is moved to the failed jobs, or removed if the backend keeps none. */
export interface FailSettlement {
  readonly operation: 'fail';
  readonly receipt: Receipt;
  readonly failure: Failure;
  /** A backend that keeps it lets operators find failed jobs by worker and version. */
  readonly run?: JobRun | undefined;
  /**
   * In the same atomic operation, holds the job's ordered group for this long, or until `releaseGroup()`. Only a backend with
   * that method gets it. The hold is separate from the group's pause, and neither ends the other.
   */
  readonly holdGroupSeconds?: number | undefined;
}

/** Makes the lease end `seconds` from now, even if that is sooner. The receipt stays valid. */
export interface ExtendSettlement {
  readonly operation: 'extend';
  readonly receipt: Receipt;
  readonly seconds: number;
  /** @internal The `leaseClaim` of a lazy job whose reserve has stored none. It is stale if the lease has one, or is marked. */
  readonly claim?: string;
}

/** What a worker asks of a backend for one delivery. */
export type Settlement = AckSettlement | ReturnSettlement | FailSettlement | ExtendSettlement;

export function followUpsOf(settlement: Settlement): readonly NewJob[] {
  return settlement.operation === 'ack' ? settlement.followUps : [];
}

/**
 * The outcome of one settlement.
 * - `applied`: the server confirmed it.
 * - `stale`: the delivery had already ended, and nothing changed. Without `fencedSettlement`, a backend reports this only
 *   when it is certain.
 * - `refused`: it was certainly not applied, for a temporary reason such as a deadlock. It may be tried again.
 * - `unknown`: it may or may not have been applied. The server did not respond, the request could not be sent, or only one
 *   of two operations succeeded. The backend makes sure that the job is not lost.
 *
 * A worker repeats a `refused` settlement while the lease lasts. It repeats an `unknown` one when `safeToRepeat` is true.
 * That defaults to true if the backend has `fencedSettlement`, or if the error is `ConnectionFailed` or `ServerRefused`.
 */
export type SettleOutcome =
  | { readonly status: 'applied' }
  | { readonly status: 'stale' }
  | { readonly status: 'refused'; readonly error: Error }
  | { readonly status: 'unknown'; readonly error: Error; readonly safeToRepeat?: boolean };

/** Why a job failed permanently. */
export type FailureCause = 'exhausted' | 'fatal' | 'unknown-class' | 'crash-limit' | 'undecodable';

/** What is kept about a failure. `message` and `stack` contain no sensitive argument and no NUL character. */
export interface Failure {
  readonly cause: FailureCause;
  /** Name of the error's class. */
  readonly error: string;
  readonly message: string;
  readonly stack: string | null;
}

/** @internal A success that the ack of a lazy job appends. */
export interface NewOutcome {
  readonly id: string;
  /** By the worker's clock. */
  readonly finishedAt: number;
  /** How long it is kept, by the store's clock. */
  readonly keptMs: number;
  readonly value: string;
}
