import { Test } from '@nestjs/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Queue, QueueAdmin } from '../../../lib/api/index.js';
import {
  ConnectionFailed,
  InvalidQueueArgumentException,
  type QueueLimits,
} from '../../../lib/contract/index.js';
import { Steps } from '../../../lib/features/steps/index.js';
import { KinetisQueueModule, provideJobs } from '../../../lib/index.js';
import { FeatureFixture, memoryServers, wrap } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { owingJob } from '../../support/stuck-steps.js';
import { newJob, openClient, range } from '../../support/worker/client.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { OutboxFixture } from '../outbox/outbox-fixture.js';
import { job, ScheduleFixture, SOURCES, timedSite } from '../schedules/support.js';
import { manualSite } from '../steps/support.js';

const START = '2026-06-01T00:00Z';
const name = 'report';

const demandOf = ({ queue }: { queue: Queue }, queues?: string[]) =>
  new QueueAdmin(queue).demand({ queues, maxAgeSeconds: 0 });
const totalOf = async (...given: Parameters<typeof demandOf>) => (await demandOf(...given)).total;

it.each(SOURCES)(
  'a schedule from %s counts while it is due, in any process',
  { tags: ['no-server'] },
  async (source) => {
    const site = await timedSite(START);
    const own = (await site.create(source, { name, everySeconds: 60 }))();
    const other = site.process();
    const totals = async () => [await totalOf(own), await totalOf(other)];
    expect(await totals()).toEqual([0, 0]);
    site.advance(60);
    expect(await totals()).toEqual([1, 1]);
    expect(await demandOf(other)).toMatchObject({
      queues: { default: { startable: 1 } },
      dueSchedules: [name],
    });
    expect(await totalOf(other, ['mail'])).toBe(0);
    await own.fire();
    expect(await totals()).toEqual([1, 1]);
    await own.work();
    await other.schedules.pause(name);
    site.advance(600);
    expect(await totals()).toEqual([0, 0]);
    await other.schedules.runNow(name);
    expect(await totals()).toEqual([1, 1]);
  },
);

it(
  'asks for a worker to store a declaration that is new, changed or about to expire',
  { tags: ['no-server'] },
  async () => {
    const site = await timedSite(START);
    for (const [cron, days] of [
      ['0 0 1 1 *', 0],
      ['0 0 2 1 *', 0],
      ['0 0 2 1 *', 29.5],
    ] as const) {
      site.advance(days * 86_400);
      const fixture = site.process([{ name, cron }]);
      expect(await totalOf(fixture)).toBe(1);
      await fixture.fire();
      expect(await totalOf(fixture)).toBe(0);
    }
  },
);

it.each([{}, { readDue: undefined }])(
  'counts delays, debounces and deadlines once due, in a store with %o',
  { tags: ['no-server'] },
  async (members) => {
    const { servers, advance } = await timedSite(START);
    const state = wrap(servers.state, { stateStore: () => wrap(servers.state.stateStore(), members) });
    const fixture = new ScheduleFixture({ ...servers, state });
    await fixture.push('a', { delaySeconds: 10 });
    await fixture.push('b', { queue: 'mail', debounce: { key: 'b', seconds: 10 } });
    await fixture.queue.batch([], { open: true, deadlineSeconds: 10 });
    expect(await totalOf(fixture)).toBe(0);
    advance(11);
    expect(await demandOf(fixture)).toMatchObject({
      total: 3,
      background: 1,
      queues: { mail: { total: 1 } },
    });
    await fixture.admin.pause('mail');
    expect(await demandOf(fixture)).toMatchObject({ total: 2, queues: { mail: { total: 0, held: 1 } } });
    await fixture.fire();
    expect(await demandOf(fixture)).toMatchObject({ total: 1, background: 0, queues: { mail: { held: 1 } } });
  },
);

it(
  'asks for a worker for a stopped job only if a retry of its undos has yet to start',
  { tags: ['no-server'] },
  async () => {
    const site = await manualSite();
    const { id } = await owingJob(site, 'failed');
    await site.pass(3_600);
    site.clock.ms += 86_400_000;
    expect(await totalOf(site.main)).toBe(0);
    const { records } = site.main.connection.feature(Steps).stopped;
    await records.update(id, (stopped) => stopped && { ...stopped, isRetrying: true });
    expect(await totalOf(site.main)).toBe(1);
  },
);

it(
  'asks for a worker if the due timers of other queues could hide one',
  { tags: ['no-server'] },
  async () => {
    const site = await timedSite(START);
    const fixture = site.process();
    await Promise.all(
      Array.from({ length: 501 }, (_, key) =>
        fixture.push('a', { debounce: { key: String(key), seconds: 1 } }),
      ),
    );
    site.advance(2);
    expect(await totalOf(fixture, ['mail'])).toBe(1);
  },
);

it.each<[QueueLimits, number, number]>([
  [{}, 20, 20],
  [{ concurrency: 3 }, 3, 3],
  [{ perGroup: { concurrency: 1 } }, 2, 2],
  [{ rate: { max: 1, perSeconds: 3_600 } }, 1, 1],
  [{ rate: { max: 5, perSeconds: 1 } }, 5, 2],
])('leaves out what the limits %j hold back', { tags: ['no-server'] }, async (limits, idle, busy) => {
  const fixture = new FeatureFixture(
    await memoryServers({ limits: { default: limits }, clock: { now: () => 1e12 } }),
  );
  for (let index = 0; index < 20; index += 1) await fixture.push('a', { group: index % 2 });
  expect((await demandOf(fixture)).queues['default']).toEqual({
    total: idle,
    startable: idle,
    running: 0,
    held: 20 - idle,
  });
  await fixture.connection.reserve(['default'], 20);
  expect(await totalOf(fixture)).toBe(busy);
});

it(
  "does not let a paused group's delayed jobs hide a job that can start",
  { tags: ['no-server'] },
  async () => {
    const fixture = new FeatureFixture(await memoryServers());
    for (const delaySeconds of [0, 600, 600]) await fixture.push('a', { group: 'a', delaySeconds });
    await fixture.backend.pauseFor('default', 'a', 600);
    expect(await totalOf(fixture)).toBe(0);
    await fixture.push('b');
    expect(await totalOf(fixture)).toBe(1);
  },
);

describeOnEachSite(
  'the demand of a paused group',
  (servers) => {
    it.each([
      [1, 3],
      [5, 1],
    ])('is zero with %i ready jobs, next to %i delayed jobs of others', async (ready, delayed) => {
      const [Job, { client, push }] = [newJob(), await openClient(servers)];
      await push(Job, range(ready), { group: 'a' });
      await push(Job, [0], { group: 'a', delaySeconds: 600 });
      await push(Job, range(delayed), { delaySeconds: 600 });
      await client.admin.pauseGroup(Job.queue, 'a');
      expect(await totalOf(client, [Job.queue])).toBe(0);
      await push(Job, [0], { group: 'b' });
      expect(await totalOf(client, [Job.queue])).toBe(1);
    });
  },
  (backend) => backend !== 'rabbitmq' && backend !== 'sqs',
);

it('counts an outbox row for its queue', { tags: ['no-server'] }, async () => {
  const [{ jobs: broker }, { jobs }] = [await memoryServers(), await memoryServers()];
  const db = wrap(jobs, {
    capabilities: { ...jobs.capabilities, transactionalPush: true },
    store: (rows) => jobs.store(rows),
  });
  const fixture = new OutboxFixture({ broker, db });
  await fixture.push('a', { queue: 'mail', transaction: {} });
  expect(await demandOf(fixture)).toMatchObject({ total: 1, queues: { mail: { startable: 1 } } });
  expect((await fixture.dbAdmin.demand()).total).toBe(0);
  await fixture.dbAdmin.pause(fixture.outbox.queue);
  expect(await totalOf(fixture)).toBe(0);
});

it(
  'shares a result between callers until it is too old, and keeps no error',
  { tags: ['no-server'] },
  async () => {
    let counted = 0;
    const fixture = new FeatureFixture(await memoryServers(), {
      intercept: (method, call) =>
        method === 'count' && (counted += 1) === 1 ? Promise.reject(new ConnectionFailed('down')) : call(),
    });
    const clock = vi.spyOn(performance, 'now').mockReturnValue(0);
    onTestFinished(() => clock.mockRestore());
    await fixture.push('a');
    await expect(fixture.admin.demand()).rejects.toThrow(ConnectionFailed);
    const [first] = await Promise.all([fixture.admin.demand(), fixture.admin.demand()]);
    await fixture.push('b');
    expect(await fixture.admin.demand()).toEqual(JSON.parse(JSON.stringify(first)));
    expect(counted).toBe(2);
    clock.mockReturnValue(5_000);
    expect((await fixture.admin.demand()).total).toBe(2);
  },
);

it.each([{ queues: [] }, { queues: ['a b'] }, { queue: 'a' }, { maxAgeSeconds: -1 }])(
  'rejects %j',
  { tags: ['no-server'] },
  async (options) => {
    const { admin } = new FeatureFixture(await memoryServers());
    await expect(admin.demand(options)).rejects.toThrow(InvalidQueueArgumentException);
  },
);

it(
  'takes the queues from the registered jobs if the backend cannot list them',
  { tags: ['no-server'] },
  async () => {
    const { jobs } = await memoryServers();
    const broker = wrap(jobs, { capabilities: { ...jobs.capabilities, listQueues: false } });
    await expect(demandOf(new WorkerFixture(broker))).rejects.toThrow(InvalidQueueArgumentException);
    const app = await Test.createTestingModule({
      imports: [KinetisQueueModule.forRoot({ connections: { default: () => broker } })],
      providers: provideJobs(LabelledJob),
    }).compile();
    onTestFinished(() => app.close());
    await app.get(Queue).push(job);
    expect((await (await app.resolve(QueueAdmin)).demand()).total).toBe(1);
  },
);

describeOnEachSite('demand', (servers, backend) => {
  it('counts jobs with and without a state store', async () => {
    const [plain, fixture] = [new WorkerFixture(servers.jobs), new FeatureFixture(servers)];
    await plain.push('a');
    await fixture.push('b', { debounce: { key: 'b', seconds: 0.001 } });
    await expect.poll(() => totalOf(fixture, ['default']), { timeout: 20_000 }).toBe(2);
    expect((await demandOf(plain, ['default'])).queues).toEqual({
      default: { total: 1, startable: 1, running: backend === 'rabbitmq' ? null : 0, held: 0 },
    });
  });
});
