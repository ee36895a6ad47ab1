import type { Random } from '../support/random.js';
import type { JobPlan } from './app/job-plan.js';
import type { ExpectedHit } from './checker/evidence.js';
import type { StartWorkerOptions, FaultRun } from './run/fault-run.js';
import type { TargetKind, TargetNeeds } from './target.js';

/** A direct connection to a shared server is enough. */
export const NEEDS_NOTHING: TargetNeeds = { server: false, proxy: false };

/**
 * A row of the matrix: one kind of fault, for any target. The pusher and the workers are running when `inject` is
 * called. When it resolves, the run is drained, stopped and checked.
 */
export interface Scenario {
  /** The name for `--only`. */
  readonly name: string;
  /** The title in the table. */
  readonly title: string;
  readonly needs: TargetNeeds;
  /** What the faults must hit for a run to be valid. */
  readonly expectedHits: readonly ExpectedHit[];
  /** Only the jobs that are recorded as poisoned may fail. */
  readonly sparesHealthyJobs?: boolean;
  /** How many of the first faults target pushes. The pusher holds jobs back for each. */
  readonly pushFaults?: number;
  /** Returns why the scenario does not apply to a target, or null if it does. */
  reason(target: TargetKind): string | null;
  /** Extra settings for the workers. */
  readonly workers?: StartWorkerOptions;
  /** Environment variables of the pusher. */
  readonly pusherEnvironment?: Readonly<Record<string, string>>;
  /** Overrides for the default plan of a job. */
  plan?(random: Random, job: number): Partial<JobPlan>;
  /**
   * Starts no processes and does not drain. `inject` pushes, reserves and settles through `run.target.open()`, and
   * records what it does with `run.writer`.
   */
  readonly inProcess?: boolean;
  inject(run: FaultRun): Promise<void>;
}

/** The `reason` of a scenario that applies to every backend. */
export const everywhere = (): null => null;

/** The `reason` of a scenario that needs leases. */
export function needsLeases({ rules }: TargetKind): string | null {
  return rules.leases ? null : 'it has no leases';
}
