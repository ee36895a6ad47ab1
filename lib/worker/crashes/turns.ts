// When a job that is near its crash limit gets the process to itself. These rules do no I/O.

/** A process stops fetching for this long to let its jobs end. The time grows with the wait of the job that needs that. */
const DRAIN_MS = { least: 5_000, most: 30_000 };
/** A process that has survived this long is probably not in a run of bad jobs. */
const CALM_MS = 10_000;
/** A job stops waiting for an empty process after this long, because long jobs may never leave one empty. */
export const LONGEST_WAIT_MS = 300_000;
const DELAY_SECONDS = { least: 1, most: 15 };

/**
 * How many crashes put a job at risk. That covers its last two attempts, because a crash can also hit a job that a worker
 * merely holds. One crash is ordinary, so it counts only if the allowance leaves no choice.
 */
export function crashesUntilRisk(allowance: number): number {
  if (allowance === 0) return Infinity;
  return allowance <= 2 ? allowance : allowance - 1;
}

export interface Neighbour {
  readonly runningMs: number;
  readonly isSuspect: boolean;
}

export interface Situation {
  /** The other jobs that run in the process. */
  readonly neighbours: readonly Neighbour[];
  /** How long ago this process first met the job. */
  readonly waitedMs: number;
  readonly isLastAttempt: boolean;
}

/** With `drain`, the job waits in its slot for its neighbours to end. With `share`, it runs next to them. */
export function turnOf({ neighbours, waitedMs, isLastAttempt }: Situation): 'drain' | 'requeue' | 'share' {
  if (waitedMs >= LONGEST_WAIT_MS) return 'share';
  if (neighbours.length === 0) return 'drain';
  // If a neighbour crashes the process during the drain, the job that waits loses its attempt too.
  const isUnsafe = neighbours.some(({ isSuspect }) => isSuspect) || (isLastAttempt && waitedMs < CALM_MS);
  const isSlow = neighbours.some(({ runningMs }) => runningMs >= longestDrainMs(waitedMs));
  return isUnsafe || isSlow ? 'requeue' : 'drain';
}

export function longestDrainMs(waitedMs: number): number {
  return Math.min(Math.max(waitedMs, DRAIN_MS.least), DRAIN_MS.most);
}

/** How long a job that cannot have its turn stays in its queue. */
export function requeueDelaySeconds(waitedMs: number): number {
  return Math.min(Math.max(Math.round(waitedMs / 4_000), DELAY_SECONDS.least), DELAY_SECONDS.most);
}
