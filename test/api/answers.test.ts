// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { defineJob } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';

useVirtualTime();

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);

test('explain() gives the reasons why a job waits', async () => {
  const { client, push, gate } = await openClient(await memoryServers(), { monitoring: true });
  const { admin, queue } = client;
  const Job = newJob();
  const why = async (id: string | null | undefined) =>
    (await admin.explain(id!)).job?.reasons.map(({ code }) => code);
  const [first, second] = await push(Job, [1, 2], { group: 'a' });
  expect(await why(first)).toEqual(['no-worker', 'next']);
  expect(await why(second)).toEqual(['no-worker', 'behind']);

  client.handle(Job, () => gate.promise);
  await client.workers.start({ queues: [Job.queue], concurrency: 1, name: 'w1' });
  await pass(3);
  expect((await admin.explain(first!)).job).toMatchObject({
    state: 'running',
    worker: 'w1',
    reasons: [],
    log: null,
  });
  expect(await why(second)).toEqual(['workers-busy', 'next']);
  expect(await why((await push(Job, [3], { delaySeconds: 60 }))[0])).toEqual(['delayed']);
  expect(await why(await queue.push(new Job({ n: 4 }), { debounce: { key: 'k', seconds: 60 } }))).toEqual([
    'debounced',
  ]);
  expect(await why((await push(newJob(), [5], { queue: Job.queue }))[0])).toContain('unknown-class');
  const flow = await queue.flow({ a: new Job({ n: 6 }), b: { job: new Job({ n: 7 }), after: ['a'] } });
  expect(await why((await admin.batches.nodes(flow.id))?.nodes[1]?.id)).toEqual(['flow']);
  await admin.setLimits(Job.queue, { concurrency: 1, perGroup: { concurrency: 1 } });
  expect(await why(second)).toEqual(['limit', 'group-limit', 'workers-busy', 'next']);
  await admin.pauseGroup(Job.queue, 'a');
  await admin.pause(Job.queue);
  expect((await why(second))?.slice(0, 2)).toEqual(['paused', 'group-paused']);
  expect(await admin.cancel(second!)).toBe(true);
  expect(await admin.explain(second!)).toEqual({ job: null, notes: [] });
});

test('no filter finds the value of a sensitive argument, and no answer has it', async () => {
  const { client } = await openClient(await memoryServers());
  const Job = defineJob<{ order: string; token: string }>('pay', {
    sensitive: ['token'],
    track: { args: true },
  });
  client.handle(Job, ({ data }) =>
    data.order === 'o-bad' ? Promise.reject(new Error(data.token)) : data.token,
  );
  for (const [order, delaySeconds] of [
    ['o-good', 0],
    ['o-bad', 0],
    ['o-later hunter2', 60],
  ] as const)
    await client.queue.push(new Job({ order, token: 'hunter2' }), {
      delaySeconds,
      metadata: { copy: 'hunter2' },
    });
  await client.workers.start({});
  await waitFor('the failure', async () => (await client.queue.counts('default')).failed === 1);
  for (const filter of [{ text: 'hunter' }, { error: 'hunter' }, { metadata: { copy: 'hunter2' } }]) {
    expect((await client.admin.search({ ...filter, showArgs: true })).jobs).toEqual([]);
    expect((await client.admin.failed.list({ filter })).jobs).toEqual([]);
  }
  const { jobs } = await client.admin.search({ text: 'O-' });
  expect(jobs.map(({ state }) => state)).toEqual(['failed', 'succeeded', 'waiting']);
  for (const { id } of jobs) expect(JSON.stringify(await client.admin.explain(id))).not.toContain('hunter');
});

test('a search stops after a bounded scan, and its cursors reach each match once', async () => {
  const { client, push } = await openClient(await memoryServers());
  const Job = newJob();
  for (const _ of range(2)) await push(Job, range(5_500));
  const wanted = await push(Job, range(20), { metadata: { order: '4711' } });
  const query = { text: '4711', limit: 7 };
  let page = await client.admin.search(query);
  expect(page).toMatchObject({ jobs: [], stoppedAt: expect.stringContaining(Job.queue) });
  const found = [];
  while (page.cursor !== null) {
    page = await client.admin.search({ ...query, cursor: page.cursor });
    found.push(...page.jobs.map(({ id }) => id));
  }
  expect(found).toEqual(wanted);
});

test.each([{ eror: 'x' }, { error: '' }, { metadata: {} }, { metadata: new Map([['a', 'b']]) }, undefined])(
  'the invalid filter %o deletes nothing',
  async (filter) => {
    const { client } = await openClient(await memoryServers());
    await expect(client.admin.failed.forgetMatching(filter as never)).rejects.toMatchObject({
      name: 'InvalidQueueArgumentException',
    });
  },
);

test.each([
  { monitoring: true, limit: 1, cause: 'limit' },
  { monitoring: false, limit: 1, cause: 'limit' },
  { monitoring: true, limit: 100, cause: 'workers-busy' },
])(
  'a backlog with 20 slots and $limit per group is caused by $cause (monitoring: $monitoring)',
  async ({ monitoring, limit, cause }) => {
    const Job = newJob();
    const { client, push, gate } = await openClient(
      await memoryServers({
        monitoring,
        stateStore: true,
        limits: { [Job.queue]: { perGroup: { concurrency: limit } } },
      }),
    );
    client.handle(Job, () => gate.promise);
    await push(Job, range(100), { group: 'flood' });
    await push(Job, [1], { group: 'other', delaySeconds: 600 });
    await client.workers.start({ queues: [Job.queue], concurrency: 20 });
    await pass(61);
    expect(await client.admin.diagnose()).toMatchObject([{ cause }]);
    gate.resolve();
  },
);

test('a backlog that drains at its rate limit is a note', async () => {
  const Job = newJob();
  const limits = { [Job.queue]: { rate: { max: 1, perSeconds: 1 } } };
  const { client, push } = await openClient(
    await memoryServers({ monitoring: true, stateStore: true, limits }),
  );
  client.handle(Job, () => undefined);
  await push(Job, range(100));
  await client.workers.start({ queues: [Job.queue] });
  await pass(61);
  expect(await client.admin.diagnose()).toMatchObject([{ cause: 'limit', level: 'ok' }]);
});

test('a queue that an unmonitored worker drains is not reported as down', async () => {
  const servers = await memoryServers();
  const { client, push } = await openClient(servers);
  const Job = newJob();
  client.handle(Job, () => sleep(100));
  await push(Job, range(100));
  const { admin } = (await openClient(servers, { monitoring: true })).client;
  expect(await admin.diagnose()).toMatchObject([{ cause: 'no-worker' }]);
  const worker = await client.workers.start({ queues: [Job.queue] });
  expect(await admin.diagnose()).toEqual([]);
  await worker.stop();
});

test('a job that waits between its steps or is debounced is found, with its arguments', async () => {
  const { client, push } = await openClient(await memoryServers());
  const [Steps, Plain] = [newJob({ steps: true }), newJob()];
  client.handle(Steps, (_, delivery) => delivery.steps.waitFor('approval', { timeoutSeconds: 600 }));
  client.handle(Plain, () => undefined);
  const [parked] = await push(Steps, [4711]);
  const debounced = await client.queue.push(new Plain({ n: 4711 }), { debounce: { key: 'k', seconds: 600 } });
  await client.workers.start({});
  await waitFor('the job to wait', async () => (await client.admin.steps.count(Steps.queue)) === 1);
  const { jobs } = await client.admin.search({ text: '4711', states: ['delayed'] });
  expect(jobs.map(({ id }) => id)).toEqual([parked, debounced]);
  for (const { id } of jobs)
    expect((await client.admin.explain(id)).job?.args).toEqual({ data: { n: 4711 } });
});
