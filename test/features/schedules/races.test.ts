// @module-tag no-server
import { expect, it } from 'vitest';
import { QueueSchedules, ServerRefused } from '../../../lib/index.js';
import { firedBy } from '../../support/feature-fixture.js';
import { manualSite, Order } from '../steps/support.js';

const refusingStores = (name, call) =>
  name === 'store' ? Promise.reject(new ServerRefused('Busy.')) : call();

async function open(options = {}) {
  const site = await manualSite();
  const schedules = new QueueSchedules(site.main.queue);
  await schedules.upsert('s', {
    job: new Order('a'),
    everySeconds: 60,
    overlap: 'skip',
    queue: site.name,
    ...options,
  });
  site.code = (steps) => steps.waitFor('go');
  const fire = (process = {}) => ((site.clock.ms += 60_000), firedBy(site.process(process).connection));
  return { site, fire, lastId: async () => (await schedules.get('s')).lastJobId };
}

it('stores a job in the commit that moves its schedule on', async () => {
  const { site, fire, lastId } = await open();
  expect(await fire({ intercept: refusingStores, keepsStore: true })).toEqual([await lastId()]);
  expect(await site.main.queue.size(site.name)).toBe(1);
});

it('does not cancel a job that parks while the schedule looks for it', async () => {
  const { site, fire } = await open();
  const [id] = await fire();
  await fire({ intercept: (name, call) => (name === 'count' ? site.drain().then(call) : call()) });
  expect(await site.main.queue.job(id).status()).toMatchObject({ state: 'waiting' });
});

it('does not cancel a job that is still in the record of its key', async () => {
  const { site, fire, lastId } = await open({ uniqueKey: 'k' });
  await fire({ intercept: refusingStores });
  const id = await lastId();
  await fire({ intercept: refusingStores });
  expect(await site.main.queue.job(id).status()).toMatchObject({ state: 'waiting' });
});
