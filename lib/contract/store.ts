import type { JobHeader } from './envelope.js';

/** A job to store. */
export interface NewJob {
  readonly id: string;
  readonly queue: string;
  readonly header: JobHeader;
  /** The body as JSON. A backend stores it unchanged. */
  readonly body: string;
  /** Seconds before the job may be delivered. A backend may round it up, but never down. */
  readonly delaySeconds: number;
  /**
   * When the delay ends by the producer's clock. A built-in backend uses it instead of `delaySeconds` if its own clock is within
   * two seconds of that one. Jobs with the same time then keep their order, however late each is stored.
   *
   * @internal
   */
  readonly runAt?: number | undefined;
  /** @internal A SQL backend rejects the job if a transaction blocks it for this long. */
  readonly maxLockWaitMs?: number;
  /** @internal The job replaces a message, so a backend that counts attempts itself continues from those in `header`. */
  readonly keepsAttempts?: true;
  /** @internal The job is tracked, but is stored without a record. */
  readonly isLazy?: true | undefined;
  /** The group in the job's body. Only a backend with the capability `groups` reads it. */
  readonly group?: string | undefined;
}

/** Options of `store()`. */
export interface StoreOptions {
  /** The caller's open transaction, if the backend has `transactionalPush`. */
  readonly transaction?: unknown;
  /** The jobs continue a chain. A server that rejects new work because it is full should still store them. */
  readonly followUps?: boolean;
}

/**
 * The outcome of storing one job.
 * - `applied`: it was stored, as durably as the server is configured to.
 * - `duplicate`: it was not stored, because another job of the queue holds its unique key.
 * - `refused`: it was not stored, and `error` says why.
 * - `unknown`: it was sent, but the server did not respond.
 */
export type StoreOutcome =
  | { readonly status: 'applied' }
  | { readonly status: 'duplicate' }
  | { readonly status: 'refused'; readonly error: Error }
  | { readonly status: 'unknown'; readonly error: Error };

const CHARACTERS_OF_WEIGHT = 4_096;

/** The greatest weight of a batch of pushes, unless a single push weighs more. */
export const MAX_STORE_WEIGHT = 500;

/** A job weighs 1, plus 1 for every 4 KB of its body. */
export function storeWeightOf(jobs: readonly NewJob[]): number {
  return jobs.reduce((weight, { body }) => weight + 1 + Math.floor(body.length / CHARACTERS_OF_WEIGHT), 0);
}

/**
 * Whether the jobs differ only in id and body and have no unique key, as is usual in a batch. A backend can then send the
 * shared fields once, and need not check for duplicates.
 */
export function areUniform(jobs: readonly NewJob[]): jobs is readonly [NewJob, ...NewJob[]] {
  const [first] = jobs;
  return first !== undefined && jobs.every((job) => isUniformWith(first, job));
}

function isUniformWith(first: NewJob, { queue, delaySeconds, runAt, header, group }: NewJob): boolean {
  return (
    header.uniqueKey === null &&
    runAt === undefined &&
    queue === first.queue &&
    group === first.group &&
    delaySeconds === first.delaySeconds &&
    header.v === first.header.v &&
    header.serial === first.header.serial &&
    header.attempts === first.header.attempts &&
    header.deferrals === first.header.deferrals &&
    header.graceRounds === first.header.graceRounds &&
    header.leaseSeconds === first.header.leaseSeconds &&
    header.priority === first.header.priority &&
    header.rank === first.header.rank
  );
}

/** Rounds up, because a job must never run early. */
export function delayMsOf(delaySeconds: number): number {
  return Math.ceil(delaySeconds * 1_000);
}
