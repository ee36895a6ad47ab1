import type { Random } from '../support/random.js';
import type { JobPlan } from './app/job-plan.js';
import type { ExpectedHit } from './checker/evidence.js';
import type { StartWorkerOptions, FaultRun } from './run/fault-run.js';
import type { TargetKind, TargetNeeds } from './target.js';

/** A server of the shared ones will do, reached directly. */
export const NEEDS_NOTHING: TargetNeeds = { server: false, proxy: false };

/**
 * A row of the matrix: one fault, as it is done to a run of any target. The run has its pusher and its workers running
 * when `inject` is called, and is drained, stopped and checked when that resolves.
 */
export interface Scenario {
  /** As `--only` takes it: the name of its file. */
  readonly name: string;
  /** As the table shows it. */
  readonly title: string;
  readonly needs: TargetNeeds;
  /** What must have been hit in every run, or the run shows nothing. */
  readonly expectedHits: readonly ExpectedHit[];
  /** How many of its faults, the first, are aimed at pushes: the pusher keeps jobs back for each. */
  readonly pushFaults?: number;
  /** Why it makes no sense on that target; null where it does. */
  reason(target: TargetKind): string | null;
  /** What its workers are started with beside what all have. */
  readonly workers?: StartWorkerOptions;
  /** Variables of the pusher. */
  readonly pusherEnvironment?: Readonly<Record<string, string>>;
  /** How a job of this scenario differs from those of every run. */
  plan?(random: Random, job: number): Partial<JobPlan>;
  /**
   * The scenario has no processes: `inject` pushes, reserves and settles by itself, through `run.target.open()`, and writes
   * what it does to `run.writer`. What it leaves is drained by nobody.
   */
  readonly inProcess?: boolean;
  inject(run: FaultRun): Promise<void>;
}

/** For what may befall a worker of any backend. */
export const everywhere = (): null => null;

/** For faults of leases. */
export function needsLeases({ rules }: TargetKind): string | null {
  return rules.leases ? null : 'it has no leases';
}
