// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { type BackendFactory, ConnectionFailed, memory } from '../../lib/index.js';
import { failJob } from '../cli/support/fail-job.js';
import { newJob } from '../support/backends/jobs.js';
import { deferred, waitFor } from '../support/eventually.js';
import { type Interceptor, wrap } from '../support/feature-fixture.js';
import { Pay, startDashboard } from './support.js';

async function start(intercept: Interceptor = (_, call) => call(), timeoutMs = 5_000) {
  const backend: BackendFactory = async (context) => wrap(await memory()(context), {}, intercept);
  const app = await startDashboard(
    { allowAnonymous: true, timeoutMs },
    { connections: { default: backend } },
  );
  const fail = async (queue: string, count: number) => {
    for (let n = 0; n < count; n += 1) await failJob(app.queue.connection.backend, newJob({ queue }));
  };
  /** Opens a question, and returns its form. */
  const ask = async (params: Record<string, string>) => {
    const { text } = await app.get({ page: 'confirm', ...params });
    return Object.fromEntries(new URLSearchParams(/action="(.*?)"/.exec(text)![1]!.replaceAll('&#38;', '&')));
  };
  return { ...app, fail, ask };
}

function ageTheCache() {
  const now = performance.now.bind(performance);
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + 20_000);
  onTestFinished(() => spy.mockRestore());
}

const textOf = ({ text }: { text: string }) => text.replaceAll(/<[^>]*>/g, ' ');

test('a bulk deletion spares the jobs that failed after its question', async () => {
  const { fail, ask, post, admin } = await start();
  await fail('a', 2);
  const form = await ask({ do: 'delete-failures', queue: 'a,b' });
  const askedAt = Date.now();
  await waitFor('a later time', () => Date.now() > askedAt + 1);
  await fail('a', 3);
  await fail('b', 1);
  expect((await post(form)).status).toBe(303);
  expect((await admin.failed.summary({})).groups.map(({ count }) => count)).toEqual([3, 1]);
});

test('a range of time stays in the form, the pages and a bulk change, and a bad one changes nothing', async () => {
  const { fail, ask, get, post, admin } = await start();
  await fail('a', 30);
  const rowsOf = async (params: Record<string, string>) => {
    const { text } = await get({ page: 'search', ...params });
    for (const [name, value] of Object.entries(params))
      expect(text).toContain(`name="${name}" value="${value}"`);
    return { text, count: text.match(/name="job:/g)?.length ?? 0 };
  };
  const first = await rowsOf({ since: '1h' });
  expect([first.count, first.text]).toEqual([25, expect.stringMatching(/href="[^"]*since=1h[^"]*cursor=/)]);
  expect((await rowsOf({ until: '1h' })).count).toBe(0);
  expect(await rowsOf({ since: '1/2/30' })).toEqual({ count: 0, text: expect.stringContaining('7d') });
  expect((await get({ page: 'failures', since: '1h' })).text).toContain(
    'type="hidden" name="since" value="1h"',
  );

  const deletion = { do: 'delete-failures', queue: 'a' };
  expect((await post({ ...deletion, since: 'today' })).status).toBe(400);
  await post(await ask({ ...deletion, until: '1h' }));
  expect((await admin.failed.list()).jobs).toHaveLength(30);
  const form = await ask({ ...deletion, since: '1h' });
  expect(Date.parse(form['since']!)).toBeLessThan(Date.now());
  await post(form);
  expect((await admin.failed.list()).jobs).toEqual([]);
});

test('a queue that has grown far beyond the question is not cleared', async () => {
  const { ask, post, queue } = await start();
  await queue.push(new Pay('a'));
  const form = await ask({ do: 'clear', queue: 'pay' });
  for (let n = 0; n < 30; n += 1) await queue.push(new Pay('a'));
  expect([(await post(form)).status, await queue.size('pay')]).toEqual([409, 31]);
  await post(await ask({ do: 'clear', queue: 'pay' }));
  expect(await queue.size('pay')).toBe(0);
});

test('progress covers all queues, and a change that breaks off says how far it got', async () => {
  const gate = deferred();
  let retries = 0;
  const { fail, ask, get, post, logged } = await start(async (name, call) => {
    if (name !== 'retryFailed' || (retries += 1) <= 13) return call();
    await gate.promise;
    throw new ConnectionFailed('down');
  });
  await fail('a', 3);
  await fail('b', 14);
  const { location } = await post(await ask({ do: 'retry-failures', queue: 'a,b' }));
  const { text } = await get(location!);
  gate.resolve();
  expect(text).toContain('value="13" max="17"');
  await waitFor('the error', async () => (await get(location!)).status === 503);
  for (const report of [textOf(await get(location!)), logged.at(-1)]) expect(report).toContain(' 13 ');
});

test('a stalled server holds up neither a question nor a change, and is not asked again until it replies', async () => {
  const gate = deferred();
  let counts = 0;
  const { get, post } = await start((name, call) => {
    if (name === 'count') counts += 1;
    return ['count', 'findFailed'].includes(name) ? gate.promise.then(call) : call();
  }, 50);
  const page = { page: 'queue', queue: 'pay' };
  await get(page);
  ageTheCache();
  expect([(await get(page)).status, counts]).toEqual([503, 1]);
  expect((await get({ page: 'confirm', do: 'clear', queue: 'pay' })).status).toBe(503);
  for (const name of ['clear', 'retry-job'])
    expect((await post({ do: name, queue: 'pay', id: newJob().id })).status).toBe(503);
  gate.resolve();
  await waitFor('the recovery', async () => (await get(page)).status === 200);
});

test('a page that does not update itself waits for a new result', async () => {
  const { get, queue } = await start(async (name, call) => {
    if (name === 'listJobs') await new Promise((resolve) => setTimeout(resolve, 200));
    return call();
  });
  await get('page=search&text=order-7');
  const id = await queue.push(new Pay('order-7'));
  ageTheCache();
  expect((await get('page=search&text=order-7')).text).toContain(id);
});

test('the filter for one error is visible, and does not empty the other states', async () => {
  const { get } = await start();
  const { text } = await get('page=queue&queue=pay&state=failed&signature=abc');
  expect(text).toMatch(/href="[^"]*state=ready"/);
  expect(text).toContain('<input name="signature" value="abc"');
});

test('the question for a job of a flow mentions the flow', async () => {
  const { get, queue, admin } = await startDashboard();
  await queue.flow({ a: new Pay('a'), b: { job: new Pay('b'), after: ['a'] } });
  const { jobs } = await admin.search({ states: ['ready'] });
  expect(textOf(await get({ page: 'confirm', do: 'cancel-job', id: jobs[0]!.id }))).toContain('flow');
});
