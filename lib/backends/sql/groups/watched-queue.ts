import type { Override, Refund } from '../../../contract/index.js';
import type { RoundResult } from './round.js';

/**
 * Each time that other workers were first, a worker's backoff grows by this factor, and by the time that it has wasted. It
 * grows slowly, because the others may soon be full.
 */
const BACKOFF = { factor: 1.25, shortestStepMs: 4 };

/** A worker without notifications must still notice an override or a free permit. */
const LONGEST_REST_MS = 1_000;

/**
 * What one connection knows about a queue that has limits or groups, and when its workers should fetch from it again
 * (ADR 0042). Times are on the clock of `performance.now()`.
 */
export class WatchedQueue {
  /** The override of the limits that the last round found. */
  override: Override | null = null;
  /** For the next round, by the stored name of the group. */
  refunds = new Map<string, Refund>();
  /** When a waiting worker must reserve again. */
  wakeAt = Infinity;
  /** True if the last reserve got all that it could take, and the limits of the whole queue allowed more. */
  hasSurplus = false;
  /** True if the last reserve lost the race for the lock. It is repeated after the backoff. */
  wasContended = false;
  #last: Promise<unknown> = Promise.resolve();
  #gotGroupedJobs = false;
  #isNotified = false;
  #beganAt = 0;
  #restsUntil = 0;
  #backoffMs = 0;
  /**
   * The least backoff after a lost race. It doubles with each of them, and any other reserve only halves it. If a win ended it, the
   * last winners would all keep racing.
   */
  #raceMs = 0;
  #lastTurn: number | undefined;

  /** True while a worker's fetch leaves the queue out. */
  get isResting(): boolean {
    return !this.#isNotified && performance.now() < this.#restsUntil;
  }

  /** True if the next reserve will probably need the lock, so that a check without it would be wasted. */
  get expectsGroupedJobs(): boolean {
    return this.#gotGroupedJobs && (this.hasSurplus || this.#isNotified);
  }

  /** Runs one reserve at a time. They would only wait for each other's lock, and use up the pool meanwhile. */
  inLine<T>(reserve: () => Promise<T>): Promise<T> {
    return (this.#last = this.#last.then(reserve, reserve));
  }

  /** The losers of a race keep their backoff, or each new job would start another race. */
  notified(): void {
    if (!this.wasContended) this.#isNotified = true;
  }

  beginReserve(): void {
    if (this.#isNotified) this.#backoffMs = 0;
    this.#isNotified = false;
    this.#beganAt = performance.now();
    this.#restsUntil = 0;
    this.wakeAt = Infinity;
  }

  /** `pollMs` is the interval of an idle worker's polls, or 0 if the caller must neither rest nor back off. */
  endReserve(result: RoundResult, pollMs: number): void {
    const { rows, end, wakeInMs } = result;
    const now = performance.now();
    const longestMs = Math.min(pollMs, LONGEST_REST_MS);
    this.hasSurplus = end === 'full';
    this.#gotGroupedJobs = rows.some((row) => Boolean(row['group_name']));

    const backoffMs = this.#backOff(result, now - this.#beganAt, longestMs);
    this.wakeAt = now + wakeInMs + backoffMs * (0.5 + Math.random() / 2);
    if (end === 'throttled' || end === 'contended') this.#restsUntil = Math.min(this.wakeAt, now + longestMs);
    // A poll during the rest leaves the queue out, and must not put off the next read by another interval.
    if (this.#restsUntil > now) this.wakeAt = this.#restsUntil;
  }

  /** Notes whether other workers were first, and returns the backoff. */
  #backOff(result: RoundResult, durationMs: number, longestMs: number): number {
    const { rows, end, hasCaughtUp, lastTurn = this.#lastTurn } = result;
    const stepMs = Math.max(durationMs, BACKOFF.shortestStepMs);
    const hasTurnChanged = lastTurn !== (this.#lastTurn ?? lastTurn);
    this.#lastTurn = lastTurn;
    if (rows.length > 0 || hasCaughtUp) this.#backoffMs = 0;
    else if (end === 'contended' || hasTurnChanged)
      this.#backoffMs = this.#backoffMs * BACKOFF.factor + stepMs;
    else this.#backoffMs /= BACKOFF.factor;
    this.#backoffMs = Math.min(this.#backoffMs, longestMs);

    // If no worker has started anything, a transaction may have locked the job, and a new one could start.
    this.wasContended = end === 'contended' && (result.lastTurn === undefined || hasTurnChanged);
    this.#raceMs = this.wasContended ? Math.min(2 * this.#raceMs + stepMs, longestMs) : this.#raceMs / 2;
    return this.wasContended ? Math.max(this.#raceMs, this.#backoffMs) : this.#backoffMs;
  }
}
