// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { ConnectionFailed } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { passInSteps, useVirtualTime } from '../../support/time.js';
import { newJob, openClient, range } from '../../support/worker/client.js';

useVirtualTime();

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);

test('both versions of a deploy are listed, a stopped worker leaves at once and a killed one within a minute', async () => {
  const servers = await memoryServers();
  let isKilled = false;
  const old = new FeatureFixture(servers, {
    monitoring: true,
    appVersion: '1',
    intercept: (_, call) => (isKilled ? new Promise(() => undefined) : call()),
  });
  const fresh = new FeatureFixture(servers, { monitoring: true, appVersion: '2' });
  const { admin } = new FeatureFixture(servers);
  await expect(admin.workers()).rejects.toMatchObject({ name: 'QueueConfigurationException' });
  const versions = async () => (await admin.workers()).map(({ appVersion }) => appVersion).sort();
  old.start();
  const worker = fresh.worker();
  const result = worker.run();
  await pass(120);
  expect(await versions()).toEqual(['1', '2']);
  worker.stop();
  await result;
  expect(await versions()).toEqual(['1']);

  isKilled = true;
  await pass(6);
  await fresh.push('a');
  expect(await admin.diagnose({ waitedSeconds: 0 })).toMatchObject([
    { queue: 'default', cause: 'no-worker', level: 'problem' },
  ]);
  await pass(22);
  expect(await admin.workers()).toMatchObject([{ state: 'silent' }]);
  await pass(28);
  expect(await versions()).toEqual([]);
  await old.stop();
});

test('an idle worker makes less than one more request in five seconds, however many queues it has', async () => {
  const requestsOf = async (monitoring: boolean) => {
    let requests = 0;
    const fixture = new FeatureFixture(await memoryServers(), {
      monitoring,
      intercept(name, call) {
        if (/^(state.(read|write)|count)$/.test(name)) requests += 1;
        return call();
      },
    });
    fixture.start({ queues: range(30).map((n) => `q${n}`) });
    await pass(300);
    await fixture.stop();
    return requests;
  };
  expect((await requestsOf(true)) - (await requestsOf(false))).toBeLessThan(300 / 5);
});

test.each(['lost', 'applied'])(
  'totals stay exact and jobs run when merges are %s without a response',
  async (fate) => {
    let isDown = true;
    const { client, push } = await openClient(await memoryServers(), {
      monitoring: true,
      async intercept(name, call) {
        if (name !== 'state.write' || !isDown) return call();
        if (fate === 'applied') await call();
        throw new ConnectionFailed('down');
      },
    });
    const Job = newJob();
    client.handle(Job, () => undefined);
    const worker = await client.workers.start({ queues: [Job.queue] });
    for (const _ of range(3)) {
      await push(Job, range(5));
      await pass(70);
    }
    expect(await client.queue.size(Job.queue)).toBe(0);
    isDown = false;
    await worker.stop();
    expect(await client.admin.metrics(Job.queue)).toMatchObject({
      total: { succeeded: 15 },
      breakdown: { worker: [{ succeeded: 15 }] },
    });
    await client.admin.clearMetrics(Job.queue);
    expect(await client.admin.metrics(Job.queue)).toMatchObject({
      total: { succeeded: 0, runMs: null },
      breakdown: { worker: [] },
    });
  },
);

test('a wait counts from the due time, and only for the first attempt', async () => {
  const { client, push } = await openClient(await memoryServers(), { monitoring: true });
  const [Job, Late] = [newJob(), newJob()];
  client.handle(Job, ({ data }) => (data.n === 9 ? Promise.reject(new Error('no')) : undefined));
  client.handle(Late, () => undefined);
  await push(Late, [1]);
  await push(Job, [1], { delaySeconds: 3_600 });
  const [moved] = await push(Job, [2]);
  await client.admin.reschedule(moved!, { delaySeconds: 3_600 });
  await client.queue.push(new Job({ n: 3 }), { debounce: { key: 'a', seconds: 3_600 } });
  await pass(3_590);
  const worker = await client.workers.start({ queues: [Job.queue, Late.queue] });
  await client.queue.chain([new Job({ n: 4 }), { job: new Job({ n: 5 }), delaySeconds: 60 }]);
  await push(Job, [9]);
  await passInSteps(70);
  await client.admin.failed.retryAll();
  await pass(1);
  await worker.stop();
  const { total } = await client.admin.metrics(Job.queue);
  expect(total).toMatchObject({ succeeded: 5, failed: 2 });
  expect(total.waitMs?.p99).toBeLessThan(1_000);
  expect(Math.abs((await client.admin.metrics(Late.queue)).total.waitMs!.p50 / 3_590_000 - 1)).toBeLessThan(
    0.13,
  );
});

test('a log keeps a bounded and redacted tail, also while the job runs and after a retry by an operator', async () => {
  const fixture = new FeatureFixture(await memoryServers());
  const gate = deferred();
  fixture.handler = async (delivery) => {
    if (fixture.begun.length > 1) return delivery.log('again with s3cret');
    for (let line = 1; line <= 100_000; line += 1) delivery.log(`line ${line}`);
    await gate.promise;
    throw new Error('first');
  };
  const job = fixture.queue.job((await fixture.push('a', { track: { args: true } }))!);
  fixture.start();
  await waitFor('the log', async () => (await job.details())?.log.dropped);
  gate.resolve();
  await expect(job.result()).rejects.toThrow('first');
  await fixture.admin.failed.retry(job.id);
  await job.result();
  const { log, startHistory, args } = (await job.details())!;
  expect(log.lines.length).toBeLessThanOrEqual(200);
  expect(log.lines.length + log.dropped).toBe(100_001);
  expect(log.lines.slice(-2).map(({ text }) => text)).toEqual(['line 100000', 'again with [redacted]']);
  expect(startHistory.starts).toMatchObject([
    { worker: 'test-worker', error: { message: 'first' } },
    { error: null },
  ]);
  expect(args).toEqual({ label: 'a', secret: 's3cret' });
  await fixture.stop();
});

test('events() yields an outcome that is recorded late, and reports a gap when the history overflowed', async () => {
  const servers = await memoryServers();
  const history = { maxCount: 20 };
  const late = deferred();
  const slow = new FeatureFixture(servers, {
    intercept: (_, call, args) =>
      /succeeded/.test(JSON.stringify(args[0]) ?? '') ? late.promise.then(call) : call(),
  });
  const fixture = new FeatureFixture(servers, { track: true, history });
  const events = fixture.admin.events({ queues: ['default'] });
  const first = await fixture.push('late');
  const slowRun = slow.worker().processNext(1);
  await pass(1);
  fixture.start();
  for (const n of range(10)) await fixture.push(String(n));
  for (const _ of range(10)) expect((await events.next()).value).toMatchObject({ type: 'succeeded' });
  late.resolve();
  await slowRun;
  expect((await events.next()).value).toMatchObject({ job: { id: first } });
  for (const n of range(30)) await fixture.push(String(n));
  await waitFor('the jobs', () => fixture.begun.length === 40);
  await pass(10);
  expect((await events.next()).value).toEqual({ type: 'gap', queue: 'default' });
  await fixture.stop();
  expect((await events.next()).done).toBe(true);
});

test('the jobs of a chunk share one slot', async () => {
  const { client, push, gate } = await openClient(await memoryServers(), { monitoring: true });
  const Job = newJob();
  client.handle(Job, () => gate.promise, { chunk: { size: 5 } });
  await push(Job, range(5));
  await client.workers.start({ queues: [Job.queue], concurrency: 3 });
  await passInSteps(7);
  expect(await client.admin.workers()).toMatchObject([
    { running: 5, busySlots: 1, queues: [{ busySlots: 1 }] },
  ]);
});

test('a push warns of a group that is a sensitive argument, without showing it', async () => {
  const { push, log } = await openClient(await memoryServers());
  await push(newJob({ sensitive: ['n'] }), [987_654], { group: 'acme' });
  expect(JSON.stringify(log)).not.toContain('sensitive');
  await push(newJob({ sensitive: ['n'] }), [987_654], { group: 987_654 });
  expect(JSON.stringify(log)).toMatch(/^(?!.*987654).*sensitive/);
});
