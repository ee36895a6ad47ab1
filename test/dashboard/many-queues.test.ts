// @module-tag no-server
import { expect, test } from 'vitest';
import { failJob } from '../cli/support/fail-job.js';
import { newJob } from '../support/backends/jobs.js';
import { range } from '../support/worker/client.js';
import { formIn, linkIn, Pay, startDashboard } from './support.js';

const queuesIn = ({ text }) => [...text.matchAll(/<tr data-key="(tenant-[\w-]+)"/g)].map(([, name]) => name);

async function withQueues(names: string[], options?: Parameters<typeof startDashboard>[0]) {
  const app = await startDashboard(options);
  await app.queue.pushMany(names.map((queue) => ({ job: new Pay('a'), queue })));
  return app;
}

test('the queues that need attention come first, and pages and a search reach the others', async () => {
  const names = range(60).map((n) => `tenant-${100 + n}`);
  const { get, queue, admin } = await withQueues([...names, 'tenant-hidden'], {
    allowAnonymous: true,
    authorize: (_, __, name) => name !== 'tenant-hidden',
  });
  await queue.push(new Pay('a'), { queue: 'tenant-130' });
  await admin.pause('tenant-159');
  await failJob(queue.connection.backend, newJob({ queue: 'tenant-zero' }));
  const first = await get({});
  expect(queuesIn(first).slice(0, 2)).toEqual(['tenant-159', 'tenant-130']);
  const second = await get(linkIn(first, 'page=queues'));
  const third = await get(linkIn(second, 'part=3'));
  expect([first, second, third].flatMap(queuesIn).sort()).toEqual([...names, 'tenant-zero']);
  expect(queuesIn(await get('page=queues&part=99'))).toEqual(queuesIn(third));
  expect(queuesIn(await get('page=queues&name=T-14 '))).toEqual(names.slice(40, 50));
  expect(queuesIn(await get('page=queues&name=hidden'))).toEqual([]);
});

test(
  'every page stays small with 1,000 queues that all need attention',
  { tags: ['release'], timeout: 300_000 },
  async () => {
    const names = range(1_000).map((n) => `tenant-${n}-`.padEnd(80, 'x'));
    const { get, open, post, queue, admin, workers } = await withQueues(names);
    for (const name of names) {
      await failJob(queue.connection.backend, newJob({ queue: name }));
      await queue.push(new Pay('a'), { queue: name, delaySeconds: 600 });
      await admin.pause(name);
    }
    await workers.start({ queues: names });
    await open({});
    const pages = [
      'overview',
      'queues',
      'findings',
      'search',
      'search&text=a',
      'search&state=retrying',
      'failures',
      'workers',
      'schedules',
      'batches',
    ];
    for (const page of pages) {
      const { status, text } = await get(`page=${page}`);
      expect.soft([status, text.includes('unavailable')], page).toEqual([200, false]);
      expect.soft(Buffer.byteLength(text), page).toBeLessThan(150_000);
    }
    expect((await get(linkIn(await get({}), 'page=findings'))).text).toContain('21 to 40');

    const [, asked] = [
      ...(await get('page=failures')).text.matchAll(/name="queue" value="([^"]*,[^"]*)"/g),
    ][0];
    const form = formIn(await get({ page: 'confirm', do: 'retry-failures', queue: asked }), 'retry-failures');
    expect(String(new URLSearchParams(form)).length).toBeLessThan(8_000);
    expect((await post(form)).status).toBe(303);
  },
);
