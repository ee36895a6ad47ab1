// @module-tag no-server
import { expect, it, vi } from 'vitest';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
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
