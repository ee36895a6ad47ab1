import type { HistoryEntry } from '../history/entries.js';

/** A delivery guarantee of docs/reference/attempts.md, a promise of a feature, or `run` for a condition that makes the run valid. */
export type Promised = 'P1' | 'P2' | 'P3' | 'P4' | 'P5' | 'P6' | 'P7' | 'features' | 'run';

/** A broken rule, with the history entries that show it. */
export interface Violation {
  /** A short fixed name, such as `lost`. */
  readonly rule: string;
  readonly promise: Promised;
  readonly text: string;
  readonly lines: readonly HistoryEntry[];
}

/** Why a job was delivered again: the causes of P4. */
export type Cause =
  | 'returned'
  | 'worker-died'
  | 'lease-ended'
  | 'settlement-unknown'
  | 'push-unknown'
  | 'retried'
  | 'connection-lost'
  | 'copy-interrupted'
  | 'requeued'
  | 'service';

/** Job counts by outcome. */
export interface Counts {
  readonly attempted: number;
  readonly accepted: number;
  readonly handled: number;
  readonly lost: number;
  readonly unexpected: number;
  /** Started more than once. */
  readonly duplicated: number;
  /** Completed although a delivery was interrupted. */
  readonly recovered: number;
}

/** The checker's result. A run is clean if it has no violations. */
export interface Verdict {
  readonly counts: Counts;
  /** The number of redeliveries for each cause. */
  readonly causes: Readonly<Partial<Record<Cause, number>>>;
  readonly violations: readonly Violation[];
}
