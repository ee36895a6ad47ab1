// @module-tag no-server
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type Queue, QueueConsumer } from '../../../lib/api/index.js';
import { Work, type WorkKind } from '../../support/apps/work.job.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import type { WorkerProcess } from '../../support/processes/worker-process.js';
import { waitFor } from '../../support/eventually.js';

let fixture: ProcessFixture;
let queue: Queue;

beforeEach(() => {
  fixture = new ProcessFixture();
});

afterEach(() => fixture.close());

async function open(leaseSeconds: number): Promise<void> {
  queue = await fixture.open(leaseSeconds);
}

function startWorker(leaseSeconds: number): WorkerProcess {
  return fixture.startWorker('work-worker', {
    leaseSeconds,
    args: ['--queue=work', '--shutdown-timeout=600'],
  });
}

async function pushAll(count: number, kindOf: (n: number) => WorkKind): Promise<void> {
  await queue.pushMany(Array.from({ length: count }, (_, n) => new Work(n, kindOf(n))));
}

describe('workers in processes of their own', () => {
  // Release tier: a volume test with six processes.
  it(
    'run 600 jobs of one file exactly once each, six of them side by side',
    { tags: ['release'], timeout: 240_000 },
    async () => {
      await open(90);
      const six = Array.from({ length: 6 }, () => startWorker(90));
      await waitFor(
        'all workers to start',
        () => six.every((worker) => worker.hasLogged('worker.started')),
        120_000,
      );
      await pushAll(600, () => 'quick');
      await waitFor('an empty queue', async () => (await queue.size('work')) === 0, 60_000);
      await fixture.seen('JobSucceeded', 600);
      for (const worker of six) worker.signal('SIGTERM');
      expect(await Promise.all(six.map((worker) => worker.exit()))).toEqual([0, 0, 0, 0, 0, 0]);
      const started = fixture.lines('start').map((line) => line.n);
      expect(started).toHaveLength(600);
      expect(new Set(started).size).toBe(600);
      expect(new Set(fixture.lines('start').map((line) => line.pid)).size).toBeGreaterThan(1);
    },
  );

  it('give a job of a killed worker to another one, as its second attempt', async () => {
    await open(90);
    await pushAll(1, () => 'hold');
    const first = startWorker(90);
    await fixture.seen('start');
    first.signal('SIGKILL');
    await first.exit();
    await fixture.expireLeases();
    startWorker(90);
    const [, second] = await fixture.seen('start', 2);
    expect(second).toMatchObject({ n: 0, attempt: 2 });
    fixture.letGo();
    await fixture.seen('JobSucceeded');
    expect(await queue.counts('work')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
  });
});

describe('a worker that is stopped during a job', () => {
  it('finishes and settles the job with the providers of the application still open, and exits with 0', async () => {
    await open(90);
    await pushAll(2, () => 'hold');
    const worker = startWorker(90);
    await fixture.seen('start');
    worker.signal('SIGTERM');
    await waitFor('the stop in the log', () => worker.hasLogged('worker.stopping'));
    fixture.letGo();
    expect(await worker.exit()).toBe(0);
    expect(fixture.lines('end')).toMatchObject([{ n: 0, databaseOpen: true }]);
    expect(fixture.lines('JobSucceeded')).toHaveLength(1);
    expect(await queue.counts('work')).toMatchObject({ ready: 1, reserved: 0 });
  });

  // Release tier: a forced stop has fixed deadlines, which the requeue of the job must beat.
  it(
    'ends with 1 at a second signal, and gives the job back without an attempt',
    { tags: ['release'] },
    async () => {
      await open(90);
      await pushAll(1, () => 'hold');
      const worker = startWorker(90);
      await fixture.seen('start');
      worker.signal('SIGTERM');
      await waitFor('the stop in the log', () => worker.hasLogged('worker.stopping'));
      worker.signal('SIGINT');
      expect(await worker.exit()).toBe(1);
      expect(await queue.counts('work')).toMatchObject({ ready: 1, reserved: 0 });
      expect(await new QueueConsumer(queue).pop(45, ['work'])).toMatchObject({ attempts: 1 });
    },
  );
});
