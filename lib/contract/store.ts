import type { JobHeader } from './envelope.js';

/** A job on its way into a backend. */
export interface NewJob {
  readonly id: string;
  readonly queue: string;
  readonly header: JobHeader;
  /** The JSON text of the body; a backend stores it as it is. */
  readonly body: string;
  /** Seconds before it may be delivered, 0 for at once; rounded up to what the backend keeps, never down. */
  readonly delaySeconds: number;
}

/** How jobs are stored, beside the jobs themselves. */
export interface StoreOptions {
  /** The caller's open transaction, where the backend has `transactionalPush`. */
  readonly transaction?: unknown;
  /** The jobs continue a chain. A server that rejects new work because it is full should still store them. */
  readonly followUps?: boolean;
}

/**
 * What became of one entry of a store.
 * - `applied`: stored, as durable as the server is set up to be.
 * - `duplicate`: certainly not stored, its unique key is held by another job of the queue.
 * - `refused`: certainly not stored; `error` says why.
 * - `unknown`: sent, but no answer came.
 */
export type StoreOutcome =
  | { readonly status: 'applied' }
  | { readonly status: 'duplicate' }
  | { readonly status: 'refused'; readonly error: Error }
  | { readonly status: 'unknown'; readonly error: Error };

const CHARACTERS_OF_WEIGHT = 4_096;

/** Weight of the stores of one step, unless a single store brings more. */
export const MAX_STORE_WEIGHT = 500;

/** What a job weighs in a step that stores many: 1, and 1 for each 4 KB of its body. */
export function storeWeightOf({ body }: NewJob): number {
  return 1 + Math.floor(body.length / CHARACTERS_OF_WEIGHT);
}

/**
 * Whether jobs differ in nothing but id and body, and have no unique key, as most do that are stored together. A backend
 * then sends what they share once, and none of them can be a duplicate.
 */
export function areAlike(jobs: readonly NewJob[]): jobs is readonly [NewJob, ...NewJob[]] {
  const [first] = jobs;
  return first !== undefined && jobs.every((job) => isLike(first, job));
}

function isLike(first: NewJob, { queue, delaySeconds, header }: NewJob): boolean {
  return (
    header.uniqueKey === null &&
    queue === first.queue &&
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
