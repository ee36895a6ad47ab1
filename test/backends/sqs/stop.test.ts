import { describe, expect, it, onTestFinished } from 'vitest';
import { LeaseLostException } from '../../../lib/contract/index.js';
import type { QueueWorker, WorkerOptions } from '../../../lib/worker/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { refuses } from '../../support/sqs/faults.js';
import type { SqsGateway, SqsRule } from '../../support/sqs/gateway.js';
import {
  newQueueName,
  openSqs,
  type OpenSqsOptions,
  type SqsFixture,
  useEmulator,
} from '../../support/sqs/queue.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';

/** Keeps the first long poll at the gateway until `release()`. It then returns what is in the queue, without waiting. */
function holdLongPoll(gateway: SqsGateway): { readonly begun: Promise<void>; release(): void } {
  const [begun, released] = [deferred(), deferred()];
  const rule: SqsRule = async ({ input }, pass) => {
    if (Number(input['WaitTimeSeconds']) > 0) {
      begun.resolve();
      await released.promise;
    } else gateway.next(['ReceiveMessage'], rule);
    return pass({ ...input, WaitTimeSeconds: 0 });
  };
  gateway.next(['ReceiveMessage'], rule);
  return { begun: begun.promise, release: () => released.resolve() };
}

describe.runIf(isTested('sqs'))('a worker on SQS', () => {
  const emulator = useEmulator();

  /** Returns a running worker for the test's queue. */
  async function openWorker(
    options: OpenSqsOptions = {},
    workerOptions: Partial<WorkerOptions> = {},
  ): Promise<
    SqsFixture & { readonly fixture: WorkerFixture<SqsFixture['backend']>; readonly worker: QueueWorker }
  > {
    const sqs = await openSqs(emulator, options);
    const fixture = new WorkerFixture(sqs.backend);
    const worker = fixture.worker({ queues: [sqs.queue], ...workerOptions });
    onTestFinished(() => worker.forceStop());
    return { ...sqs, fixture, worker };
  }

  const receives = (gateway: SqsGateway): number => gateway.callsOf('ReceiveMessage').length;

  it('finishes its receive at shutdown, and starts no other', async () => {
    const { gateway, queue, worker } = await openWorker();
    const poll = holdLongPoll(gateway);
    const run = worker.run();
    await poll.begun;
    const before = receives(gateway);
    worker.stop();
    poll.release();
    expect((await run).exitCode).toBe(0);
    expect(receives(gateway)).toBe(before);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  it('runs the jobs of its last receive at shutdown', async () => {
    const { gateway, queue, worker, fixture } = await openWorker();
    const poll = holdLongPoll(gateway);
    const run = worker.run();
    await poll.begun;
    const before = receives(gateway);
    worker.stop();
    await fixture.push('late', { queue });
    poll.release();
    expect((await run).exitCode).toBe(0);
    expect(fixture.begun).toEqual(['late']);
    expect(receives(gateway)).toBe(before);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  it('requeues the jobs of its last receive at a forced shutdown', async () => {
    const { gateway, queue, worker, fixture } = await openWorker();
    const poll = holdLongPoll(gateway);
    const run = worker.run();
    await poll.begun;
    await worker.forceStop();
    expect((await run).exitCode).toBe(1);
    await fixture.push('late', { queue });
    poll.release();
    await waitFor('the job to be requeued', async () => {
      const held = await emulator.inspect(queue);
      return held?.ready.find(({ approximateReceiveCount }) => approximateReceiveCount === 1);
    });
    expect(fixture.begun).toEqual([]);
    expect(gateway.callsOf('ChangeMessageVisibilityBatch').at(-1)?.input.Entries).toMatchObject([
      { VisibilityTimeout: 0 },
    ]);
  });

  it('requeues its running jobs at a forced shutdown', async () => {
    const { queue, worker, fixture } = await openWorker();
    const begun = deferred();
    fixture.handler = () => {
      begun.resolve();
      return new Promise(() => undefined);
    };
    await fixture.push('endless', { queue });
    const run = worker.run();
    await begun.promise;
    await worker.forceStop();
    expect((await run).exitCode).toBe(1);
    await waitFor(
      'the job to be given back',
      async () => (await emulator.inspect(queue))?.ready.length === 1,
    );
  });

  it('runs many jobs at a time, each once, and settles them in batches', async () => {
    const { gateway, queue, worker, fixture } = await openWorker({ waitTimeSeconds: 1 }, { concurrency: 50 });
    await Promise.all(Array.from({ length: 200 }, (_, index) => fixture.push(String(index), { queue })));
    const run = worker.run();
    await eventually('all to be run', () => fixture.begun.length >= 200);
    worker.stop();
    await run;
    expect(new Set(fixture.begun).size).toBe(200);
    expect(fixture.begun.length).toBe(200);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
    expect(gateway.callsOf('DeleteMessageBatch').length).toBeLessThan(100);
    const most = Math.max(
      ...gateway.callsOf('DeleteMessageBatch').map(({ input }) => input.Entries?.length ?? 0),
    );
    expect(most).toBeLessThanOrEqual(10);
  });

  it('deletes a finished job after an outage that outlasts the retries of one call', async () => {
    const { gateway, queue, worker, fixture } = await openWorker({}, { maxJobs: 1 });
    for (let failures = 0; failures < 5; failures += 1) {
      gateway.next(['DeleteMessageBatch'], refuses(500, 'InternalError'));
    }
    await fixture.push('a', { queue });
    expect((await worker.run()).exitCode).toBe(0);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  it('fails a chain whose next job has a queue name that is too long, and does not stop', async () => {
    const { queue, worker, fixture } = await openWorker({ queuePrefix: 'shop-' }, { maxJobs: 1 });
    await fixture.queue.chain([
      { job: new LabelledJob('a'), queue },
      { job: new LabelledJob('b'), queue: 'q'.repeat(80) },
    ]);
    expect((await worker.run()).exitCode).toBe(0);
    expect(fixture.logged('job.failed')).toMatchObject([{ error: expect.stringContaining('80') }]);
  });

  it('fails a chain whose next job is too large for its queue, and does not stop', async () => {
    const { queue, worker, fixture } = await openWorker({}, { maxJobs: 1 });
    const small = newQueueName();
    await emulator.createQueue(small, { MaximumMessageSize: '1024' });
    await fixture.queue.chain([
      { job: new LabelledJob('a'), queue },
      { job: new LabelledJob('x'.repeat(2_000)), queue: small },
    ]);
    expect((await worker.run()).exitCode).toBe(0);
    expect(fixture.logged('job.failed')).toMatchObject([{ error: expect.stringContaining('1024') }]);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  // The renewals must beat a lease of three real seconds.
  it('renews the visibility of a job that takes longer than its lease', { tags: ['release'] }, async () => {
    const { gateway, queue, worker, fixture } = await openWorker({ leaseSeconds: 3 });
    const done = deferred();
    fixture.handler = () => done.promise;
    await fixture.push('long', { queue });
    const run = worker.run();
    await eventually('four renewals', () => gateway.callsOf('ChangeMessageVisibilityBatch').length >= 4);
    done.resolve();
    await eventually('its settlement', () => gateway.callsOf('DeleteMessageBatch').length === 1);
    worker.stop();
    await run;
    expect(fixture.begun).toEqual(['long']);
  });

  // The renewals must beat a lease of four real seconds.
  it('aborts its job when the 12 hours end', { tags: ['release'] }, async () => {
    const { queue, worker, fixture, advance, gateway } = await openWorker({ leaseSeconds: 4 });
    const aborted = deferred<unknown>();
    const begun = deferred();
    fixture.handler = (delivery) => {
      begun.resolve();
      return new Promise((resolve) => {
        delivery.signal.addEventListener('abort', () => {
          aborted.resolve(delivery.signal.reason);
          resolve(undefined);
        });
      });
    };
    await fixture.push('endless', { queue });
    const run = worker.run();
    await begun.promise;
    await eventually('a renewal', () => gateway.callsOf('ChangeMessageVisibilityBatch').length >= 1);
    await advance(43_200 - 0.1);
    const reason = (await aborted.promise) as Error;
    expect(reason).toBeInstanceOf(LeaseLostException);
    expect(String(reason.cause)).toMatch(/\b12\b/);
    worker.stop();
    await run;
  });
});
