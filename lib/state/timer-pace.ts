import { backoffMs } from '../internal/time.js';
import type { TimerPoll } from './timers.js';

/** A pause delays a timer by this long at most. */
const LONGEST_PAUSE_MS = 500;
const MISS_BACKOFF = { firstMs: 50, longestMs: LONGEST_PAUSE_MS, jitter: true };
/** A worker spends about a tenth of its time on polls at most. They are slow while an old snapshot keeps dead rows. */
const PAUSE_PER_POLL_MS = 10;

/**
 * Keeps a worker from polling for each of many timers. All workers learn the next due time, but only one gets that timer.
 * The winner stays on time. The others pause for longer after each miss, until they get a timer themselves.
 */
export class TimerPace {
  #nextDueAt = Infinity;
  #misses = 0;

  /** Returns the least milliseconds from the start of this poll to the next one. */
  pauseAfter(poll: TimerPoll, durationMs: number): number {
    const wasDue = this.#nextDueAt <= poll.now;
    this.#nextDueAt = poll.nextDueAt;
    // A timer that was postponed or deleted looks like a miss too, so misses only count while timers are frequent.
    const isQuiet = poll.nextDueAt - poll.now > LONGEST_PAUSE_MS;
    if (poll.leased > 0 || isQuiet) this.#misses = 0;
    if (poll.isFull) return 0;
    const pauseMs = Math.min(durationMs * PAUSE_PER_POLL_MS, LONGEST_PAUSE_MS);
    if (poll.leased > 0) return pauseMs;
    if (!wasDue) return 0;
    if (isQuiet) return pauseMs;
    this.#misses += 1;
    return Math.max(pauseMs, backoffMs(this.#misses, MISS_BACKOFF));
  }
}
