import { parseArgument, rateMarginMs } from '../../contract/index.js';
import type { Limits } from '../../features/limits/index.js';
import { finite } from '../../internal/options.js';
import type { Records } from '../../state/index.js';

/** The workers of a queue together start at most `max` jobs in each window of `duration` milliseconds. */
export interface RateLimiterOptions {
  max: number;
  duration: number;
}

const BLOCKED = Number.MAX_SAFE_INTEGER;

/** Counts the starts of a queue's current window. The backend enforces a global rate, but does not know `rateLimit()`. */
export class RateWindow {
  /** The global rate when it was last read. */
  global: RateLimiterOptions | null = null;
  /** Resolves when the latest start under the global rate has been counted. */
  counting: Promise<unknown> | undefined;
  /** The earliest `performance.now()` time at which the window of the latest count may end. */
  #endsAt = 0;

  constructor(
    private readonly limits: Limits,
    private readonly queue: string,
    readonly records: Records<{ readonly starts: number; readonly until: number }>,
  ) {}

  async readGlobal(): Promise<RateLimiterOptions | null> {
    const rate = (await this.limits.status(this.queue, 0)).override?.rate;
    return (this.global = rate ? { max: rate.max, duration: Math.round(rate.perSeconds * 1_000) } : null);
  }

  /** Uses one start. Returns 0, or the milliseconds until there is one. */
  async takeStart(limiter: RateLimiterOptions | undefined): Promise<number> {
    const { global } = this;
    if (limiter || !global) return limiter ? this.#count(limiter) : 0;
    const waitMs = await this.leftMs(BLOCKED);
    // Only `getRateLimitTtl()` needs this count, so the job does not wait for it.
    if (waitMs === 0) this.counting = this.#count({ ...global, max: BLOCKED }).catch(() => undefined);
    return waitMs;
  }

  /** Returns how long the start that was just taken may be delayed. It must stay in the window that has counted it. */
  startMarginMs({ duration }: RateLimiterOptions): number {
    const leftMs = Math.max(this.#endsAt - performance.now(), 0);
    return Math.min(rateMarginMs(duration / 1_000), leftMs);
  }

  /** Returns how long the window lasts if it has `max` starts, as `getRateLimitTtl()` does. */
  async leftMs(max = 0): Promise<number> {
    const { value, now } = await this.records.read('');
    if (value === null) return max ? 0 : -2;
    return value.starts >= max ? Math.max(value.until - now, 0) : 0;
  }

  async block(ms: number): Promise<void> {
    parseArgument('rateLimit()', finite('a number of milliseconds', 0, 1e15), ms);
    await this.records.update('', (_, { now }) => ({ starts: BLOCKED, until: now + Math.ceil(ms) }));
  }

  async #count({ max, duration }: RateLimiterOptions): Promise<number> {
    const requestedAt = performance.now();
    const { facts } = await this.records.decide(
      '',
      ({ value: window, now }) => {
        const { starts, until } =
          window && window.until > now ? window : { starts: 0, until: now + Math.ceil(duration) };
        this.#endsAt = requestedAt + until - now;
        return { starts, until, waitMs: starts < max ? 0 : until - now };
      },
      ({ starts, until, waitMs }) => (waitMs > 0 ? undefined : { starts: starts + 1, until }),
    );
    return facts.waitMs;
  }
}
