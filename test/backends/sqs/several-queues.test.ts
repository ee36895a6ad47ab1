// @module-tag release
// The tests wait for real polls.
import { describe, expect, it, onTestFinished } from 'vitest';
import type { WorkerOptions } from '../../../lib/worker/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { newQueueName, openSqs, type OpenSqsOptions, useEmulator } from '../../support/sqs/queue.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

describe.runIf(isTested('sqs'))('a worker of several SQS queues', () => {
  const emulator = useEmulator();

  async function open(options: OpenSqsOptions = { waitTimeSeconds: 1 }) {
    const { backend, gateway, connection, queue: high } = await openSqs(emulator, options);
    const [mid, low] = [newQueueName(), newQueueName()];
    await Promise.all([mid, low].map((queue) => emulator.createQueue(queue)));
    const queues = [high, mid, low];
    const fixture = new WorkerFixture(backend);
    const start = (given: Partial<WorkerOptions> = {}) => {
      const worker = fixture.worker({ queues, ...given });
      onTestFinished(() => worker.forceStop());
      return { worker, run: worker.run() };
    };
    /** How many seconds each receive from the queue was allowed to wait. */
    const waits = (queue: string): number[] =>
      gateway
        .callsOf('ReceiveMessage')
        .filter(({ input }) => String(input.QueueUrl).endsWith(queue))
        .map(({ input }) => Number(input['WaitTimeSeconds']));
    const longPolls = (count: number) =>
      eventually('long polls', () => queues.every((queue) => waits(queue).filter(Boolean).length >= count));
    const fill = (queue: string, length: number) =>
      Promise.all(Array.from({ length }, () => fixture.push(queue, { queue })));
    const total = async (state: 'ready' | 'inflight'): Promise<number> => {
      const contents = await Promise.all(queues.map((queue) => emulator.inspect(queue)));
      return contents.flatMap((each) => each?.[state] ?? []).length;
    };
    const begun = (count: number) => eventually(`${count} jobs`, () => fixture.begun.length >= count);
    return {
      high,
      mid,
      low,
      queues,
      gateway,
      connection,
      fixture,
      start,
      waits,
      longPolls,
      fill,
      total,
      begun,
    };
  }

  it.each([false, true])('only long-polls while idle (concurrency per queue: %s)', async (hasLimit) => {
    const { high, low, queues, start, waits, longPolls, fill, begun } = await open();
    start({ concurrency: 3, concurrencyByQueue: new Map(hasLimit ? [[high, 1]] : []) });
    await longPolls(2);
    for (const queue of queues) expect(waits(queue).slice(0, 3)).toEqual([0, 1, 1]);
    await fill(low, 1);
    await begun(1);
  });

  it.each([
    [25, 20],
    [12, 7],
  ])('with a shutdown timeout of %i s, long-polls for %i s', async (shutdownTimeoutSeconds, seconds) => {
    const { low, queues, start, waits, longPolls, fill, begun } = await open({ idlePollSeconds: 20 });
    const { worker, run } = start({ concurrency: 3, pollTimeoutSeconds: 20, shutdownTimeoutSeconds });
    await longPolls(1);
    expect(waits(low)).toEqual([0, seconds]);
    worker.stop();
    await Promise.all(queues.map((queue) => fill(queue, 1)));
    await begun(3);
    expect(await run).toMatchObject({ exitCode: 0 });
  });

  it('keeps the short wait of pop(), which sees only its first queue meanwhile', async () => {
    const { high, queues, connection, waits, fill, total } = await open({ idlePollSeconds: 20 });
    const popping = connection.pop(0, queues, new AbortController().signal);
    await eventually('the wait', () => waits(high).length === 2);
    await fill(high, 2);
    await popping;
    expect(queues.map(waits)).toEqual([[0, 5], [0], [0]]);
    expect(await total('inflight')).toBe(1);
  });

  it('drains backlogs in the order of its list, and does not poll the empty queue for each job', async () => {
    const { high, mid, low, fixture, start, waits, fill, begun } = await open();
    await Promise.all([fill(low, 10), fill(mid, 10)]);
    start();
    await begun(20);
    expect(fixture.begun).toEqual([mid, low].flatMap((queue) => Array.from({ length: 10 }, () => queue)));
    expect(waits(high).length).toBeLessThan(10);
  });

  it('leaves sockets for its settlements when it has very many queues', async () => {
    const { low, queues, start, waits, fill, total } = await open({ idlePollSeconds: 20 });
    const many = Array.from({ length: 60 }, newQueueName);
    await Promise.all(many.map((queue) => emulator.createQueue(queue)));
    await fill(low, 1);
    start({ queues: [...many, ...queues], pollTimeoutSeconds: 1 });
    await waitFor('the ack', async () => (await total('ready')) + (await total('inflight')) === 0);
    expect(many.filter((queue) => waits(queue).some(Boolean)).length).toBeLessThan(50);
  });

  it('lets the queues take turns if it has no list', async () => {
    const { queues, fixture, start, fill, begun } = await open();
    await Promise.all(queues.map((queue) => fill(queue, 5)));
    start({ queuesTakeTurns: true });
    await begun(6);
    expect(new Set(fixture.begun.slice(0, 6)).size).toBe(3);
  });

  it('hands a job that it has no slot for to another worker, on its first attempt', async () => {
    const { high, low, fixture, start, longPolls, fill, begun } = await open({ waitTimeSeconds: 5 });
    const gate = deferred();
    const attempts: number[] = [];
    fixture.handler = (delivery) => (attempts.push(delivery.attempts), gate.promise);
    start();
    await longPolls(1);
    await fill(high, 1);
    await begun(1);
    await fill(low, 1);
    start();
    await begun(2);
    gate.resolve();
    expect(attempts).toEqual([1, 1]);
  });

  /** Returns a worker with one slot that runs one job and holds two more, whose copies are rejected. */
  async function holdTwoJobs(options: OpenSqsOptions = {}) {
    const sqs = await open(options);
    const { backend } = sqs.fixture;
    const [store, pushed] = [backend.store.bind(backend), new Set()];
    backend.store = async ([job]) => {
      if (pushed.has(job.id)) return [{ status: 'refused', error: new Error('Access denied.') }];
      pushed.add(job.id);
      return store([job]);
    };
    const gate = deferred();
    const attempts: number[] = [];
    sqs.fixture.handler = (delivery) => (attempts.push(delivery.attempts), gate.promise);
    const started = sqs.start();
    await sqs.longPolls(1);
    await Promise.all(sqs.queues.map((queue) => sqs.fill(queue, 2)));
    await waitFor('three receives', async () => (await sqs.total('inflight')) === 3);
    await sqs.begun(1);
    return { ...sqs, ...started, gate, attempts };
  }

  it('runs the jobs that it holds before it stops, on their first attempt', async () => {
    const { worker, run, gate, attempts, total } = await holdTwoJobs();
    expect(attempts).toEqual([1]);
    worker.stop();
    gate.resolve();
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(attempts).toEqual([1, 1, 1]);
    expect([await total('ready'), await total('inflight')]).toEqual([3, 0]);
  });

  it('requeues the jobs that it holds at a forced stop', async () => {
    const { worker, attempts, total } = await holdTwoJobs();
    await worker.forceStop();
    await waitFor('the requeues', async () => (await total('ready')) === 6);
    expect(attempts).toEqual([1]);
  });

  it('renews the leases of the jobs that it holds', { tags: ['release'] }, async () => {
    const { queues, gateway } = await holdTwoJobs({ leaseSeconds: 6 });
    await eventually('a renewal on each queue', () => {
      const renewed = gateway.callsOf('ChangeMessageVisibilityBatch').map(({ input }) => input.QueueUrl);
      return new Set(renewed).size === queues.length;
    });
  });

  it.each([
    [2, false],
    [5, false],
    [5, true],
  ])('receives no more than maxJobs = %i (concurrency per queue: %s)', async (maxJobs, hasLimit) => {
    const { high, low, queues, fixture, start, waits, fill, total } = await open();
    const { run } = start({
      concurrency: 4,
      maxJobs,
      concurrencyByQueue: new Map(hasLimit ? [[high, 1]] : []),
    });
    await eventually('the first poll', () => waits(low).length > 0);
    await Promise.all(queues.map((queue) => fill(queue, 5)));
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(fixture.begun.length).toBe(maxJobs);
    expect(await total('ready')).toBe(15 - maxJobs);
  });
});
