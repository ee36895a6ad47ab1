// @module-tag no-server
import { expect, it, vi } from 'vitest';
import { DeferJobException } from '../../../lib/contract/index.js';
import { Steps } from '../../../lib/features/steps/index.js';
import type { JobSteps } from '../../../lib/jobs/index.js';
import { countBytes } from '../../support/state-bytes.js';
import { useVirtualTime } from '../../support/time.js';
import { shop, type Site } from './support.js';

// In real time, a slow claim would make a worker read the whole journal.
useVirtualTime();

/** Makes a journal long enough to be cached. Returns the first step's value. */
async function manySteps(steps: JobSteps, value = 'first', options = {}): Promise<string> {
  const first = await steps.run('first', () => value, options);
  for (let n = 0; n < 10; n += 1) await steps.run(`step-${n}`, () => n);
  return first;
}

async function replaceInFirstPage(site: Site, id: string, text: string, replacement: string): Promise<void> {
  const store = site.servers.state.stateStore();
  const [{ name, version, value }] = (await store.read('steps-page', [`${id}:0`])).records;
  const put = { version, value: value.replaceAll(text, replacement) };
  await store.write([{ kind: 'steps-page', name, ifVersion: version, put }]);
}

it('replays the stored steps if they differ from those that the worker has left, as after a failover', async () => {
  const site = await shop();
  const job = await site.begin(async (steps) => {
    const first = await manySteps(steps, 'lost');
    await steps.waitFor('one');
    await steps.waitFor('two');
    return first;
  });
  await replaceInFirstPage(site, job.id, 'lost', 'kept');
  await job.signal('one').then(() => site.drain(site.process()));
  await job.signal('two').then(() => site.drain());
  expect(await job.result()).toBe('kept');
});

it('hides a value that another worker has marked as sensitive in a delivery that did not park', async () => {
  const site = await shop();
  const job = await site.begin((steps) => manySteps(steps, 'api-token').then(() => steps.waitFor('go')));
  const firstCode = site.code;
  const other = site.process();
  site.code = async (steps) => {
    await manySteps(steps, 'api-token', { sensitive: true });
    throw new DeferJobException(1);
  };
  await job.signal('go').then(() => site.drain(other));
  site.code = firstCode;
  await site.pass(2);
  expect(await site.stateOf(job)).toBe('succeeded');
  expect(JSON.stringify(await job.steps())).not.toContain('api-token');
});

it('keeps the journals of the jobs that parked last, within its limit', { tags: ['release'] }, async () => {
  const site = await shop();
  const large = 'x'.repeat(200_000);
  const code = async (steps: JobSteps) => {
    for (let n = 0; n < 35; n += 1) await steps.run(`step-${n}`, () => large);
    await steps.waitFor('go');
  };
  const jobs = [];
  for (let n = 0; n < 5; n += 1) jobs.push(await site.begin(code));
  const counter = countBytes(site.main.connection);
  await jobs[4].signal('go').then(() => site.drain());
  expect(counter.bytes).toBeLessThan(large.length);
  await jobs[0].signal('go').then(() => site.drain());
  expect(counter.bytes).toBeGreaterThan(35 * large.length);
});

it('hides a value whose step was marked as sensitive, if the handler reaches it while the job parks', async () => {
  const site = await shop();
  const job = await site.begin((steps) => manySteps(steps, 'api-token').then(() => steps.waitFor('go')));
  const parking = Promise.withResolvers<void>();
  const { tracker } = site.main.connection.feature(Steps);
  site.code = (steps) =>
    Promise.all([
      parking.promise.then(() => manySteps(steps, 'api-token', { sensitive: true })),
      steps.waitFor('go').then(() => steps.waitFor('end')),
    ]);
  const update = tracker.records.update.bind(tracker.records);
  vi.spyOn(tracker.records, 'update').mockImplementation(async (...args) => {
    const view = await update(...args);
    if (view.value?.state === 'waiting') parking.resolve();
    return view;
  });
  await job.signal('go').then(() => site.drain());
  expect(JSON.stringify(await job.steps())).not.toContain('api-token');
});
