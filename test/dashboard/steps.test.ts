// @module-tag no-server
import { expect, test } from 'vitest';
import { Site } from '../features/steps/support.js';
import { memoryServers } from '../support/feature-fixture.js';
import { failedFamily, owingJob, rejectWakeUp } from '../support/stuck-steps.js';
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
  expect((await get({ page: 'confirm', do: 'clear', queue: site.name })).text).toContain('1 parked');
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
  expect((await get({ page: 'queue', queue: site.name })).text).toMatch(/state=parked">2</);
  expect((await get({ page: 'queue', queue: 'other' })).text).not.toContain('Parked');
});

test.each([
  ['retry-undos', 'retry', ['charge', 'refund']],
  ['forget-steps', 'delete', ['charge']],
])('an operator sees an owed undo, and ends it with %s', async (action, permission, ran) => {
  const site = new Site(await memoryServers());
  const { id } = await owingJob(site, 'failed', `charge ${MARKUP}`);
  const allowed: string[] = [];
  const { get, open, post } = await startDashboard(
    { allowAnonymous: true, authorize: (_, asked) => allowed.includes(asked) },
    { connections: { default: () => site.main.backend } },
  );
  for (const page of ['overview', 'owing']) expect((await get({ page })).text).not.toContain('charge');
  allowed.push('view');
  expect((await post({ do: action, id })).status).toBe(403);
  allowed.push(permission);
  const questions = permission === 'delete' ? ['confirm&do=delete-job', 'confirm&do=forget-steps'] : [];
  for (const page of ['overview', 'owing', 'job', ...questions]) {
    const text = await open(`page=${page}&id=${id}`);
    expect(text).toMatch(/charge.*No refund/);
    expect(text).not.toMatch(/s3cret|<x-injected/);
  }
  expect((await get({ page: 'job', id })).text).toContain(action);
  await site.main.admin.failed.flush({ queue: site.name });
  expect((await post({ do: action, id })).status).toBe(303);
  await site.drain();
  expect(site.ran).toEqual(ran);
  expect((await get({ page: 'owing' })).text).not.toContain(id);
});

test('the overview and the queue page say why the backend rejects a parked job', async () => {
  const site = new Site(await memoryServers());
  site.code = (steps) => steps.waitFor('approval');
  const { id } = await site.push();
  await site.drain();
  await rejectWakeUp(site, id, 'Too large');
  const { open } = await startDashboard(undefined, { connections: { default: () => site.main.backend } });
  for (const page of ['overview', 'queue'])
    expect(await open({ page, queue: site.name })).toContain('Too large');
});

test.for([
  ['retry-job', true],
  ['retry-jobs', true],
  ['retry-failures', true],
  ['retry-job', false],
] as const)(
  '%s reports the parent of a child, and names it if its queue is visible: %s',
  async ([action, mayView]) => {
    const site = new Site(await memoryServers());
    const { parent, child } = await failedFamily(site);
    const { get, post } = await startDashboard(
      { allowAnonymous: true, authorize: (_, __, queue) => mayView || queue !== site.name },
      { connections: { default: () => site.main.backend } },
    );
    const { location } = await post({
      do: action,
      id: child,
      queue: 'children',
      [`job:${child}`]: 'children',
    });
    const { text } = await get(location!);
    expect([text.includes('parent job'), text.includes(parent)]).toEqual([true, mayView]);
  },
);
