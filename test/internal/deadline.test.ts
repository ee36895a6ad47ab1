// @module-tag no-server
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  DeadlineExceeded,
  endsWithin,
  setDeadline,
  setSocketDeadline,
  within,
} from '../../lib/internal/deadline.js';

let blockedMs = 0;

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'clearImmediate', 'Date'] });
  blockedMs = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => Date.now() + blockedMs);
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

describe('setDeadline', () => {
  it.each([7, 1_000, 5_005, 2 ** 33])('expires after %d ms and no sooner', (timeoutMs) => {
    const expired = vi.fn();
    setDeadline(timeoutMs, expired);
    vi.advanceTimersByTime(timeoutMs - 1);
    expect(expired).not.toHaveBeenCalled();
    vi.advanceTimersByTime(2);
    expect(expired).toHaveBeenCalledOnce();
  });

  it('leaves the server its time after the event loop was blocked', () => {
    const expired = vi.fn();
    setDeadline(1_000, expired);
    blockedMs += 60_000;
    vi.advanceTimersToNextTimer();
    vi.advanceTimersByTime(900);
    expect(expired).not.toHaveBeenCalled();
    vi.advanceTimersByTime(101);
    expect(expired).toHaveBeenCalledOnce();
  });

  it('expires in a process that is blocked again and again', () => {
    const expired = vi.fn();
    setDeadline(1_000, expired);
    for (let round = 0; round < 200; round += 1) {
      blockedMs += 5_000;
      vi.advanceTimersToNextTimer();
    }
    expect(expired).toHaveBeenCalledOnce();
  });

  it('can be cancelled by a reply that is read just after the time is up', () => {
    const expired = vi.fn();
    const cancel = setDeadline(1_000, expired);
    vi.advanceTimersByTime(999);
    vi.advanceTimersToNextTimer();
    cancel();
    vi.runAllTimers();
    expect(expired).not.toHaveBeenCalled();
  });
});

describe('setSocketDeadline', () => {
  it('does not count the time that only the fake timers have skipped', () => {
    const expired = vi.fn();
    const now = vi.spyOn(performance, 'now').mockReturnValue(Date.now());
    setSocketDeadline(1_000, expired);
    vi.advanceTimersByTime(5_000);
    expect(expired).not.toHaveBeenCalled();
    now.mockImplementation(() => Date.now() - 5_000);
    vi.advanceTimersByTime(1_200);
    expect(expired).toHaveBeenCalledOnce();
  });
});

describe('within', () => {
  it('passes on a result or an error, and leaves no timer', async () => {
    const error = new Error('failed');
    await expect(within(1_000, Promise.resolve(1))).resolves.toBe(1);
    await expect(within(1_000, Promise.reject(error))).rejects.toBe(error);
    await expect(endsWithin(1_000, Promise.reject(error))).resolves.toBe(true);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('rejects when the time is up, and hands over a value that arrives later', async () => {
    const late = vi.fn();
    const work = new Promise((resolve) => setTimeout(resolve, 2_000, 'connection'));
    const results = Promise.all([within(1_000, work, late).catch((error) => error), endsWithin(1_000, work)]);
    await vi.runAllTimersAsync();
    expect(await results).toEqual([expect.any(DeadlineExceeded), false]);
    expect(late).toHaveBeenCalledExactlyOnceWith('connection');
  });
});
