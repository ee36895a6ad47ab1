// On AWS, a receive that does not wait asks only some servers, and can miss every message of a small queue.
import { describe, expect, it, onTestFinished } from 'vitest';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { deferred, eventually } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { newJob, newQueueName, openSqs, useEmulator } from '../../support/sqs/queue.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

describe.runIf(isTested('sqs'))('when short polls miss a small queue', () => {
  const emulator = useEmulator();

  async function open() {
    const { backend, gateway, queue: high } = await openSqs(emulator, { waitTimeSeconds: 1 });
    const [mid, low] = [newQueueName(), newQueueName()];
    await Promise.all([mid, low].map((queue) => emulator.createQueue(queue)));
    gateway.every(['ReceiveMessage'], async ({ input }, pass) =>
      input['WaitTimeSeconds'] || input.QueueUrl?.endsWith(low) ? pass() : { status: 200, body: {} },
    );
    const fixture = new WorkerFixture(backend);
    const queues = { high, mid, low };
    const push = async (...labels: (keyof typeof queues)[]) => {
      for (const label of labels) await fixture.push(label, { queue: queues[label] });
    };
    return { gateway, fixture, queues, push };
  }

  it.each([1, 2])('the jobs of higher queues that were seen go first, with %i slots', async (concurrency) => {
    const { gateway, fixture, queues, push } = await open();
    await push('low', 'low', 'low', 'low');
    const gate = deferred();
    fixture.handler = () => gate.promise;
    const worker = fixture.worker({ queues: Object.values(queues), concurrency });
    onTestFinished(() => worker.forceStop());
    void worker.run();
    await eventually('busy slots', () => fixture.begun.length === concurrency);
    await push('high', 'mid', 'high', 'high');
    await eventually('the resent jobs', () => gateway.callsOf('DeleteMessageBatch').length === 2);

    gate.resolve();

    await eventually('all jobs', () => fixture.begun.length === 8);
    expect(fixture.begun.slice(concurrency, concurrency + 4)).toEqual(['high', 'high', 'high', 'mid']);
  });

  it('jobs that trickle in reach the worker before their lease ends, and no lower one goes first', async () => {
    const { backend, gateway, queue, advance } = await openSqs(emulator, { leaseSeconds: 9 });
    const low = newQueueName();
    await emulator.createQueue(low);
    await backend.store([newJob({ queue: low }), ...Array.from({ length: 12 }, () => newJob({ queue }))]);
    await backend.settle(
      (await backend.reserve([queue], 1)).map(({ receipt }) => SETTLEMENTS.release(receipt)),
    );
    let seconds = 0;
    gateway.every(['ReceiveMessage'], async ({ input }, pass) => {
      if (input.QueueUrl?.endsWith(low)) return pass();
      if (!input['WaitTimeSeconds']) return { status: 200, body: {} };
      seconds += 1;
      await advance(1);
      return pass({ ...input, MaxNumberOfMessages: 1 });
    });
    const items = await backend.reserve([queue, low], 12);
    expect(new Set(items.map((item) => item.queue))).toEqual(new Set([queue]));
    expect(seconds).toBeLessThan(9 / 2);
  });

  it('a single run finds the job of the highest queue that has one', async () => {
    const { fixture, queues, push } = await open();
    await push('low', 'mid');
    await fixture.worker({ queues: Object.values(queues), once: true }).run();
    expect(fixture.begun).toEqual(['mid']);
  });
});
