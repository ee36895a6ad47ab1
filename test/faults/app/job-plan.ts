/**
 * What a job does, in addition to recording its history.
 * - `work`: runs for its duration.
 * - `slow-once`: its first attempt runs for its duration, later ones only for a short while.
 * - `throws-once`, `defers-once`: its first attempt throws, or defers.
 * - `throws`: every attempt throws.
 * - `dies-after-effect`: once, its process is killed between the effect and the ack.
 * - `exits`: its first four deliveries end the process, and more would be beyond its crash allowance.
 * - `blocks`: once, it blocks the event loop for longer than the lease.
 * - `hangs-once`: once, it blocks its child until that is killed.
 * - `child-loops`, `child-exits`, `child-segfaults`, `child-leaks`: every run does that in its child.
 * - `unknown-class`: no worker knows its class.
 */
export type JobKind =
  | 'work'
  | 'slow-once'
  | 'throws-once'
  | 'defers-once'
  | 'throws'
  | 'dies-after-effect'
  | 'exits'
  | 'blocks'
  | 'hangs-once'
  | 'child-loops'
  | 'child-exits'
  | 'child-segfaults'
  | 'child-leaks'
  | 'unknown-class';

/** One attempt and the default crash allowance. */
export const EXITS = 4;

/** One job, generated from the seed. */
export interface JobPlan {
  readonly job: number;
  readonly kind: JobKind;
  readonly durationMs: number;
  readonly payloadBytes: number;
  /** Defaults to the queue of the job's class. */
  readonly queue?: string;
  /** Defaults to 5. */
  readonly maxAttempts?: number;
  readonly isIsolated?: boolean;
}

/** The file in the run's folder that holds the plans of all jobs. */
export const PLAN_FILE = 'plan.json';

/** The pusher's instructions. */
export interface PushPlan {
  readonly jobs: readonly JobPlan[];
  /** The number of concurrent pushes. */
  readonly lanes: number;
  /** Longest pause of a lane between two pushes. */
  readonly pauseMs: number;
  /** How many faults are aimed at pushes. */
  readonly pushFaults: number;
}

const KEPT_FOR_A_FAULT = 25;

/**
 * How many jobs may be pushed after that many faults have started. All pushes take only half a second, so a delayed
 * fault would miss them unless some were held back.
 */
export function pushesAllowed({ jobs, pushFaults }: PushPlan, faults: number): number {
  return jobs.length - KEPT_FOR_A_FAULT * Math.max(0, pushFaults - faults);
}

/** A deterministic payload, so that the handler can detect corruption. */
export function payloadOf(job: number, bytes: number): string {
  return `${job} `.repeat(Math.ceil(bytes / (String(job).length + 1))).slice(0, bytes);
}
