// @module-tag no-server
import { expect, it, vi } from 'vitest';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { countBytes } from '../../support/state-bytes.js';
import { shop } from './support.js';

// In real time, a poll or a slow claim could add a read.
useVirtualTime();

it('reads the state store at most 6 times for a parent and its child', async () => {
  const site = await shop();
  const code = (steps) => steps.job('child', new LabelledJob('child'), site.here);
  // The first job that parks also lists its queue.
  await site.begin(code);
  const { store } = site.main.connection.state('A test');
  const reads = vi.spyOn(store, 'lookUp');
  const job = await site.begin(code);
  expect(reads.mock.calls.length).toBeLessThanOrEqual(6);
  expect(await job.result()).toBe('child');
});

it.for([1, 3])(
  'reads no more for a late child than for an early one, with %i workers in turn',
  async (count) => {
    const site = await shop();
    const workers = Array.from({ length: count }, () => site.process());
    const counters = workers.map(({ connection }) => countBytes(connection));
    const totals: number[] = [];
    site.plain = (label) => (totals.push(counters.reduce((sum, { bytes }) => sum + bytes, 0)), label);
    site.code = async (steps) => {
      const labels = [];
      for (let n = 100; n < 150; n += 1)
        labels.push(await steps.job(`${n}`, new LabelledJob(`${n}`), site.here));
      return labels.join();
    };
    const job = await site.push();
    for (let turn = 0; (await site.stateOf(job)) !== 'succeeded'; turn += 1)
      await workers[turn % count].worker({ queues: [site.name] }).processNext(0.001);
    expect(totals[48] - totals[42]).toBeLessThan(1.1 * (totals[24] - totals[18]));
    expect(await job.result()).toBe(Array.from({ length: 50 }, (_, n) => 100 + n).join());
  },
);
