// @module-tag no-server
import { setImmediate as nextIteration } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { FreezeWatch, responds } from '../../lib/internal/freeze.js';
import { deferred } from '../support/eventually.js';
import { jumpClock } from '../support/freeze.js';

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ['setInterval', 'clearInterval', 'setTimeout', 'clearTimeout', 'Date', 'performance'],
  });
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

function startedWatch(): FreezeWatch {
  const watch = new FreezeWatch();
  watch.count();
  return watch;
}

describe('a freeze', () => {
  it('is not found in a process that is only idle', () => {
    const watch = startedWatch();
    vi.advanceTimersByTime(60_000);
    expect(watch.count()).toBe(0);
  });

  describe.each(['wall', 'monotonic'] as const)('during which only the %s clock went on', (clock) => {
    it.each([0, 50, 60_000])('is found once, %i ms after the thaw', (laterMs) => {
      const watch = startedWatch();
      jumpClock(clock, 1_000);
      if (laterMs > 0) vi.advanceTimersByTime(laterMs);
      expect([watch.count(), watch.count()]).toEqual([1, 1]);
    });
  });

  it('starts one check, for which all callers wait', async () => {
    const watch = startedWatch();
    const checked = deferred();
    const check = vi.fn(() => checked.promise);
    expect(watch.afterFreeze(check)).toBeUndefined();
    jumpClock('wall', 1_000);
    const checking = watch.afterFreeze(check);
    expect(checking).toBeInstanceOf(Promise);
    expect(watch.afterFreeze(check)).toBe(checking);
    checked.resolve();
    await checking;
    expect(watch.afterFreeze(check)).toBeUndefined();
    expect(check).toHaveBeenCalledOnce();
  });
});

describe('the timer that looks for freezes', () => {
  it('ends with close(), and does not start again', () => {
    const watch = startedWatch();
    watch.close();
    watch.count();
    expect(vi.getTimerCount()).toBe(0);
  });

  it('does not keep the process alive', () => {
    vi.useRealTimers();
    const before = process.getActiveResourcesInfo();
    const watch = startedWatch();
    onTestFinished(() => watch.close());
    expect(process.getActiveResourcesInfo()).toEqual(before);
  });
});

describe('a ping after a freeze', () => {
  it('tells a connection that responds from one that fails', async () => {
    expect(await responds(Promise.resolve())).toBe(true);
    expect(await responds(Promise.reject(new Error('reset')))).toBe(false);
  });

  it.each([true, false])(
    'waits for as long as earlier requests do (it gets a response: %s)',
    async (isLive) => {
      const [ping, earlier] = [deferred(), deferred()];
      const result = responds(ping.promise, () => earlier.promise);
      await vi.advanceTimersByTimeAsync(60_000);
      await nextIteration();
      (isLive ? ping : earlier).resolve();
      expect(await result).toBe(isLive);
    },
  );
});
