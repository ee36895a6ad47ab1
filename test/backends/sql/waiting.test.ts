// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { migrated, newJob } from '../../support/sql/files.js';
import { stopTimers } from '../../support/time.js';

const never = new AbortController().signal;

/** Resolves with true when the wait ended because of `event`, false when it had ended before. */
async function endedBy(waiting: Promise<unknown>, event: () => Promise<unknown> | void): Promise<boolean> {
  let ended = false;
  const watched = waiting.then(() => (ended = true));
  await new Promise((resolve) => setImmediate(resolve));
  const before = ended;
  await event();
  await watched;
  return !before;
}

describe('waiting for work on the sql backend', () => {
  it.each(['store', 'release', 'resume', 'abort', 'close'] as const)('ends with a %s', async (event) => {
    const { backend } = await migrated();
    await backend.store([newJob()]);
    const [item] = await backend.reserve(['mail'], 1);
    const abort = new AbortController();
    // Only the event can end the wait.
    stopTimers();
    const waiting = backend.waitForWork(['mail'], { timeoutMs: 60_000, limit: 1, signal: abort.signal });
    const ended = await endedBy(waiting, async () => {
      if (event === 'store') await backend.store([newJob()]);
      if (event === 'resume') await backend.resumeQueue('mail');
      if (event === 'abort') abort.abort();
      if (event === 'close') await backend.close();
      if (event === 'release') {
        await backend.settle([
          { operation: 'release', receipt: item?.receipt, changes: {}, delaySeconds: 0 },
        ]);
      }
    });
    expect(ended).toBe(true);
  });

  it('leaves no timer behind', async () => {
    const { backend } = await migrated();
    stopTimers();
    const waiting = backend.waitForWork(['mail'], { timeoutMs: 60_000, limit: 1, signal: never });
    expect(vi.getTimerCount()).toBeGreaterThan(0);
    await backend.close();
    await waiting;
    expect(vi.getTimerCount()).toBe(0);
  });

  it('ends with its time', async () => {
    const { backend } = await migrated();
    stopTimers();
    const waiting = backend.waitForWork(['mail'], { timeoutMs: 5, limit: 1, signal: never });
    await vi.advanceTimersByTimeAsync(5);
    expect(await waiting).toEqual([]);
  });

  it('ends early just after a job, but not on a queue that had none', async () => {
    const { backend } = await migrated();
    await backend.store([newJob()]);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    await backend.reserve(['mail'], 1);
    const ended: string[] = [];
    const wait = (queue: string) =>
      backend
        .waitForWork([queue], { timeoutMs: 60_000, limit: 1, signal: never })
        .then(() => ended.push(queue));
    void Promise.all([wait('mail'), wait('reports')]);
    await vi.advanceTimersByTimeAsync(200);
    expect(ended).toEqual(['mail']);
    void wait('mail');
    await vi.advanceTimersByTimeAsync(700);
    expect(ended).toEqual(['mail']);
  });

  it('does not begin if a job was stored after the poll began', async () => {
    const { backend } = await migrated();
    const sweep = backend.reserve(['mail'], 1);
    const stored = backend.store([newJob()]);
    await Promise.all([sweep, stored]);
    let ended = false;
    const waiting = backend.waitForWork(['mail'], { timeoutMs: 60_000, limit: 1, signal: never });
    void waiting.then(() => (ended = true));
    await new Promise((resolve) => setImmediate(resolve));
    expect(ended).toBe(true);
  });

  it('does not begin after an abort', async () => {
    const { backend } = await migrated();
    const signal = AbortSignal.abort();
    stopTimers();
    expect(await backend.waitForWork(['mail'], { timeoutMs: 60_000, limit: 1, signal })).toEqual([]);
  });
});
