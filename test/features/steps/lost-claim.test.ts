// @module-tag no-server
import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { deferred } from '../../support/eventually.js';
import { manualSite } from './support.js';

const STALL_SECONDS = 1_000;

describe('a handler that stalls until another worker has taken its job', () => {
  it('does not start its next step', async () => {
    const site = await manualSite();
    const [stalled, thawed] = [deferred(), deferred()];
    let calls = 0;
    site.code = async (steps) => {
      await steps.run('reserve', site.note('reserve'));
      if ((calls += 1) === 1) {
        stalled.resolve();
        await thawed.promise;
      }
      await steps.run('charge', site.note('charge'));
    };
    const job = await site.push();
    // A stalled process gets no reply, so its polls cannot tell it that it has lost the job.
    let isStalled = false;
    const intercept = (_, send) =>
      isStalled ? thawed.promise.then(() => setImmediate()).then(send) : send();
    const first = site.drain(site.process({ intercept }));
    await stalled.promise;
    isStalled = true;
    await site.pass(STALL_SECONDS);
    expect((await job.status())?.state).toBe('succeeded');

    const realNow = performance.now.bind(performance);
    const now = vi.spyOn(performance, 'now').mockImplementation(() => realNow() + STALL_SECONDS * 1_000);
    onTestFinished(() => now.mockRestore());
    thawed.resolve();
    await first;

    expect(site.ran).toEqual(['reserve', 'charge']);
  });
});
