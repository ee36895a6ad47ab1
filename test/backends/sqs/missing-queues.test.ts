import { describe, expect, it } from 'vitest';
import { ServerRefused } from '../../../lib/contract/index.js';
import { eventually } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { refuses } from '../../support/sqs/faults.js';
import { idOf, newJob, newQueueName, openSqs, useEmulator } from '../../support/sqs/queue.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

const wait = { timeoutMs: 1_000, limit: 1, signal: new AbortController().signal };

describe.runIf(isTested('sqs'))('one missing queue among several on SQS', () => {
  const emulator = useEmulator();

  it('is reported once, and again if it was created and deleted', async () => {
    const { backend, queue, warnings, advance } = await openSqs(emulator);
    const late = newQueueName();
    const sweep = async (): Promise<void> => {
      expect(await backend.reserve([late, queue], 1)).toEqual([]);
      await advance(10);
    };
    for (let times = 0; times < 3; times += 1) await sweep();
    expect(warnings).toEqual([expect.stringContaining(late)]);
    expect(warnings[0]).toContain('--queue');
    await emulator.createQueue(late);
    await sweep();
    expect(warnings.length).toBe(1);
    await emulator.deleteQueue(late);
    for (let times = 0; times < 3; times += 1) await sweep();
    expect(warnings.length).toBe(2);
  });

  it('is polled only occasionally, so that the other queues run at full speed', async () => {
    const { backend, queue, gateway, advance } = await openSqs(emulator);
    const missing = newQueueName();
    for (let times = 0; times < 5; times += 1) await backend.reserve([missing, queue], 1);
    expect(gateway.callsOf('ReceiveMessage').length).toBe(5);
    expect(gateway.callsOf('GetQueueUrl').length).toBe(2);
    await advance(10);
    await backend.reserve([missing, queue], 1);
    expect(gateway.callsOf('GetQueueUrl').length).toBe(3);
  });

  it('is skipped by the long poll', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    const missing = newQueueName();
    const job = newJob({ queue });
    await backend.store([job]);
    expect((await backend.waitForWork([missing, queue], wait)).map(idOf)).toEqual([job.id]);
    const asked = gateway.callsOf('GetQueueUrl').length;
    await backend.store([newJob({ queue })]);
    await backend.waitForWork([missing, queue], wait);
    expect(gateway.callsOf('GetQueueUrl').length).toBe(asked);
  });

  it('is treated like a queue that rejects requests for another reason', async () => {
    const { backend, queue, gateway, warnings } = await openSqs(emulator);
    const forbidden = newQueueName();
    await emulator.createQueue(forbidden);
    gateway.next(['GetQueueUrl'], refuses(403, 'AccessDenied'));
    expect(await backend.reserve([forbidden, queue], 1)).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining(forbidden)]);
    expect(warnings[0]).toContain('AccessDenied');
  });

  it('is an error if every other queue is unavailable too', async () => {
    const { backend, warnings } = await openSqs(emulator);
    const [a, b] = [newQueueName(), newQueueName()];
    for (let times = 0; times < 2; times += 1) {
      await expect(backend.reserve([a, b], 1)).rejects.toThrow(ServerRefused);
      await expect(backend.reserve([a, b], 1)).rejects.toThrow(a);
      await expect(backend.waitForWork([a, b], wait)).rejects.toThrow(a);
    }
    expect(warnings).toEqual([]);
  });

  it('is not an outage for a worker', async () => {
    const { backend, queue, warnings } = await openSqs(emulator, { waitTimeSeconds: 1 });
    const missing = newQueueName();
    const fixture = new WorkerFixture(backend);
    const run = fixture.worker({ queues: [missing, queue], maxJobs: 2, maxConnectionFailures: 1 }).run();
    await fixture.push('a', { queue });
    await eventually('the first job', () => fixture.begun.length === 1);
    await fixture.push('b', { queue });
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(fixture.logged('worker.connection-lost')).toEqual([]);
    expect(warnings.length).toBe(1);
  });
});
