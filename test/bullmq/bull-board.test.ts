import { once } from 'node:events';
import { createBullBoard } from '@bull-board/api';
import { BullMQAdapter } from '@bull-board/api/bullMQAdapter';
import { ExpressAdapter } from '@bull-board/express';
import { describe, expect, test } from 'vitest';
import { isTested } from '../support/servers.js';
import { HOUR, onBullMq, type Program, type Scenario, useSite } from './support/program.js';

/** Returns a function that sends a request such as `PUT ~/pause`, in which `~` stands for the path of the queue. */
async function openBoard(p: Program) {
  const serverAdapter = new ExpressAdapter();
  createBullBoard({ serverAdapter, queues: [new BullMQAdapter(p.queue)] });
  const server = serverAdapter.getRouter().listen(0, '127.0.0.1');
  p.closeLater({ close: async () => server.close().closeAllConnections() });
  await once(server, 'listening');
  return async (request: string, body?: object) => {
    const [method, path] = request.replace('~', `queues/${p.queue.name}`).split(' ');
    const response = await fetch(`http://127.0.0.1:${server.address().port}/api/${path}`, {
      method,
      ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
    });
    return { code: response.status, ...JSON.parse((await response.text()) || '{}') };
  };
}

const everyButton: Scenario = async (p) => {
  const send = await openBoard(p);
  const press = async (request: string, body?: object) => {
    const { code } = await send(request, body);
    const { queues } = await send(`GET queues?activeQueue=${p.queue.name}&status=latest`);
    const [{ jobs, counts, isPaused, globalConcurrency, jobSchedulerCount }] = queues;
    const shown = jobs.map(({ id, name, data }) => JSON.stringify([name, /\d/.test(id) || id, data])).sort();
    p.see(request, code, shown, counts, isPaused, globalConcurrency, jobSchedulerCount);
  };
  const add = (jobId: string, delay = 0) =>
    press('POST ~/add', { name: 'send', data: { to: jobId }, options: { jobId, delay } });

  for (const id of ['good', 'fine', 'bad', 'worse']) await add(id);
  await p.work(4, async (job) => {
    await job.log('a line');
    if (job.id === 'bad' || job.id === 'worse') throw new Error('no');
  });
  for (const id of ['soon', 'late', 'never']) await add(id, HOUR);
  p.see(await send('GET ~/good/logs'), await send('GET ~/metrics'), (await send('GET ~/bad')).status);
  for (const path of ['good/flow', 'default-job-options', 'job-data-schema']) await press(`GET ~/${path}`);
  await press('PATCH ~/bad/update-data', { jobData: { to: 'ann' } });
  await press('PATCH ~/late/delay', { runAt: Date.now() + 2 * HOUR });
  for (const path of [
    'good/retry',
    'bad/retry',
    'retry/failed',
    'retry/completed',
    'soon/promote',
    'never/clean',
    'promote',
    'clean/failed',
    'pause',
    'resume',
  ])
    await press(`PUT ~/${path}`);
  for (const path of ['queues/pause', 'queues/resume', '~/empty', '~/rate-limit/release'])
    await press(`PUT ${path}`);
  for (const concurrency of [2, 0]) await press('PUT ~/concurrency', { concurrency });
  for (const max of [5, null]) {
    await press('PUT ~/rate-limit', { max, duration: 1_000 });
    p.see(await send('GET ~/rate-limit'));
  }

  await p.queue.upsertJobScheduler('yearly', { pattern: '0 0 1 6 *' }, { data: { to: 'all' } });
  p.see(await send('PATCH ~/job-schedulers/yearly', { pattern: '0 0 1 7 *' }));
  p.see((await send('GET job-schedulers')).schedulers.map(({ id, pattern, next }) => [id, pattern, next]));
  p.see((await send('PUT ~/job-schedulers/yearly/run')).code);
  await press('PUT ~/job-schedulers/yearly/remove');
  await press('PUT ~/pause');
  await press('PUT ~/obliterate', {});

  await p.worker(async () => 1, { name: 'first' }).waitUntilReady();
  p.see((await send('GET ~/workers')).workers.flatMap(({ name }) => name ?? []));
};

let expected: Promise<unknown[]> | undefined;

for (const site of ['redis', 'postgres'] as const) {
  const tags = site === 'redis' ? [] : ['release'];
  describe.runIf(isTested('redis') && isTested(site))(`Bull Board's own adapter (${site})`, { tags }, () => {
    const { run } = useSite(site);

    test('its buttons do the same as on BullMQ', async () => {
      expect(await run(everyButton)).toEqual(await (expected ??= onBullMq(everyButton)));
    });

    test('it shows the details of Redis, and explains that a priority cannot change', () =>
      run(async (p) => {
        const send = await openBoard(p);
        await p.queue.add('send', {}, { jobId: 'one' });
        expect((await send('GET redis/stats')).code).toBe(site === 'redis' ? 200 : 404);
        expect((await send('PATCH ~/one/priority', { priority: 1 })).message).toContain('changePriority');
      }));
  });
}
