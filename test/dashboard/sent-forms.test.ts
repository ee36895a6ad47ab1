// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { memory, QueueAdmin, QueueSchedules } from '../../lib/index.js';
import { failJob } from '../cli/support/fail-job.js';
import { Site } from '../features/steps/support.js';
import { newJob } from '../support/backends/jobs.js';
import { memoryServers } from '../support/feature-fixture.js';
import { formIn, Pay, startDashboard } from './support.js';

async function withSchedule(...settings: Parameters<typeof startDashboard>) {
  const app = await startDashboard(...settings);
  await app.admin.schedules.upsert('nightly', { everySeconds: 86_400, job: new Pay('a'), overlap: 'allow' });
  return {
    ...app,
    runNow: async () => formIn(await app.get('page=schedules'), 'run-schedule'),
    pushed: async () => (await app.queue.counts('pay')).ready,
  };
}

function skip(ms: number) {
  const now = performance.now.bind(performance);
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + ms);
  onTestFinished(() => spy.mockRestore());
}

test('"Run now" pushes one job for a form, and for a second click that hits the next page', async () => {
  const { post, runNow, pushed, logged } = await withSchedule();
  const [form, next] = [await runNow(), await runNow()];
  const responses = await Promise.all([post(form), post(form), post(next)]);
  expect([new Set(responses.map(({ location }) => location)).size, logged.length]).toEqual([1, 1]);
  skip(5_000);
  await post(form);
  expect(await pushed()).toBe(1);
  await post(await runNow());
  expect(await pushed()).toBe(2);
});

test('a form that reaches two processes takes effect once', async () => {
  const { main } = new Site(await memoryServers());
  const connections = { default: () => main.backend };
  const [one, other] = [
    await withSchedule(undefined, { connections }),
    await withSchedule(undefined, { connections }),
  ];
  const form = await one.runNow();
  const responses = await Promise.all([one.post(form), other.post(form)]);
  expect([responses.map(({ status }) => status).sort(), await one.pushed()]).toEqual([[303, 409], 1]);
});

test('a signal is sent once for a form, and again with other data', async () => {
  const site = new Site(await memoryServers());
  site.code = (steps) => steps.waitFor('approval');
  const job = await site.push();
  await site.drain();
  const { get, post } = await startDashboard(undefined, {
    connections: { default: () => site.main.backend },
  });
  const form = { ...formIn(await get({ page: 'job', id: job.id }), 'signal-job'), signal: 'note' };
  for (const data of ['1', '1', '2']) await post({ ...form, data });
  expect((await job.steps()).signals).toHaveLength(2);
});

test('a repeated form gets the first answer, and spares what has happened since', async () => {
  const { get, post, queue } = await startDashboard(undefined, { connections: { default: memory() } });
  const job = newJob({ queue: 'pay' });
  await failJob(queue.connection.backend, job);
  const deletion = formIn(await get({ page: 'confirm', do: 'delete-job', id: job.id }), 'delete-job');
  expect([(await post(deletion)).status, (await post(deletion)).status]).toEqual([303, 303]);

  await queue.push(new Pay('before'));
  const clearing = formIn(await get({ page: 'confirm', do: 'clear', queue: 'pay' }), 'clear');
  await post(clearing);
  await queue.push(new Pay('after'));
  await post(clearing);
  expect(await queue.size('pay')).toBe(1);
});

test('a form that has failed in an outage works when it is sent again', async () => {
  const { get, post, queue } = await startDashboard();
  const form = formIn(await get('page=queue&queue=pay'), 'pause-queue');
  const spy = vi.spyOn(QueueAdmin.prototype, 'pause').mockRejectedValueOnce(new Error('The server is down.'));
  onTestFinished(() => spy.mockRestore());
  expect((await post(form)).status).toBeGreaterThanOrEqual(500);
  expect([(await post(form)).status, (await queue.counts('pay')).paused]).toEqual([303, true]);
});

test('a form that may have pushed a job before it failed does not push another', async () => {
  const { post, runNow, pushed, admin } = await withSchedule();
  const spy = vi.spyOn(QueueSchedules.prototype, 'runNow').mockImplementationOnce(async (name) => {
    await admin.schedules.runNow(name);
    throw new Error('The reply was lost.');
  });
  onTestFinished(() => spy.mockRestore());
  const form = await runNow();
  expect((await post(form)).status).toBeGreaterThanOrEqual(500);
  await post(form);
  expect(await pushed()).toBe(1);
});

test('a repeated form needs the permission too', async () => {
  let isAllowed = true;
  const { post, runNow } = await withSchedule({ allowAnonymous: true, authorize: () => isAllowed });
  const form = await runNow();
  await post(form);
  isAllowed = false;
  expect((await post(form)).status).toBe(403);
});

test('a confirmation shows once, and again for a repeated form', async () => {
  const { get, post } = await startDashboard();
  const form = formIn(await get('page=queue&queue=pay'), 'pause-queue');
  const isConfirmed = async (location) => (await get(location)).text.includes('role="status"');
  const { location } = await post(form);
  expect([await isConfirmed(location), await isConfirmed(location)]).toEqual([true, false]);
  expect(await isConfirmed((await post(form)).location)).toBe(true);
});
