// Where a failure could delete a job, a missing key never fails it.
import { describe, expect, test } from 'vitest';
import { retryCopy } from '../../lib/backends/sqs/message.js';
import { keepsFailedJobsLong } from '../../lib/contract/index.js';
import { defineJob, memory, QueueConsumer } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { DAY, Order, shop, Site, throwing } from '../features/steps/support.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { isTested } from '../support/servers.js';
import { openSqs, useEmulator } from '../support/sqs/queue.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { Heavy, site as isolatedSite } from '../worker/isolation/site.js';
import { connect, KEY, keyed, NEW_KEY, SECRET } from './support.js';

const FAST = { tags: ['no-server'] };
const withKey = () => keyed(KEY);
const NO_KEY = { encryption: undefined };
const SQS_LIKE = { capabilities: { freeDeferral: false } };
const Send = defineJob('send', { sensitive: true });
const Collect = defineJob('collect');

/** Lets a process take the job many times, until long after its grace. */
async function outlastGrace(site, process): Promise<void> {
  const worker = process.worker({ queues: [site.name] });
  for (let time = 0; time < 30; time += 1) {
    while ((await site.servers.jobs.count(site.name)).ready > 0) await worker.processNext(0.001);
    site.clock.ms += 60_000;
  }
}

describe.each([
  ['no failed jobs', { failedJobs: false }],
  ['no failed jobs, and counts every delivery', { failedJobs: false, ...SQS_LIKE }],
  ['failed jobs for an hour', { failedJobs: { maxAgeSeconds: 3_600 } }],
  ['one failed job', { failedJobs: { maxCount: 1 } }],
])('on a backend that keeps %s', FAST, (_, backend) => {
  test.each([
    ['has the class', NO_KEY],
    ['lacks the class too', { ...NO_KEY, jobs: [] }],
  ])('jobs wait with all their attempts while a worker without the key %s', async (__, other) => {
    const site = await shop(withKey, backend);
    site.code = (steps, label, { attempts }) => site.step(steps, `${label} ${attempts}`);
    await site.push({}, new LabelledJob('plain'));
    const tracked = await site.push({ track: true, uniqueKey: 'a' }, new LabelledJob('tracked'));
    await site.push({}, new Order('steps'));
    await outlastGrace(site, site.process(other));
    expect((await tracked.status()).error.name).toBe('MissingEncryptionKeyException');
    await site.pass(60);
    expect(site.ran.toSorted()).toEqual(['plain', 'steps 1', 'tracked']);
    expect(await tracked.status()).toMatchObject({ state: 'succeeded', attempts: 1 });
  });

  test('a job of a flow waits for the key of its results', async () => {
    const site = await shop(withKey, backend);
    const rotated = site.process(keyed(NEW_KEY, KEY));
    site.plain = () => SECRET;
    site.code = async (__, ___, delivery) => site.ran.push((await delivery.results()).token);
    await site.main.queue.flow({
      token: { job: new LabelledJob('token', SECRET), queue: 'tokens' },
      order: { job: new Order('order'), queue: site.name, after: ['token'] },
    });
    await site.work('tokens', rotated);
    await waitFor('the second job', async () => (await site.main.queue.size(site.name)) === 1);
    await outlastGrace(site, site.main);
    await site.drain(rotated);
    expect(site.ran).toEqual([SECRET]);
  });
});

test('a long wait for a key leaves a job its grace for an unknown class', FAST, async () => {
  const site = await shop(withKey, { failedJobs: false });
  await site.push({}, new LabelledJob('plain'));
  await outlastGrace(site, site.process(NO_KEY));
  await site.drain(site.process({ jobs: [] }));
  await site.pass(60);
  expect(site.ran).toEqual(['plain']);
});

test.each(Object.entries({ memory, sql, redis, rabbitmq }))(
  '%s() says which queues keep failed jobs',
  FAST,
  async (name, create) => {
    const keeps = async (failedJobs, queue = 'mail') => {
      const app = await connect(create({ failedJobs, ...(name === 'sql' && { url: 'sqlite::memory:' }) }));
      return keepsFailedJobsLong(app.queue.connection.backend, queue);
    };
    const exceptMail = { queues: { mail: false } };
    expect(await Promise.all([keeps(undefined), keeps(exceptMail, 'other')])).toEqual([true, true]);
    for (const failedJobs of [false, exceptMail, { maxCount: 1_000 }, { maxAgeSeconds: DAY }])
      expect(await keeps(failedJobs)).toBe(false);
  },
);

/** Applications that share a server in memory which keeps no failed jobs, and which cannot list its jobs. */
async function onBroker(features = {}) {
  const { jobs: backend } = await memoryServers({ failedJobs: false });
  return (keys: string[], more = {}) => {
    const featureOptions = { stateStore: true, ...features, ...keyed(...keys) };
    const capabilities = { ...backend.capabilities, browse: false, ...more };
    return connect(() => wrap(backend, { featureOptions, capabilities, close: async () => undefined }));
  };
}

test('all jobs of a chunk wait if one lacks the key of its results', FAST, async () => {
  const open = await onBroker();
  const [owner, other] = [await open([KEY]), await open([])];
  const ran: string[] = [];
  const collect = async (jobs, deliveries) => {
    for (const delivery of deliveries) await delivery.results();
    ran.push(...jobs.map(({ data }) => data));
  };
  for (const app of [owner, other]) app.handle(Collect, collect, { chunk: { size: 2, waitSeconds: 5 } });
  owner.handle(Send, ({ data }) => data);
  await owner.queue.push(new Collect('plain'), { queue: 'later', maxAttempts: 1 });
  await owner.queue.flow({
    first: new Send(SECRET),
    second: { job: new Collect('node'), queue: 'later', after: ['first'] },
  });
  const first = await owner.workers.start({ queues: ['default'] });
  await waitFor('both jobs', async () => (await owner.queue.size('later')) === 2);
  const wrong = await other.workers.start({ queues: ['later'], schemaGraceSeconds: 0 });
  await waitFor('a postponement', () => other.logs.some(({ event }) => event === 'job.not-rebuilt'));
  await wrong.stop();
  await first.watch('later');
  await waitFor('both runs', () => ran.length === 2);
  expect(ran.toSorted()).toEqual(['node', 'plain']);
});

test('an isolated job of a flow waits for the key of its results', FAST, async () => {
  const { fixture, logged } = await isolatedSite();
  const connection = { driver: 'sqlite', file: fixture.connection.file };
  const owner = await connect(sql({ connection, stateStore: true, ...keyed(KEY) }));
  owner.handle(Send, ({ data }) => data);
  await owner.queue.flow({
    first: { job: new Send(SECRET), queue: 'tokens' },
    second: { job: new Heavy({ act: 'results' }), after: ['first'] },
  });
  await owner.workers.start({ queues: ['tokens'] });
  expect((await logged('job.not-rebuilt')).error).toContain(owner.queue.connection.keyring.ids[0]);
});

test.each([
  ['postpones for free', {}],
  ['counts every delivery', SQS_LIKE.capabilities],
])('on a broker that %s, monitoring shows the key that a job waits for', FAST, async (_, capabilities) => {
  const open = await onBroker({ monitoring: true });
  const [owner, other, stranger] = await Promise.all([[KEY], [], []].map((keys) => open(keys, capabilities)));
  other.handle(Send, () => undefined);
  stranger.handle(Collect, () => undefined);
  await owner.queue.push(new Send(SECRET));
  for (const { workers } of [other, stranger])
    await workers.start({ queues: ['default'], schemaGraceSeconds: 0 });
  const finding = await waitFor('the finding', async () =>
    (await owner.admin.findings()).find(({ cause }) => cause === 'unknown-class'),
  );
  expect(finding).toMatchObject({
    level: 'problem',
    message: expect.stringContaining(owner.queue.connection.keyring.ids[0]),
  });
});

test("an operator's retry on SQS drops the attempts that a copy has carried", FAST, () => {
  const MessageAttributes = { earlierAttempts: { DataType: 'Number', StringValue: '2' } };
  expect(retryCopy({ Body: '{}', MessageAttributes }).attributes).toEqual({});
});

describe.runIf(isTested('sqs'))('on SQS without a dead-letter queue', () => {
  const emulator = useEmulator();

  async function openSite() {
    const sqs = await openSqs(emulator);
    const clock = { ms: Date.now(), now: () => clock.ms };
    const { state } = await memoryServers({ clock });
    Object.assign(state, { capabilities: { ...state.capabilities, durable: true } });
    const site = new Site({ jobs: sqs.backend, state }, withKey);
    const pass = async (seconds: number) => ((clock.ms += seconds * 1_000), sqs.advance(seconds));
    const take = async (process, seconds = 60) => {
      await process.worker({ queues: [sqs.queue], schemaGraceSeconds: 0 }).processNext(1);
      await pass(seconds);
    };
    const push = (options = {}) =>
      site.main.queue.push(new LabelledJob('job'), { queue: sqs.queue, ...options });
    return { site, other: site.process(NO_KEY), queue: sqs.queue, pass, take, push };
  }

  test.each([{}, { track: true }, { uniqueKey: 'a' }])(
    'a job on a later attempt keeps its count: %o',
    async (options) => {
      const { site, other, take, push } = await openSite();
      const attempts: number[] = [];
      site.main.handler = (delivery) => (attempts.push(delivery.attempts), throwing(new Error('Down.'))());
      await push({ maxAttempts: 3, backoff: 0, ...options });
      for (const process of [site.main, other, other, other, site.main, other, site.main])
        await take(process);
      expect(attempts).toEqual([1, 2, 3]);
    },
  );

  test('a job outlasts the retention of its queue, and keeps its unique key', async () => {
    const { site, other, take, push } = await openSite();
    await push({ uniqueKey: 'a' });
    for (let hours = 0; hours < 120; hours += 12) await take(other, DAY / 2);
    expect(await push({ uniqueKey: 'a' })).toBeNull();
    await take(site.main);
    expect(site.ran).toEqual(['job']);
  });

  test('a QueueConsumer without the key spends no attempt', async () => {
    const { site, other, queue, pass, push } = await openSite();
    await push();
    expect(await new QueueConsumer(other.queue).pop(1, [queue])).toBeNull();
    await pass(60);
    expect(await new QueueConsumer(site.main.queue).pop(1, [queue])).toMatchObject({ attempts: 1 });
  });
});
