// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { never } from '../../support/site.js';
import { manualSite } from './support.js';

const EMPTY = { ready: 0, delayed: 0, reserved: 0, failed: 0, oldestReadySeconds: null, paused: false };

async function withParkedJobs() {
  const site = await manualSite();
  for (let job = 0; job < 2; job += 1) await site.begin((steps) => steps.sleep('trial', { seconds: 60 }));
  return site;
}

test('parked jobs are counted and their queue is listed, until they wake', async () => {
  const site = await withParkedJobs();
  const { queue } = site.process();
  const read = () => Promise.all([queue.counts(site.name), queue.size(site.name), queue.queues()]);
  expect(await read()).toStrictEqual([{ ...EMPTY, parked: 2 }, 0, [site.name]]);
  expect(await queue.counts('other')).toStrictEqual(EMPTY);
  await site.pass(60);
  expect(await read()).toStrictEqual([EMPTY, 0, []]);
});

test('a queue with parked jobs is listed once, in alphabetical order', async () => {
  const site = await withParkedJobs();
  for (const queue of ['z', site.name]) {
    await site.push({ queue });
    expect(await site.main.queue.queues()).toEqual([site.name, 'z']);
  }
});

test("an outage of the state store does not hide the backend's counts and queues", async () => {
  const site = await withParkedJobs();
  await site.push({ queue: 'other' });
  const { queue } = site.process({
    intercept: (name, call) =>
      name.startsWith('state.') ? Promise.reject(new ConnectionFailed('Down.')) : call(),
  });
  expect([await queue.counts(site.name), await queue.queues()]).toStrictEqual([EMPTY, ['other']]);
});

test('size() does not wait for the count of parked jobs', async () => {
  const site = await withParkedJobs();
  const { queue } = site.process({ intercept: (name, call) => (name.startsWith('state.') ? never : call()) });
  expect(await queue.size(site.name)).toBe(0);
});

test('counts() gives up on a state store that hangs', async () => {
  const site = await withParkedJobs();
  const { queue } = site.process({ intercept: (name, call) => (name.startsWith('state.') ? never : call()) });
  vi.useFakeTimers();
  onTestFinished(() => vi.useRealTimers());
  const counting = queue.counts(site.name);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(await Promise.race([counting, 'pending'])).toStrictEqual(EMPTY);
});

test('a job is counted while its wake-up cannot be pushed', async () => {
  const site = await manualSite();
  const job = await site.begin((steps) => steps.waitFor('go'));
  const down = [{ status: 'unknown', error: new ConnectionFailed('Down.') }];
  const { queue } = site.process({ intercept: async (name, call) => (name === 'store' ? down : call()) });
  await queue.job(job.id).signal('go');
  expect(await queue.counts(site.name)).toStrictEqual({ ...EMPTY, parked: 1 });
});
