import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { type Queue, QueueAdmin, QueueConsumer } from '../../../lib/api/index.js';
import { Work } from '../../support/apps/work.job.js';
import type { ProcessFixture } from '../../support/processes/process-fixture.js';
import { newPostgresFixture } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import type { WorkerProcess } from '../../support/processes/worker-process.js';

// Several processes start one after another, on a machine that may be busy.
vi.setConfig({ testTimeout: 180_000 });

/** Long enough that no worker renews it: the tests end it, as a stall of the worker would. */
const LEASE_SECONDS = 3_600;

let fixture: ProcessFixture;
let queue: Queue;

beforeEach(async () => {
  fixture = await newPostgresFixture();
  queue = await fixture.open(LEASE_SECONDS);
});

afterEach(() => fixture.close());

function startWorker(holdFile: string): WorkerProcess {
  return fixture.startWorker('work-worker', {
    leaseSeconds: LEASE_SECONDS,
    holdFile,
    args: ['--queue=work', '--concurrency=1'],
  });
}

/** A job that a stalled worker believes to hold, that failed for good meanwhile and was retried from the failed store. */
async function retriedBehindItsBack(): Promise<{ readonly id: string; readonly sleeper: WorkerProcess }> {
  const id = await queue.push(new Work(0, 'hold'));
  const sleeper = startWorker('hold-sleeper');
  await fixture.seen('start', 1, sleeper.pid);
  await fixture.expireLeases();
  const consumer = new QueueConsumer(queue);
  const again = await consumer.pop(45, ['work']);
  if (again === null) throw new Error('Expected the job of the stalled worker to come back after its lease.');
  expect(again).toMatchObject({ id, attempts: 2 });
  await consumer.fail(again, new Error('given up on'));
  expect(await new QueueAdmin(queue).failed.retry(id)).toBe('retried');
  return { id, sleeper };
}

describe.runIf(isTested('postgres'))(
  'a job that is retried from the failed store while a stalled worker holds its first delivery',
  () => {
    it('is not touched by the late ack while another worker runs it again', async () => {
      const { id, sleeper } = await retriedBehindItsBack();
      const successor = startWorker('hold-successor');
      const [retried] = await fixture.seen('start', 1, successor.pid);
      expect(retried).toMatchObject({ id, attempt: 1 });
      fixture.letGo('hold-sleeper');
      await fixture.seen('JobSettlementLost', 1, sleeper.pid);
      expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 1, failed: 0 });
      fixture.letGo('hold-successor');
      await fixture.seen('JobSucceeded', 1, successor.pid);
      expect(fixture.lines('JobSucceeded')).toHaveLength(1);
      expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 0, failed: 0 });
    });

    it('is not taken away by the late ack while it waits, and is delivered afterwards', async () => {
      const { id, sleeper } = await retriedBehindItsBack();
      fixture.letGo('hold-sleeper');
      await fixture.seen('JobSettlementLost', 1, sleeper.pid);
      // The sleeper goes on working, so it is the one that meets the retried job now.
      await fixture.seen('JobSucceeded', 1, sleeper.pid);
      expect(fixture.lines('start')).toMatchObject([
        { id, attempt: 1 },
        { id, attempt: 1 },
      ]);
      expect(fixture.lines('JobSucceeded')).toHaveLength(1);
      expect(fixture.lines('JobSettlementLost')).toHaveLength(1);
      expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 0, failed: 0 });
    });
  },
);

describe.runIf(isTested('postgres'))('a worker that stalled past its lease', () => {
  it('gets a stale settlement, which changes nothing', async () => {
    await queue.push(new Work(0, 'hold'));
    const sleeper = startWorker('hold');
    await fixture.seen('start');
    await fixture.expireLeases();
    const consumer = new QueueConsumer(queue);
    const again = await consumer.pop(45, ['work']);
    if (again === null) throw new Error('Expected the job to be redelivered after its lease.');
    fixture.letGo();
    await fixture.seen('JobSettlementLost', 1, sleeper.pid);
    expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 1 });
    await consumer.ack(again);
    expect(fixture.lines('JobSucceeded')).toEqual([]);
    expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 0 });
  });
});
