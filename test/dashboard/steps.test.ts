import { expect, test } from 'vitest';
import { Site } from '../features/steps/support.js';
import { memoryServers } from '../support/feature-fixture.js';
import { MARKUP, startDashboard } from './support.js';

test('an operator sees a waiting job with its steps, and sends it a signal', async () => {
  const site = new Site(await memoryServers());
  site.code = async (steps) => {
    await steps.run(MARKUP, () => `reserved s3cret ${MARKUP}`);
    return (await steps.waitFor('approval')).data;
  };
  const job = await site.push();
  await site.drain();
  let maySignal = false;
  const { get, post, logged } = await startDashboard(
    { allowAnonymous: true, authorize: (_, action) => action !== 'signal' || maySignal },
    { connections: { default: () => site.main.backend } },
  );
  const form = { do: 'signal-job', id: job.id, signal: 'approval', data: '{"by":"Ada"}' };
  expect((await post(form)).status).toBe(403);
  maySignal = true;
  expect((await get({})).text).toContain(site.name);
  expect((await get({ page: 'queue', queue: site.name })).text).toContain(job.id);
  expect((await get({ page: 'confirm', do: 'clear', queue: site.name })).text).toContain('1 job');
  const { text } = await get({ page: 'job', id: job.id });
  expect(text).toMatch(/reserved \[redacted\].*name="signal" value="approval"/s);
  expect(text).not.toMatch(/s3cret|<x-injected|reschedule-job/);
  expect([(await post({ ...form, data: '{' })).status, (await post(form)).status]).toEqual([400, 303]);
  await site.drain();
  expect(await job.result()).toEqual({ by: 'Ada' });
  expect(logged.join()).not.toContain('Ada');
});

test('the overview and the queue page count parked jobs', async () => {
  const site = new Site(await memoryServers());
  site.code = (steps) => steps.waitFor('approval');
  await Promise.all([site.push(), site.push()]);
  await site.drain();
  const { get } = await startDashboard(
    { allowAnonymous: true },
    { connections: { default: () => site.main.backend } },
  );
  expect((await get({})).text).toMatch(/"Parked"><a [^>]+>2</);
  expect((await get({ page: 'queue', queue: site.name })).text).toContain('Parked</dt><dd>2<');
  expect((await get({ page: 'queue', queue: 'other' })).text).not.toContain('Parked');
});
