// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { FeatureFixture, memoryServers } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

useVirtualTime();

const jobs = (length: number) => Array.from({ length }, (_, n) => new LabelledJob(String(n)));

/** Starts a worker that is busy with job 50 and has prefetched whatever `push` adds behind it. */
async function prefetched<T>(push: (fixture: FeatureFixture) => Promise<T>) {
  const fixture = new FeatureFixture(await memoryServers());
  onTestFinished(() => fixture.stop());
  const gate = deferred();
  fixture.handler = (_, { label }) => (label === '50' ? gate.promise : sleep(1));
  await fixture.queue.pushMany(jobs(51));
  const pushed = await push(fixture);
  fixture.start({ prefetch: 20 });
  await eventually('job 50', () => fixture.begun.includes('50'));
  const counts = () => fixture.backend.count('default');
  expect((await counts()).ready).toBe(0);
  const drain = async (): Promise<string[]> => {
    gate.resolve();
    await sleep(2_000);
    await waitFor('an empty queue', async () => (await counts()).reserved === 0);
    return fixture.begun.slice(51);
  };
  return { fixture, pushed, drain };
}

test('a prefetched tracked job can be cancelled', async () => {
  const { fixture, pushed, drain } = await prefetched((each) => each.push('tracked', { track: true }));
  expect(await fixture.queue.job(pushed as string).status()).toMatchObject({ state: 'waiting' });
  await fixture.queue.job(pushed as string).cancel();
  expect(await drain()).toEqual([]);
});

test('a prefetched tracked job that was requeued runs as its first attempt', async () => {
  const { fixture, pushed, drain } = await prefetched((each) => each.push('tracked', { track: true }));
  await sleep(6_000);
  expect(await drain()).toEqual(['tracked']);
  const status = await fixture.queue.job(pushed as string).status();
  expect(status).toMatchObject({ state: 'succeeded', attempts: 1 });
});

test('the prefetched members of a cancelled batch do not run', async () => {
  const { pushed, drain } = await prefetched((each) => each.queue.batch(jobs(3)));
  await pushed.cancel();
  expect(await drain()).toEqual([]);
});

test('prefetched jobs keep the turns of their groups', async () => {
  const fixture = new FeatureFixture(await memoryServers());
  onTestFinished(() => fixture.stop());
  const fill = (group: string) =>
    fixture.queue.pushMany(
      jobs(50).map(() => new LabelledJob(group)),
      { group },
    );
  await fill('a');
  await fill('b');
  fixture.start({ prefetch: 20 });
  await eventually('all jobs', () => fixture.begun.length === 100);
  expect(fixture.begun.join('')).toBe('ab'.repeat(50));
});
