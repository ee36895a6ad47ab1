// @module-tag no-server
import { expect, it } from 'vitest';
import type { StateWrite } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { waitFor } from '../../support/eventually.js';
import { job, jobs, never, openSite } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';

useVirtualTime();

it('counts the members of twenty workers with few writes, and without waiting for a repair', async () => {
  const site = await openSite();
  const batch = await site.queue.batch(jobs(200));
  site.handler = () => sleep(site.runs.length <= 20 ? 2 * site.runs.length : 40);
  let writes = 0;
  for (let workers = 0; workers < 20; workers += 1) {
    const fixture = site.process((name, call) => {
      if (name === 'state.write') writes += 1;
      return sleep(1).then(call);
    });
    fixture.start({ concurrency: 1 });
  }
  expect(await batch.wait({ timeoutSeconds: 2 })).toMatchObject({ succeeded: 200 });
  expect(writes / 200).toBeLessThan(1.8);
});

it('finishes a batch whose collector crashes while others rely on it', async () => {
  const site = await openSite();
  const batch = await site.queue.batch(jobs(30), { onSuccess: job('done') });
  let hasCrashed = false;
  const doomed = site.process((name, call, [writes]) => {
    hasCrashed ||= name === 'state.write' && (writes as StateWrite[]).some(({ put }) => put === null);
    return hasCrashed ? never : call();
  });
  doomed.handler = () => (site.runs.push('doomed') > 1 ? never : undefined);
  doomed.start({ concurrency: 1 });
  await waitFor('the crash', () => hasCrashed);
  site.main.start();
  await waitFor('the other members', () => site.runs.length === 30);
  await sleep(50);
  expect(await batch.status()).toMatchObject({ succeeded: 0 });

  await site.skip(11);
  await site.runAll();
  expect(await batch.wait()).toMatchObject({ succeeded: 30 });
  await waitFor('the callback', () => site.runs.includes('done'));
});

it('counts every success before the workers of a busy batch have stopped', async () => {
  const site = await openSite();
  const batch = await site.queue.batch(jobs(200));
  site.handler = () => sleep(5);
  const fixtures = [1, 2, 3].map((ms) => site.process((_, call) => sleep(ms).then(call)));
  for (const fixture of fixtures) fixture.start({ concurrency: 1 });
  await waitFor('some members', () => site.runs.length >= 10);
  await Promise.all(fixtures.map((fixture) => fixture.stop()));
  expect(await batch.status()).toMatchObject({ state: 'running', succeeded: site.runs.length });
});
