import { describe, expect, it, vi } from 'vitest';
import { DeferJobException, type JobDelivery, QueueConfigurationException } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { memoryServers, type Servers } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';
import { isTested } from '../support/servers.js';

type Handler = (numbers: number[], deliveries: JobDelivery[]) => unknown;

const slowWrites = (name, call) => (name === 'state.write' ? sleep(400).then(call) : call());

async function setUp(
  servers: Servers,
  { size = 10, waitSeconds = 60, Job = newJob(), ...features } = {},
  handler: Handler = () => undefined,
) {
  const opened = await openClient(servers, features);
  const calls: number[][] = [];
  const record = (jobs, deliveries) => {
    calls.push(jobs.map(({ data }) => data.n));
    return handler(calls.at(-1), deliveries);
  };
  opened.client.handle(Job, record, { chunk: { size, waitSeconds } });
  const logged = (event: string, count: number) =>
    eventually(`${count} of ${event}`, () => opened.log.event(event).length >= count);
  const sizes = () => calls.map(({ length }) => length);
  return { ...opened, workers: opened.client.workers, Job, calls, sizes, logged };
}

describeOnEachSite('chunks', (servers, backend) => {
  it('settle each job on its own, and take one slot each', async () => {
    const { client, Job, push, gate, calls, sizes, logged, log } = await setUp(
      servers,
      {},
      async (numbers) => {
        await gate.promise;
        return numbers.map((n) => (n === 3 ? new Error('no') : n * 2));
      },
    );
    const ids = await push(Job, range(30), { track: true, maxAttempts: 2, backoff: 600 });
    await client.workers.start({ concurrency: 2 });
    await eventually('two calls', () => calls.length === 2);
    await waitFor('the rest to wait', async () => (await servers.jobs.count(Job.queue)).ready === 10);
    gate.resolve();
    await Promise.all([logged('job.succeeded', 29), logged('job.released', 1)]);
    expect(sizes()).toEqual([10, 10, 10]);
    expect(log.event('job.released')).toMatchObject([{ id: ids[3], attempts: 1 }]);
    expect(await client.queue.job(ids[7]).result()).toBe(14);
  });

  it.runIf(backend === 'sqs')('stay together after a deferral', async () => {
    const { workers, Job, push, sizes, logged } = await setUp(servers, {}, () =>
      sizes().length === 1 ? Promise.reject(new DeferJobException(0)) : undefined,
    );
    await push(Job, range(10));
    await workers.start();
    await logged('job.succeeded', 10);
    expect(sizes()).toEqual([10, 10]);
  });

  it('fill up on a queue that only the push names, and run partially at shutdown', async () => {
    const { workers, Job, push, sizes, logged, log } = await setUp(servers, { size: 4 });
    const { queue } = newJob();
    const worker = await workers.start({ queues: [queue] });
    for (const n of range(6)) await push(Job, [n], { queue });
    await logged('job.succeeded', 4);
    await waitFor('the rest to arrive', async () => (await servers.jobs.count(queue)).ready === 0);
    expect(sizes()).toEqual([4]);
    // The last job may still be on its way, and then runs in a chunk of its own.
    await worker.stop();
    expect(log.event('job.succeeded')).toHaveLength(6);
  });
});

describe.runIf(isTested('memory'))('a chunk', () => {
  useVirtualTime();

  it('waits from its first job, without a slot and outside the timeout and the lease', async () => {
    const Job = newJob({ timeoutSeconds: 1, leaseSeconds: 1 });
    const { client, push, calls, logged } = await setUp(await memoryServers(), { Job, waitSeconds: 2 });
    const Plain = newJob({ queue: Job.queue });
    client.handle(Plain, () => void calls.push([]));
    await client.workers.start();
    await push(Job, [1]);
    await sleep(1_500);
    await Promise.all([push(Plain, [0]), push(Job, [2])]);
    expect(await msUntil(logged('job.succeeded', 3))).toBeCloseTo(500, -2);
    expect(calls).toEqual([[], [1, 2]]);
  });

  it.each([
    ['the call waits for it', 1, [3]],
    ['it waits for the first call', 0.1, [2, 1]],
  ])('costs no job its time if one claim is slow and %s', async (_, waitSeconds, expected) => {
    const options = { Job: newJob({ timeoutSeconds: 2 }), size: 3, waitSeconds, intercept: slowWrites };
    const { workers, Job, push, sizes, logged, log } = await setUp(await memoryServers(), options, () =>
      sleep(1_800).then(() => undefined),
    );
    await push(Job, [0, 1]);
    await push(Job, [2], { track: true });
    await workers.start();
    await logged('job.succeeded', 3);
    expect(sizes()).toEqual(expected);
    expect(log.event('job.succeeded')[0].durationMs).toBeCloseTo(1_800, -2);
    expect(log.event('job.succeeded')[2].durationMs).toBeLessThan(3_000);
  });

  it.each(['timeoutSeconds', 'leaseSeconds'])(
    'requeues a late job without an attempt if the first call hangs beyond its %s',
    async (limit) => {
      const options = { Job: newJob({ [limit]: 1, maxAttempts: 3 }), waitSeconds: 0, intercept: slowWrites };
      const { workers, Job, push, gate, logged, log } = await setUp(
        await memoryServers(),
        options,
        ([n], [{ attempts }]) => (n === 0 && attempts === 1 ? gate.promise : undefined),
      );
      await push(Job, [0]);
      const [id] = await push(Job, [1], { track: true });
      await workers.start({ concurrency: 2, timeoutGraceSeconds: 0, renewLeases: false });
      await logged('job.succeeded', 2);
      expect(log.event('job.succeeded')).toContainEqual(expect.objectContaining({ id, attempts: 1 }));
      expect(log.event('job.loop-blocked')).toEqual([]);
    },
  );

  it('leaves the handler one whole lease if the worker does not renew leases', async () => {
    const lost = deferred<number>();
    const options = { Job: newJob({ leaseSeconds: 1 }), waitSeconds: 1.5 };
    const { workers, Job, push } = await setUp(await memoryServers(), options, async (_, [{ signal }]) => {
      const calledAt = performance.now();
      await sleep(5_000, signal);
      lost.resolve(performance.now() - calledAt);
    });
    await push(Job, [0]);
    await workers.start({ renewLeases: false });
    expect(await lost.promise).toBeCloseTo(1_000, -2);
  });

  it('expires only the jobs that were late before it began to fill', async () => {
    const { workers, Job, push, calls, logged } = await setUp(await memoryServers(), { waitSeconds: 2 });
    await push(Job, [0], { expiresInSeconds: 1 });
    await sleep(1_100);
    await push(Job, [1], { expiresInSeconds: 1 });
    await workers.start();
    await Promise.all([logged('job.succeeded', 1), logged('job.failed', 1)]);
    expect(calls).toEqual([[1]]);
  });

  it.each([
    [0, 'job.succeeded'],
    [1_500, 'job.failed'],
  ])('postpones the expiry of a requeued job by its wait: after %i ms, %s', async (pauseMs, event) => {
    const { client, Job, push, gate, log } = await setUp(await memoryServers(), { waitSeconds: 2 });
    const Plain = newJob();
    client.handle(Plain, () => gate.promise);
    const [[id]] = await Promise.all([push(Job, [1], { expiresInSeconds: 1 }), push(Plain, [2])]);
    const worker = await client.workers.start({ queues: [Job.queue, Plain.queue] });
    await sleep(1_900);
    await worker.pause();
    gate.resolve();
    await sleep(pauseMs);
    await worker.resume();
    await sleep(2_100);
    expect(log.event(event).map((line) => line.id)).toContain(id);
  });

  it('fails one attempt of each job if the handler throws, and is retried as a chunk', async () => {
    const { workers, Job, push, sizes, logged, log } = await setUp(
      await memoryServers(),
      { waitSeconds: 0 },
      () => Promise.reject(new Error('no')),
    );
    await push(Job, range(10), { maxAttempts: 2 });
    await workers.start();
    await logged('job.failed', 10);
    expect(sizes()).toEqual([10, 10]);
    expect(log.event('job.failed')).toMatchObject(range(10).map(() => ({ attempts: 2 })));
  });

  it('goes on when jobs are cancelled, deferred or lose their leases', async () => {
    let lost;
    const intercept = async (name, call, [settlements]) => {
      const result = await call();
      if (name === 'reserve') lost ??= result[2]?.receipt;
      return name === 'settle'
        ? result.map((each, index) => (settlements[index].receipt === lost ? { status: 'stale' } : each))
        : result;
    };
    const aborted = deferred<boolean[]>();
    const options = { Job: newJob({ leaseSeconds: 3 }), size: 5, intercept };
    const { client, Job, push, calls, logged, log } = await setUp(
      await memoryServers(),
      options,
      async (numbers, deliveries) => {
        await client.queue.job(ids[1]).cancel();
        await eventually('two aborts', () => deliveries[0].signal.aborted && deliveries[1].signal.aborted);
        aborted.resolve(deliveries.map(({ signal }) => signal.aborted));
        return numbers.map((n) => n === 3 && new DeferJobException(600));
      },
    );
    const ids = await push(Job, range(4), { track: true });
    await client.workers.start();
    await sleep(20);
    await client.queue.job(ids[0]).cancel();
    const [id] = await push(Job, [4]);
    expect(await aborted.promise).toEqual([true, true, false, false]);
    await Promise.all([
      logged('job.cancelled', 2),
      logged('job.deferred', 1),
      logged('job.settlement-lost', 1),
    ]);
    expect(calls).toEqual([[1, 2, 3, 4]]);
    expect(log.event('job.succeeded')).toMatchObject([{ id }]);
  });

  it('never mixes groups, and holds few jobs however many groups wait', async () => {
    const servers = await memoryServers();
    const { workers, Job, push, calls, logged, gate } = await setUp(
      servers,
      { waitSeconds: 0.1 },
      () => gate.promise,
    );
    for (const group of range(50)) await push(Job, range(3, group * 10), { group });
    await workers.start();
    await sleep(200);
    expect((await servers.jobs.count(Job.queue)).reserved).toBeLessThanOrEqual(30);
    gate.resolve();
    await logged('job.succeeded', 150);
    for (const call of calls) expect(new Set(call.map((n) => Math.floor(n / 10))).size).toBe(1);
  });

  it('waits for no more jobs than a limit allows', async () => {
    const Job = newJob();
    const servers = await memoryServers({ limits: { [Job.queue]: { concurrency: 3 } } });
    const { workers, push, sizes, logged } = await setUp(servers, { Job });
    await push(Job, range(9));
    await workers.start({ concurrency: 2 });
    await logged('job.succeeded', 9);
    expect(sizes()).toEqual([3, 3, 3]);
  });

  it.each([
    ['runs after it at shutdown', 'stop', [[1]]],
    ['is requeued by a pause', 'pause', []],
  ])('whose slot another job has taken %s', async (_, method, expected) => {
    const servers = await memoryServers();
    const { client, Job, push, calls, gate } = await setUp(servers);
    const Plain = newJob();
    client.handle(Plain, () => gate.promise);
    await Promise.all([push(Job, [1]), push(Plain, [2])]);
    const worker = await client.workers.start({ queues: [Job.queue, Plain.queue] });
    await sleep(20);
    await Promise.all([worker[method](), sleep(20).then(gate.resolve)]);
    await worker.stop();
    expect(calls).toEqual(expected);
    expect(await servers.jobs.count(Job.queue)).toMatchObject({ ready: 1 - expected.length, reserved: 0 });
  });

  it('counts as one abandoned slot when it ignores its timeout', async () => {
    const { workers, Job, push, logged, gate } = await setUp(
      await memoryServers(),
      { Job: newJob({ timeoutSeconds: 0.1 }) },
      ([first]) => (first === 0 ? gate.promise : undefined),
    );
    await push(Job, range(10));
    const worker = await workers.start({ concurrency: 2, timeoutGraceSeconds: 0 });
    await logged('job.failed', 10);
    await push(Job, range(10, 10));
    await logged('job.succeeded', 10);
    expect(workers.list()).toEqual([worker]);
  });

  it('costs the others no attempt if the handler ends on the signal of a cancelled job', async () => {
    const { client, Job, push, calls, logged } = await setUp(
      await memoryServers(),
      { waitSeconds: 0 },
      async ([first], [{ id, signal }]) => {
        if (first !== 0) return;
        await client.queue.job(id).cancel();
        await sleep(60_000, signal);
        signal.throwIfAborted();
      },
    );
    await push(Job, range(3), { track: true });
    await client.workers.start();
    await logged('job.succeeded', 2);
    expect(calls).toEqual([
      [0, 1, 2],
      [1, 2],
    ]);
  });

  it('does not wait when several groups have used up the limit of their queue', async () => {
    const Job = newJob();
    const { workers, push, logged } = await setUp(
      await memoryServers({ limits: { [Job.queue]: { concurrency: 10 } } }),
      { Job },
    );
    for (const group of range(2)) await push(Job, range(30), { group });
    await workers.start();
    expect(await msUntil(logged('job.succeeded', 50))).toBeLessThan(1_000);
  });

  it('that was abandoned does not hold up a redelivered job', async () => {
    const [servers, Job] = [await memoryServers(), newJob({ timeoutSeconds: 0.1, leaseSeconds: 1 })];
    const { workers, push, gate, logged, calls } = await setUp(servers, { Job, waitSeconds: 0 }, ([n]) =>
      n === 1 ? gate.promise : undefined,
    );
    await push(Job, [0, 1]);
    await servers.jobs.reserve([Job.queue], 1);
    await workers.start({ concurrency: 2, timeoutGraceSeconds: 0 });
    await logged('job.succeeded', 1);
    expect(calls).toEqual([[1], [0]]);
  });

  it.each([
    { concurrency: 1, maxAttempts: 1, isPlain: false },
    { concurrency: 4, maxAttempts: 1, isPlain: false },
    { concurrency: 4, maxAttempts: 3, isPlain: false },
    { concurrency: 1, maxAttempts: 1, isPlain: true },
  ])(
    'leaves only the job that crashes its workers at the crash limit: %j',
    async ({ concurrency, maxAttempts, isPlain }) => {
      const [servers, Job, Plain] = [
        await memoryServers(),
        newJob({ leaseSeconds: 1 }),
        newJob({ leaseSeconds: 1 }),
      ];
      const done = new Set();
      const crashes = maxAttempts + 3;
      for (const round of range(crashes + 1)) {
        let isDead = false;
        const intercept = (_, call) => (isDead ? new Promise(() => {}) : call());
        const run = (numbers) => {
          isDead ||= numbers.includes(4);
          if (!isDead) for (const n of numbers) done.add(n);
        };
        const { client, push, logged } = await setUp(servers, { Job, waitSeconds: 0.05, intercept }, run);
        client.handle(Plain, ({ data }) => run([data.n]));
        if (round === 0) {
          await push(Job, range(4));
          await push(isPlain ? Plain : Job, [4], { maxAttempts, queue: Job.queue });
          await push(Job, range(20, 5));
        }
        await client.workers.start({ concurrency, shutdownTimeoutSeconds: 0 });
        await (round < crashes ? eventually('the crash', () => isDead) : logged('job.failed', 1));
        if (round === crashes) await eventually('the other jobs', () => done.size === 24);
        await Promise.all([client.close(), vi.advanceTimersByTimeAsync(3_000)]);
      }
      expect(await servers.jobs.count(Job.queue)).toMatchObject({ failed: 1, ready: 0 });
    },
  );

  it.each([
    ['ordered groups', { perGroup: { concurrency: 1, ordered: true } }, {}],
    ['no crash allowance', {}, { crashAllowance: 0 }],
  ])('is rejected with %s', async (_, limits, options) => {
    const Job = newJob();
    const { workers } = await setUp(await memoryServers({ limits: { [Job.queue]: limits } }), { Job });
    await expect(workers.start(options)).rejects.toThrow(QueueConfigurationException);
  });
});
