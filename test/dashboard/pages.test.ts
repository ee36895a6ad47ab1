// @module-tag no-server
import { expect, test } from 'vitest';
import { failJob } from '../cli/support/fail-job.js';
import { Site, throwing } from '../features/steps/support.js';
import { newJob } from '../support/backends/jobs.js';
import { memoryServers } from '../support/feature-fixture.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { Pay, startDashboard } from './support.js';

const WITHOUT_PAYROLL = {
  allowAnonymous: true,
  authorize: (_request, _action, queue) => queue !== 'payroll',
};
const selecting = (...ids) => Object.fromEntries(ids.map((id) => [`job:${id}`, 'pay']));

test('a change affects only the selected jobs, and none if one is in a forbidden queue', async () => {
  const { get, post, queue, admin, logged } = await startDashboard(WITHOUT_PAYROLL);
  const [first, second, kept] = await queue.pushMany(['a', 'b', 'c'].map((note) => new Pay(note)));
  const forbidden = await queue.push(new Pay('d'), { queue: 'payroll' });
  expect((await get({ page: 'search' })).text).toContain(`name="job:${first}"`);
  expect((await post({ do: 'cancel-jobs' })).status).toBe(400);
  expect((await post({ do: 'cancel-jobs', ...selecting(kept, forbidden) })).status).toBe(403);
  await post({ do: 'delete-jobs', ...selecting(kept) });
  await post({ do: 'cancel-jobs', ...selecting(first, second, newJob().id) });
  expect((await admin.search({ states: ['ready'] })).jobs.map(({ id }) => id)).toEqual([kept, forbidden]);
  expect(logged.at(-1)).toContain(second);
  expect((await get({ page: 'search', text: kept.slice(-6) })).text).toContain(kept);
});

test('a sensitive group is hidden, and can still be paused and cleared', async () => {
  const { get, post, queue, admin, logged } = await startDashboard();
  for (const group of ['hunter2', 'acme']) await queue.push(new Pay('a'), { group });
  const { text } = await get({ page: 'queue', queue: 'pay' });
  expect(text).toContain('group=acme');
  const form = { queue: 'pay', group: /name="group" value="(\[.*?)"/.exec(text)[1] };
  await post({ do: 'pause-group', ...form });
  await admin.clearGroup('pay', 'acme');
  const findings = await admin.findings({ waitedSeconds: 0, observeSeconds: 0 });
  const question = await get({ page: 'confirm', do: 'clear', ...form });
  await post({ do: 'clear', ...form });
  expect(await admin.group('pay', 'hunter2')).toMatchObject({ heldBy: 'paused', waiting: 0 });
  const emptied = await get({ page: 'queue', queue: 'pay' });
  expect(JSON.stringify([text, findings, question, emptied, logged])).not.toContain('hunter2');
});

test.each([
  ['payroll', false],
  ['mail', true],
])("the error of a child in the queue %s is shown with its parent's: %s", async (queue, isShown) => {
  const site = new Site(await memoryServers());
  site.plain = throwing(new Error('The salary is wrong'));
  site.code = (steps) => steps.job('child', new LabelledJob('child'), { queue });
  const { id } = await site.push();
  await site.drain();
  await site.work(queue);
  await site.drain();
  const { get } = await startDashboard(WITHOUT_PAYROLL, {
    connections: { default: () => site.main.backend },
  });
  const [{ signature }] = (await site.main.admin.failed.summary({ queue: site.name })).groups;
  for (const page of ['job', 'queue', 'failures', `confirm&do=delete-failures&signature=${signature}`])
    expect((await get(`page=${page}&queue=${site.name}&id=${id}`)).text.includes('salary'), page).toBe(
      isShown,
    );
  expect((await get('page=search&error=salary')).text.includes(id)).toBe(isShown);
  expect((await get('page=failures&error=salary')).text.includes(signature)).toBe(isShown);
  expect((await get(`page=confirm&do=retry-failures&queue=${site.name}&error=other`)).status).toBe(
    isShown ? 200 : 403,
  );
});

test('a job does not name the node of a forbidden queue for which it waits', async () => {
  const { get, queue } = await startDashboard(WITHOUT_PAYROLL);
  const { ids } = await queue.flow({
    bonus: { job: new Pay('a'), queue: 'payroll' },
    last: { job: new Pay('b'), after: ['bonus'] },
  });
  const { text } = await get({ page: 'job', id: ids.last });
  expect([text.includes('blocked'), text.includes('bonus')]).toEqual([true, false]);
});

test('the overview adds up the visible queues, also one with only older failures, and lists those with a warning before the busy ones', async () => {
  const { get, open, queue } = await startDashboard(WITHOUT_PAYROLL);
  for (const name of ['archive', ...Array(101).fill('mail')])
    await failJob(queue.connection.backend, newJob({ queue: name }));
  for (const name of ['zip', 'zip', 'pay', 'payroll']) await queue.push(new Pay('a'), { queue: name });
  const text = await open({});
  expect([...text.matchAll(/<tr data-key="(\w+)"/g)].map(([, name]) => name)).toEqual([
    'mail',
    'zip',
    'pay',
    'archive',
  ]);
  expect(text).toMatch(/page=search&#38;state=ready">3<.*page=search&#38;state=failed">102</s);
  expect((await get({ page: 'queue', queue: 'pya' })).text).not.toContain('pause-queue');
});
