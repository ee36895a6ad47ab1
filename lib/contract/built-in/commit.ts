// A built-in backend that is its own state store changes jobs and records at once (ADR 0039).
import type { Receipt } from '../settlement.js';
import type { StateWrite } from '../state-store.js';
import type { NewJob } from '../store.js';
import type { Mark } from './outcomes.js';

export type StateCheck = Omit<StateWrite, 'put'>;

/** A change of jobs and records. No record and no unique key appears twice. */
export interface Commit {
  readonly writes: readonly StateWrite[];
  /** Records that must have these versions, and stay as they are. An absent one may be created during the commit. */
  readonly checks?: readonly StateCheck[] | undefined;
  /** A job that is ready or delayed, as for `removeJob()`. Its unique key is free for `store`. A lazy job must still have `serial`. */
  readonly remove?: (Pick<Mark, 'queue' | 'id'> & Partial<Pick<Mark, 'serial'>>) | undefined;
  readonly store?: readonly NewJob[] | undefined;
  /**
   * The messages of lazy jobs that `writes` gives a record. Each loses its claim, so that no ack appends its outcome. A waiting
   * one also gets a serial that no first delivery follows. Such a commit settles no delivery.
   */
  readonly marks?: readonly Mark[] | undefined;
  /** The delivery to ack. Such a commit removes and stores no other job. */
  readonly settle?: Receipt;
}

/**
 * Only `applied` and `unknown` can have changed anything.
 * - `conflict`: a record has another version, the job to remove is reserved or gone, a message to mark has changed, or the
 *   delivery has ended. If none of that is so, `duplicates` has the ids of the jobs whose unique keys are held.
 * - `unsupported`: the server cannot apply this change at once.
 */
export type CommitOutcome =
  | { readonly status: 'applied'; readonly now: number }
  | { readonly status: 'conflict'; readonly duplicates?: readonly string[] }
  | { readonly status: 'unsupported' }
  | { readonly status: 'refused' | 'unknown'; readonly error: Error };
