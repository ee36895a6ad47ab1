import { describe, expect, it, vi } from 'vitest';
import { ConnectionFailed } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { memoryServers, type Servers } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';
import { isTested } from '../support/servers.js';

/** Two jobs whose handlers end when the test finishes them, or when the gate opens. */
async function setUp(servers: Servers, features = {}, [A, B] = [newJob(), newJob()]) {
  const opened = await openClient(servers, features);
  const started: { n: number; attempts: number; alongside: number }[] = [];
  const running = new Set<() => void>();
  for (const Job of [A, B]) {
    opened.client.handle(Job, async ({ data: { n } }, { attempts }) => {
      const end = deferred();
      started.push({ n, attempts, alongside: running.size });
      running.add(end.resolve);
      await Promise.race([end.promise, opened.gate.promise]);
      running.delete(end.resolve);
    });
  }
  const starts = (count: number) => eventually(`${count} starts`, () => started.length >= count);
  const finish = () => running.forEach((end) => end());
  const ready = (queue: string, count: number) =>
    waitFor(`${count} ready jobs`, async () => (await servers.jobs.count(queue)).ready === count);
  return { ...opened, workers: opened.client.workers, A, B, started, starts, finish, ready };
}

describeOnEachSite('a worker that changes', (servers) => {
  it('lowers its concurrency without holding other jobs, and raises it again', async () => {
    const { workers, A, push, started, starts, finish, ready, log } = await setUp(servers);
    await push(A, range(108));
    const worker = await workers.start({ queues: [`${A.queue}:8`] });
    await starts(8);
    await worker.setConcurrency(A.queue, 1);
    for (const count of range(15, 8)) {
      await starts(count);
      await ready(A.queue, 108 - count);
      finish();
    }
    await starts(23);
    expect(started.slice(8)).toMatchObject(range(15).map(() => ({ alongside: 0, attempts: 1 })));
    await worker.setConcurrency(A.queue, 4);
    await starts(26);
    await ready(A.queue, 82);
    expect(log.event('job.given-back')).toEqual([]);
  });

  it.each([0, 50])('starts and holds no job after a pause, with a prefetch of %i', async (prefetch) => {
    const { client, push, ready } = await setUp(servers);
    const [Job, paused, attempts] = [newJob(), deferred<number>(), [] as number[]];
    client.handle(Job, async (_, delivery) => {
      if (attempts.push(delivery.attempts) === 30)
        void worker.pause().then(() => paused.resolve(attempts.length));
      if (attempts.length >= 30) await paused.promise;
    });
    await push(Job, range(80));
    const worker = await client.workers.start({ queues: [Job.queue], concurrency: 4, prefetch });
    const before = await paused.promise;
    await ready(Job.queue, 80 - before);
    expect(attempts).toHaveLength(before);
    await worker.resume();
    await eventually('all jobs', () => attempts.length === 80);
    expect(new Set(attempts)).toEqual(new Set([1]));
  });

  it('watches and unwatches queues while it is idle', async () => {
    const { workers, A, B, push, gate, started, starts, ready } = await setUp(servers);
    const worker = await workers.start({ queues: [], pollTimeoutSeconds: 600 });
    gate.resolve();
    await worker.watch(A.queue);
    await push(A, [1]);
    await starts(1);
    await Promise.all([worker.watch(`${B.queue}:2`), worker.unwatch(A.queue)]);
    await push(A, [2]);
    await push(B, [3]);
    await starts(2);
    await ready(A.queue, 1);
    expect(started.map(({ n }) => n)).toEqual([1, 3]);
  });
});

describeOnEachSite(
  'a queue that is watched later',
  (servers) => {
    it('keeps its limit, also when it is unwatched and watched again', async () => {
      const [A, B] = [newJob(), newJob()];
      const { workers, push, started, starts, finish } = await setUp(
        servers,
        { limits: { [B.queue]: { concurrency: 1 } } },
        [A, B],
      );
      const worker = await workers.start({ queues: [A.queue], concurrency: 5 });
      await push(B, range(3));
      for (const count of range(3, 1)) {
        await worker.watch(B.queue);
        finish();
        await starts(count);
        await worker.unwatch(B.queue);
      }
      expect(started.map(({ alongside }) => alongside)).toEqual([0, 0, 0]);
    });
  },
  (backend) => backend === 'rabbitmq',
);

describe.runIf(isTested('memory'))('changes to a worker', () => {
  useVirtualTime();

  it.each(['lowered', 'unwatched'])(
    'keep the slots of other queues free while a %s queue finishes',
    async (how) => {
      const { workers, A, B, push, starts, started } = await setUp(await memoryServers());
      await push(A, range(9));
      const worker = await workers.start({ queues: [`${A.queue}:8`, B.queue] });
      await starts(8);
      await (how === 'lowered' ? worker.setConcurrency(A.queue, 1) : worker.unwatch(A.queue));
      await push(B, [100, 101]);
      await sleep(100);
      expect(started.slice(8)).toMatchObject([{ n: 100 }]);
    },
  );

  it.each([
    ['reserve', 500, 1],
    ['state.write', 500, 1],
    ['state.write', 3_000, 0],
  ])('let no job start after a pause when %s takes %i ms', async (slow, ms, expected) => {
    const called = deferred();
    let isSlow = false;
    const intercept = async (name, call) => {
      if (name !== slow || !isSlow) return call();
      isSlow = false;
      called.resolve();
      return sleep(ms).then(call);
    };
    const { workers, A, push, started, starts } = await setUp(await memoryServers(), { intercept });
    await push(A, [1], { track: true });
    isSlow = true;
    const worker = await workers.start();
    await called.promise;
    await worker.pause();
    expect(started).toHaveLength(expected);
    await sleep(1_500);
    expect(started).toHaveLength(expected);
    await worker.resume();
    await starts(1);
    expect(started).toMatchObject([{ attempts: 1 }]);
  });

  it.each(['connect', 'reserve'])('apply while %s fails', async (failing) => {
    let isDown = true;
    const intercept = (name, call) =>
      isDown && name === failing ? Promise.reject(new ConnectionFailed('down')) : call();
    const { workers, A, B, push, started, starts, log } = await setUp(await memoryServers(), { intercept });
    await Promise.all([push(A, [1]), push(B, [2, 3])]);
    const worker = await workers.start({ queues: [A.queue] });
    await eventually('the outage', () => log.event('worker.connection-lost').length > 0);
    await worker.watch(`${B.queue}:2`);
    await worker.unwatch(A.queue);
    isDown = false;
    await starts(2);
    expect(started.map(({ n }) => n)).toEqual([2, 3]);
  });

  it('start no handler beyond a lower concurrency while claims are slow', async () => {
    const intercept = (name, call) => (name === 'state.write' ? sleep(50).then(call) : call());
    const { workers, A, push, started, ready } = await setUp(await memoryServers(), { intercept });
    await push(A, range(20), { track: true });
    const worker = await workers.start({ concurrency: 8 });
    await ready(A.queue, 12);
    await worker.setConcurrency(1);
    expect(started).toHaveLength(8);
  });

  it.each([
    ['lowered', 0],
    ['unwatched', 1],
  ])('let other jobs finish when the queue of an abandoned handler is %s', async (how, left) => {
    const { workers, A, B, push, finish, log } = await setUp(await memoryServers(), {}, [
      newJob({ timeoutSeconds: 0.01 }),
      newJob(),
    ]);
    await Promise.all([push(A, [1]), push(B, [2])]);
    const worker = await workers.start({ queues: [`${A.queue}:4`, B.queue], timeoutGraceSeconds: 0 });
    await eventually('the timeout', () => log.event('job.failed').length > 0);
    await (how === 'lowered' ? worker.setConcurrency(1) : worker.unwatch(A.queue));
    await sleep(1_100);
    expect(log.event('worker.stopped')).toEqual([]);
    finish();
    await eventually('the other job', () => log.event('job.succeeded').length > 0);
    expect(workers.list()).toHaveLength(left);
  });

  it('follow the last call, and reject what would have no effect', async () => {
    const { workers } = await setUp(await memoryServers());
    const worker = await workers.start({ queues: ['a'], concurrency: 2 });
    await worker.setConcurrency('a', 4);
    expect(worker.concurrency).toBe(4);
    await worker.setConcurrency(6);
    await worker.watch('b:1');
    const invalid = [
      worker.setConcurrency(8),
      worker.setConcurrency('c', 1),
      worker.setConcurrency('a', 0),
      worker.watch('state/a'),
      worker.watch('a b'),
      worker.stop().then(() => worker.resume()),
    ];
    expect(await Promise.allSettled(invalid)).toMatchObject(
      invalid.map(() => ({ reason: { name: 'InvalidQueueArgumentException' } })),
    );
    expect([worker.queues, worker.concurrency]).toEqual([['a', 'b'], 6]);
  });
});

describe.runIf(isTested('memory'))('a queue behind a long job of another queue', () => {
  useVirtualTime();

  it('runs at once with a slot per queue', async () => {
    const { workers, A, B, push, starts, started } = await setUp(await memoryServers());
    await push(A, [1, 2]);
    await workers.start({ concurrencyPerQueue: 1 });
    await starts(1);
    await push(B, [3]);
    await starts(2);
    expect(started.map(({ n }) => n)).toEqual([1, 3]);
  });

  it('is reported once, unless it is empty or paused', async () => {
    const { client, A, B, push, starts, log } = await setUp(await memoryServers());
    await push(A, [1, 2]);
    await client.workers.start({ queues: [A.queue, 'empty', 'paused', B.queue] });
    await starts(1);
    await client.admin.pause('paused');
    await push(B, [3], { queue: 'paused' });
    await push(B, [4]);
    await vi.advanceTimersByTimeAsync(13_000);
    expect(log.event('worker.queue-starved')).toHaveLength(1);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(log.event('worker.queue-starved')).toMatchObject([{ queues: [B.queue], heldBy: [A.queue] }]);
  });
});
