// A job that a worker puts back returns ahead of the jobs that the worker has not reached yet. If enough of them return, they take
// all of its time, and it never gets to the rest. So the time that they take delays the return of the next ones (ADR 0013).
// All times are `performance.now()` times.

/** A longer delivery met an outage or did real work, and says nothing about the next ones. */
const LONGEST_COST_MS = 250;
/** While a queue has a backlog, a delay may be this many times as long as that has lasted. */
const TIMES_BACKLOG_AGE = 3;
/** Afterwards such a delay shrinks by this share of the time that passes. If it ended at once, the jobs would return together. */
const SHRINKS_BY = 1 / 4;

/** Knows since when each queue has had more ready jobs than the workers of this process have asked for. */
export class Backlogs {
  readonly #since = new Map<string, number>();

  /** Call after a fetch. */
  note(queue: string, hasMore: boolean): void {
    if (!hasMore) this.#since.delete(queue);
    else if (!this.#since.has(queue)) this.#since.set(queue, performance.now());
  }

  ageMs(queue: string): number {
    const since = this.#since.get(queue);
    return since === undefined ? 0 : performance.now() - since;
  }
}

interface Rule {
  /** The share of a worker's time that the jobs may take. */
  readonly shareOfTime: number;
  /** The longest delay without a backlog. */
  readonly longestMs: number;
}

/** Spaces out one kind of job that is put back. */
export class Spacing {
  readonly #backlogs: Backlogs;
  readonly #rule: Rule;
  #lastAt = 0;
  #lastDelayMs = 0;
  #startedJobs = 0;
  /** The time in slots that no cost has covered yet. Jobs that end together add to it, and the first of the next ones pays. */
  #usedMs = 0;

  constructor(backlogs: Backlogs, rule: Rule) {
    this.#backlogs = backlogs;
    this.#rule = rule;
  }

  /** The shortest delay of a job that is put back now. */
  get delayMs(): number {
    return Math.max(0, this.#lastAt + this.#lastDelayMs - performance.now());
  }

  /** Call when a handler starts. The jobs that start between two calls of `add()` share that time. */
  countStart(): void {
    this.#startedJobs += 1;
  }

  /**
   * Call when the server has confirmed that a job is back. Deliveries that overlap count once. A job that has used one of several
   * `slots` has left the others to other jobs.
   */
  add(queue: string, fetchedAt: number, slots = 1): void {
    const now = performance.now();
    const sharedMs = (now - this.#lastAt) / Math.max(this.#startedJobs, 1);
    this.#usedMs = Math.min(this.#usedMs + (now - fetchedAt) / slots, LONGEST_COST_MS);
    const costMs = Math.min(now - fetchedAt, sharedMs, this.#usedMs);
    this.#usedMs -= costMs;
    const longestMs = Math.max(
      this.#rule.longestMs,
      this.#backlogs.ageMs(queue) * TIMES_BACKLOG_AGE,
      this.#lastDelayMs - (now - this.#lastAt) * SHRINKS_BY,
    );
    this.#lastDelayMs = Math.min(this.delayMs + costMs / this.#rule.shareOfTime, longestMs);
    this.#lastAt = now;
    this.#startedJobs = 0;
  }
}
