import { syncBuiltinESMExports } from 'node:module';
import timers, { setImmediate as nextIteration } from 'node:timers/promises';
import { beforeEach, onTestFinished, vi } from 'vitest';
import { fakePromiseTimer } from './promise-timer.js';

/**
 * Gives each test of the file a fake clock that advances by one millisecond per event loop iteration. Timeouts then fire
 * in the same order on any machine, and a wait of a second costs almost nothing. Do not use it in a test that waits for
 * I/O, because the clock runs ahead in the meantime.
 */
export function useVirtualTime(): void {
  beforeEach(() => {
    vi.useFakeTimers({
      toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'],
      shouldClearNativeTimers: true,
    });
    // Vitest does not fake the promise timers, which `sleep()` uses.
    const promiseTimer = vi.spyOn(timers, 'setTimeout').mockImplementation(fakePromiseTimer);
    syncBuiltinESMExports();
    const finished = new AbortController();
    const clock = runClock(finished.signal);
    return async () => {
      finished.abort();
      await clock;
      promiseTimer.mockRestore();
      vi.useRealTimers();
      syncBuiltinESMExports();
    };
  });
}

async function runClock(finished: AbortSignal): Promise<void> {
  while (!finished.aborted) {
    await nextIteration();
    await vi.advanceTimersByTimeAsync(1);
  }
}

/** Advances virtual time in steps. One jump gives work that takes many event loop iterations only one for each timer. */
export async function passInSteps(seconds: number, stepMs = 20): Promise<void> {
  for (const end = Date.now() + seconds * 1_000; Date.now() < end;) await vi.advanceTimersByTimeAsync(stepMs);
}

/** Returns the milliseconds until the promise resolves. Only virtual time makes an upper bound on them reliable. */
export async function msUntil(promise: Promise<unknown>): Promise<number> {
  const start = performance.now();
  await promise;
  return performance.now() - start;
}

/** Until the test ends, a `setTimeout()` fires only when the test advances the fake timers. */
export function stopTimers(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldClearNativeTimers: true });
  onTestFinished(() => void vi.useRealTimers());
}

/** Like `stopTimers()`, but only while `work` runs. */
export async function withTimersStopped(work: () => Promise<void>): Promise<void> {
  stopTimers();
  try {
    await work();
  } finally {
    vi.useRealTimers();
  }
}

/** Blocks this thread, as a handler that computes would, but without using a core. */
export function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
