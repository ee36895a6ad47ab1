// Not a default import, which is undefined when ts-jest compiles this file without esModuleInterop.
import * as timers from 'node:timers/promises';
import { LONGEST_TIMER_MS } from './deadline.js';

/** Waits for `ms`. Returns false as soon as the signal aborts, and never rejects. */
export function sleep(ms: number, signal?: AbortSignal): Promise<boolean> {
  return timers.setTimeout(ms, true, signal === undefined ? {} : { signal }).catch(() => false);
}

/** Settles as `work` does, or returns null as soon as the signal aborts. The work is not cancelled. */
export async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | null> {
  const done = new AbortController();
  try {
    // The timer keeps the process alive, which the work may not do.
    const aborted = sleep(LONGEST_TIMER_MS, AbortSignal.any([signal, done.signal]));
    return await Promise.race([work, aborted.then(() => null)]);
  } finally {
    done.abort();
  }
}

/** A wait that other code can end early. A call of `wake()` while nothing waits has no effect. */
export class Wakeup {
  #end: (() => void) | undefined;

  readonly wake = (): void => this.#end?.();

  /** With Infinity there is no timer, so the wait does not keep the process alive. */
  wait(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = ms === Infinity ? undefined : setTimeout(resolve, Math.min(ms, LONGEST_TIMER_MS));
      this.#end = () => {
        // Resolving a promise twice is slow in Node.
        this.#end = undefined;
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

/** Lets many callers act at the same moments, which are at least `intervalMs` apart. It has no timer while nothing waits. */
export class Ticker {
  #next: Promise<void> | undefined;
  #tickedAt = -Infinity;

  constructor(private readonly intervalMs: number) {}

  next(): Promise<void> {
    const waitMs = Math.max(this.#tickedAt + this.intervalMs - performance.now(), 0);
    return (this.#next ??= sleep(waitMs).then(() => {
      this.#next = undefined;
      this.#tickedAt = performance.now();
    }));
  }
}

export interface BackoffOptions {
  readonly firstMs: number;
  readonly longestMs: number;
  /** Shortens each delay by up to half, so that processes that failed together do not retry together. */
  readonly jitter?: boolean;
}

/** Returns the delay after the given number of failures in a row, from 1. Each failure doubles it. */
export function backoffMs(failures: number, { firstMs, longestMs, jitter = false }: BackoffOptions): number {
  const delayMs = Math.min(firstMs * 2 ** (failures - 1), longestMs);
  return jitter ? delayMs * (1 - Math.random() / 2) : delayMs;
}

/**
 * Runs a function after the pending promise callbacks and those that they queue, but before the next I/O event. Calls that
 * belong together have been made by then, so they can be batched without a timer.
 */
export function atEndOfTick(run: () => void): void {
  process.nextTick(() => queueMicrotask(() => process.nextTick(run)));
}

let parsed = { text: '', time: Number.NaN };

/** Like `Date.parse()`, which is slow. It remembers the last text, because neighbouring jobs often have the same time. */
export function parseTime(text: string): number {
  if (text !== parsed.text) parsed = { text, time: Date.parse(text) };
  return parsed.time;
}
