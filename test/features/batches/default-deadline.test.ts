// @module-tag no-server
import { expect, it, onTestFinished, vi } from 'vitest';
import { job, jobs, openSite } from '../../support/site.js';

const DAY = 86_400;
const CALLBACKS = { onSuccess: job('onSuccess'), onFailure: job('onFailure') };

it.each(['batch', 'flow'])('lets a %s take months', async (kind) => {
  const site = await openSite();
  const late = { job: job('late'), delaySeconds: 300 * DAY };
  const { id } = await (kind === 'batch'
    ? site.queue.batch([job('early'), late], CALLBACKS)
    : site.queue.flow({ early: job('early'), late }, CALLBACKS));
  await site.runAll();
  await site.skip(299 * DAY);
  expect(await site.queue.batch(id).status()).toMatchObject({ state: 'running', pending: 1 });
  await site.skip(2 * DAY);
  await site.runAll();
  await site.queue.batch(id).wait();
  expect(await site.runAll()).toEqual(['early', 'late', 'onSuccess']);
});

it('counts members that wait in a backlog for months', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([job('plain'), { job: job('tracked'), track: true }], CALLBACKS);
  await site.skip(200 * DAY);
  await site.runAll();
  expect(await batch.wait()).toMatchObject({ state: 'succeeded', succeeded: 2 });
  expect(await site.runAll()).toEqual(['plain', 'tracked', 'onSuccess']);
});

it('fails a batch whose members have not ended after a year', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([{ job: job(), queue: 'backlog' }], CALLBACKS);
  await site.skip(366 * DAY);
  expect(await batch.status()).toMatchObject({ state: 'failed', reason: 'deadline' });
  expect(await site.runAll()).toEqual(['onFailure']);
});

it('fails a batch that is still open after a day, and deletes it 30 days later', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([{ job: job(), queue: 'backlog' }], { ...CALLBACKS, open: true });
  await site.skip(DAY + 1);
  expect(await batch.status()).toMatchObject({ state: 'failed', reason: 'never-sealed' });
  expect(await site.runAll()).toEqual(['onFailure']);
  await site.skip(29 * DAY);
  expect(await batch.status()).not.toBeNull();
  await site.skip(2 * DAY);
  expect(await batch.status()).toBeNull();
});

it.each([
  [{}, 'running'],
  [{ deadlineSeconds: 2 * DAY }, 'failed'],
])('with the options %j, a batch that was sealed in time is %s after a week', async (options, state) => {
  const site = await openSite();
  const batch = await site.queue.batch([{ job: job(), queue: 'backlog' }], { ...options, open: true });
  await site.skip(DAY / 2);
  await batch.seal();
  await site.skip(7 * DAY);
  expect(await batch.status()).toMatchObject({ state });
});

it.each(['failed', 'cancelled'])('keeps a %s batch for 30 days after its end', async (state) => {
  const site = await openSite();
  site.handler = () => Promise.reject(new Error('Down.'));
  const batch = await site.queue.batch(jobs(1));
  await site.skip(100 * DAY);
  if (state === 'cancelled') await batch.cancel();
  await site.runAll();
  expect(await batch.wait()).toMatchObject({ state });
  await site.skip(29 * DAY);
  expect(await batch.status()).toMatchObject({ state });
  await site.skip(2 * DAY);
  expect(await batch.status()).toBeNull();
});

it('reports a batch that has made no progress for a day', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const site = await openSite();
  const isStalledAfter = async (hours: number) => {
    vi.setSystemTime(Date.now() + hours * 3_600_000);
    return (await site.admin.findings({ observeSeconds: 0 })).some(({ cause }) => cause === 'batch-stalled');
  };
  const batch = await site.queue.batch([job(), { job: job(), delaySeconds: 9 * DAY }]);
  expect(await isStalledAfter(20)).toBe(false);
  await site.runAll();
  await vi.waitFor(async () => expect(await batch.status()).toMatchObject({ succeeded: 1 }));
  expect(await isStalledAfter(20)).toBe(false);
  expect(await isStalledAfter(5)).toBe(true);
});
