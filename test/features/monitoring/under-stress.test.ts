// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { ConnectionFailed, defineJob } from '../../../lib/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { FeatureFixture, type Interceptor, memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { newJob, openClient, range } from '../../support/worker/client.js';

useVirtualTime();

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);

/** Runs `work` before the nth call of a method. */
function before(method: string, nth: number, work: () => Promise<unknown>): Interceptor {
  let calls = 0;
  return (name, call) => (name === method && (calls += 1) === nth ? work().then(call) : call());
}

test('the history has no sensitive value in the metadata or the group of a job whose arguments are gone', async () => {
  const { client } = await openClient(await memoryServers());
  const Job = defineJob<{ token: string }>('pay', { sensitive: ['token'], track: true });
  client.handle(Job, () => undefined);
  const push = (options = {}) =>
    client.queue.push(new Job({ token: 'hunter2' }), {
      metadata: { copy: 'hunter2', order: '4711' },
      group: 'hunter2',
      ...options,
    });
  await push();
  await client.admin.cancel((await push())!);
  await client.admin.cancel((await push({ debounce: { key: 'k', seconds: 1 } }))!);
  await client.workers.start({});
  await pass(3);
  const { jobs } = await client.admin.search({ text: '4711' });
  expect(jobs).toHaveLength(3);
  expect(JSON.stringify(jobs)).not.toContain('hunter');
});

test.each([false, true])(
  'explain() doubts that a killed worker still runs its job (tracked: %s)',
  async (track) => {
    const servers = await memoryServers({ leaseSeconds: 22 });
    let isKilled = false;
    const never = () => new Promise<never>(() => undefined);
    const killed = new FeatureFixture(servers, {
      monitoring: true,
      intercept: (_, call) => (isKilled ? never() : call()),
    });
    const other = new FeatureFixture(servers);
    killed.handler = other.handler = never;
    const id = (await other.push('a', { maxAttempts: 3, track }))!;
    killed.start({ concurrency: 1 });
    await pass(3);
    expect(await other.admin.explain(id)).toMatchObject({ job: { worker: 'test-worker' }, notes: [] });
    isKilled = true;
    await pass(15);
    expect.soft((await other.admin.explain(id)).notes).toHaveLength(1);
    other.start({ name: 'other' });
    await pass(10);
    expect
      .soft((await other.admin.explain(id)).job)
      .toMatchObject({ state: 'running', attempts: 2, worker: track ? 'other' : null });
    isKilled = false;
    await Promise.all([killed.stop(), other.stop()]);
  },
);

test('a job that starts during explain() is not behind the jobs that follow it', async () => {
  const servers = await memoryServers();
  const Job = newJob();
  const { client, push } = await openClient(servers, {
    intercept: before('listJobs', 1, () => servers.jobs.reserve([Job.queue], 1)),
  });
  const [id] = await push(Job, range(5));
  expect((await client.admin.explain(id!)).job?.reasons).toMatchObject([{ code: 'reserved' }]);
});

test('a worker that is busy with a more important queue is not reported as dead', async () => {
  const { client, push } = await openClient(await memoryServers(), { monitoring: true });
  const [High, Low] = [newJob(), newJob()];
  for (const Job of [High, Low]) client.handle(Job, () => sleep(100));
  const worker = await client.workers.start({ queues: [High.queue, Low.queue], concurrency: 1 });
  await pass(1);
  await push(High, range(100));
  await push(Low, [1]);
  expect.soft(await client.admin.diagnose({ queues: [Low.queue] })).toEqual([]);
  await worker.stop();
});

test.each([
  ['pauseQueue', [{ cause: 'paused' }]],
  ['clear', []],
])('diagnose() notices a %s() while it watches a backlog', async (method, findings) => {
  const servers = await memoryServers();
  const Job = newJob();
  const { client, push } = await openClient(servers, {
    intercept: before('count', 2, () => (servers.jobs as any)[method](Job.queue)),
  });
  await push(Job, [1]);
  await pass(61);
  expect(await client.admin.diagnose()).toMatchObject(findings);
});

test('an outage of the state store does not turn a new job into a stuck queue', async () => {
  const { client, push } = await openClient(await memoryServers(), {
    monitoring: true,
    intercept: (name, call) =>
      name === 'state.list' ? Promise.reject(new ConnectionFailed('down')) : call(),
  });
  await push(newJob(), [1]);
  expect(await client.admin.diagnose()).toEqual([]);
});

test(
  'a fleet that starts and stops together counts a backlog once a minute, and its totals are exact',
  { tags: ['release'] },
  async () => {
    const servers = await memoryServers();
    let counts = 0;
    const intercept: Interceptor = async (name, call) => {
      if (name === 'count') counts += 1;
      if (/^(count|state.read|state.write)$/.test(name)) await sleep(name === 'count' ? 1_000 : 10);
      return call();
    };
    const fleet = range(20).map(() => new FeatureFixture(servers, { monitoring: true, intercept }));
    for (const fixture of fleet) {
      fixture.handler = () => sleep(8_000);
      for (const label of 'abc') await fixture.push(label);
    }
    const workers = fleet.map((fixture) => fixture.worker({ concurrency: 1 }));
    const runs = workers.map((worker) => worker.run());
    await pass(5);
    counts = 0;
    await pass(10);
    for (const worker of workers) worker.stop();
    await Promise.all(runs);
    expect.soft(counts).toBeLessThanOrEqual(2);
    expect
      .soft((await new FeatureFixture(servers).admin.metrics('default')).total)
      .toMatchObject({ succeeded: 40, depth: 20 });
    await Promise.all(fleet.map((fixture) => fixture.stop()));
  },
);

test('a worker whose jobs take about a second does not report for each of them', async () => {
  let writes = 0;
  const { client, push } = await openClient(await memoryServers(), {
    monitoring: true,
    intercept(name, call) {
      if (name === 'state.write') writes += 1;
      return call();
    },
  });
  const Job = newJob();
  client.handle(Job, () => sleep(1_400));
  await push(Job, range(14));
  const worker = await client.workers.start({ queues: [Job.queue], concurrency: 1 });
  await pass(20);
  expect.soft(writes).toBeLessThan(12);
  await worker.stop();
});

test('metrics say since when a queue is monitored, so that an earlier zero is not taken for a count', async () => {
  const { client } = await openClient(await memoryServers(), { monitoring: true });
  const since = async () => (await client.admin.metrics('default')).monitoredSince;
  expect(await since()).toBeNull();
  client.handle(newJob(), () => undefined);
  await client.workers.start({ queues: ['default'] });
  await pass(1);
  const first = await since();
  expect(first).toBeInstanceOf(Date);
  vi.setSystemTime(Date.now() + 3_600_000);
  await pass(11);
  expect(await since()).toEqual(first);
  await client.admin.clearMetrics('default');
  expect(Number(await since())).toBeGreaterThan(Number(first));
});

test('a job does not wait while its flow or its schedule holds it', async () => {
  const { client } = await openClient(await memoryServers(), { monitoring: true });
  const Job = newJob();
  client.handle(Job, ({ data }) => sleep(data.n * 1_000));
  const worker = await client.workers.start({ queues: [Job.queue], concurrency: 5 });
  await client.queue.flow({ a: new Job({ n: 30 }), b: { job: new Job({ n: 0 }), after: ['a'] } });
  await client.schedules.upsert('often', { everySeconds: 20, job: new Job({ n: 0 }) });
  await client.queue.chain([new Job({ n: 30 }), new Job({ n: 0 })]);
  await pass(45);
  await worker.stop();
  expect((await client.admin.metrics(Job.queue)).total.waitMs?.p99).toBeLessThan(3_000);
});

test('events() reports a gap when the history is trimmed between two of its pages', async () => {
  const servers = await memoryServers();
  const history = { maxCount: 20 };
  const fixture = new FeatureFixture(servers, { track: true, history });
  const finish = async (count: number) => {
    // The reader's wrapped store shows only records, which a job with a key has.
    for (const n of range(count)) await fixture.push(String(n), { uniqueKey: String(n) });
    await sleep(10_000);
  };
  const reader = new FeatureFixture(servers, {
    history,
    intercept: before('state.list', 4, () => finish(12)),
  });
  const events = reader.admin.events({ queues: ['default'] });
  fixture.start();
  await finish(18);
  expect.soft((await events.next()).value).toEqual({ type: 'gap', queue: 'default' });
  await Promise.all([fixture.stop(), reader.stop()]);
});
