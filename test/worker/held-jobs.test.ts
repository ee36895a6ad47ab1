// @module-tag no-server
import { expect, test } from 'vitest';
import type { WaitOptions } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { SendingBackend } from '../support/backends/sending-backend.js';
import { deferred, eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const queues = ['a', 'b'];

/** As on SQS, a wait receives from the first queue and cannot be cancelled, and a requeue spends an attempt. */
class LongPollingBackend extends ScriptedBackend {
  constructor(readonly maxLongPolls: number) {
    super();
  }

  override get capabilities() {
    return { ...super.capabilities, freeDeferral: false };
  }

  override async waitForWork(names: readonly string[], { limit, timeoutMs }: WaitOptions) {
    for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += 50) {
      await sleep(50);
      const items = await this.inner.reserve(names.slice(0, 1), limit);
      if (items.length > 0) return items;
    }
    return [];
  }
}

const fill = (fixture: WorkerFixture, queue: string, length: number) =>
  fixture.queue.pushMany(
    Array.from({ length }, () => new LabelledJob(queue)),
    { queue },
  );

/** Gives an idle worker with one slot a job that does not end, and then a job on its other queue. */
async function busyWorker(options: object, { attempts = 0, maySend = true } = {}) {
  const fixture = new WorkerFixture(new LongPollingBackend(32));
  const gate = deferred();
  fixture.handler = () => gate.promise;
  const worker = fixture.worker({ queues, ...options });
  const ended = worker.run();
  await sleep(100);
  await fill(fixture, 'a', 1);
  await eventually('the long job', () => fixture.begun.length === 1);
  const { backend } = fixture;
  backend.store = (jobs) =>
    backend.inner.store(jobs.map((job) => ({ ...job, header: { ...job.header, attempts } })));
  await fill(fixture, 'b', 1);
  if (!maySend) backend.store = async () => [{ status: 'refused', error: new Error('Access denied.') }];
  await sleep(2_000);
  const stop = () => (worker.stop(), gate.resolve(), ended);
  return { backend, counts: () => fixture.backend.count('b'), stop };
}

test('a new job from a long poll is resent if no slot is free, which spends no attempt', async () => {
  const { backend, counts, stop } = await busyWorker({});
  expect(await counts()).toMatchObject({ ready: 1, reserved: 0 });
  expect(backend.applied).toEqual(['ack']);
  await stop();
});

test.each([
  [{}, { attempts: 1 }],
  [{ maxTimeSeconds: 8 }, { attempts: 1 }],
  [{}, { maySend: false }],
])(
  'a job that cannot be resent is held, and then goes back to other workers (%j, %j)',
  async (options, job) => {
    const { counts, stop } = await busyWorker(options, job);
    await sleep(8_000);
    expect(await counts()).toMatchObject({ reserved: 1 });
    await sleep(25_000);
    expect(await counts()).toMatchObject({ ready: 1 });
    expect(await stop()).toMatchObject({ exitCode: 0 });
  },
);

test('a worker that does not renew leases holds no job from a long poll', async () => {
  const { counts, stop } = await busyWorker({ renewLeases: false });
  expect(await counts()).toMatchObject({ ready: 1 });
  await stop();
});

test.each([32, 0])(
  'the long polls of queues with their own concurrency keep to maxJobs (maxLongPolls: %i)',
  async (maxLongPolls) => {
    const fixture = new WorkerFixture(new LongPollingBackend(maxLongPolls));
    const concurrencyByQueue = new Map(queues.map((queue) => [queue, 1]));
    const ended = fixture.worker({ queues, concurrency: 2, concurrencyByQueue, maxJobs: 1 }).run();
    await sleep(100);
    await Promise.all(queues.map((queue) => fill(fixture, queue, 1)));
    await ended;
    expect(fixture.begun).toHaveLength(1);
  },
);

test('the wait on an empty queue does not delay the last job of a run', async () => {
  const fixture = new WorkerFixture();
  const concurrencyByQueue = new Map(queues.map((queue) => [queue, 1]));
  fixture.handler = () => sleep(10);
  await fill(fixture, 'b', 10);
  const startedAt = performance.now();
  await fixture.worker({ queues, concurrency: 2, concurrencyByQueue, maxJobs: 5 }).run();
  expect(performance.now() - startedAt).toBeLessThan(500);
});

test('consumers keep to maxJobs if the run nears its end while one of them is being replaced', async () => {
  const backend = Object.assign(new SendingBackend(), { hasReadyJobs: async () => false });
  const fixture = new WorkerFixture(backend);
  const stopped = deferred();
  backend.holdStop = stopped.promise;
  const options = { queues, queuesTakeTurns: true, concurrency: 2, prefetch: 20, maxJobs: 20 };
  const ended = fixture.worker(options).run();
  await eventually('the consumers', () => backend.opened === 2);
  await fill(fixture, 'a', 10);
  await eventually('a stop', () => backend.consumers.some(({ open }) => !open));
  await fill(fixture, 'b', 9);
  await eventually('all but one job', () => fixture.begun.length === 19);
  stopped.resolve();
  await sleep(200);
  await fill(fixture, 'b', 5);
  await ended;
  expect(fixture.begun).toHaveLength(20);
});
