import { Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../../lib/health.js';
import { KinetisQueueModule } from '../../../lib/index.js';
import { type Queue, QueueAdmin } from '../../../lib/api/index.js';
import { sql, type SqlConnectionOptions } from '../../../lib/sql.js';
import { Work } from '../../support/apps/work.job.js';
import type { ProcessFixture } from '../../support/processes/process-fixture.js';
import { newPostgresFixture } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import type { WorkerProcess } from '../../support/processes/worker-process.js';
import { waitFor } from '../../support/eventually.js';

// Several processes start one after another, on a machine that may be busy.
vi.setConfig({ testTimeout: 180_000 });

const PAUSED = 'work';
const OTHER = 'work-of-others';
const BACKLOG = 20;
/** Jobs of the other queue are numbered from here. */
const MARKERS = 1_000;
const BACKLOG_CHECK = { queue: PAUSED, maxWaiting: 100, timeoutMs: 45_000 };

let fixture: ProcessFixture;
let queue: Queue;
let admin: QueueAdmin;
let markers = 0;

beforeEach(async () => {
  fixture = await newPostgresFixture();
  queue = await fixture.open(90);
  admin = new QueueAdmin(queue);
  markers = 0;
});

afterEach(() => fixture.close());

function startWorker(): WorkerProcess {
  return fixture.startWorker('work-worker', { leaseSeconds: 90, args: [`--queue=${PAUSED},${OTHER}`] });
}

const markersOf = (worker: WorkerProcess): number =>
  fixture.lines('end', worker.pid).filter(({ n = 0 }) => n >= MARKERS).length;

/**
 * Proves that each worker swept past the paused queue: both take its jobs first, so that one which ends a job of the
 * other queue has looked at the paused one after it was paused.
 */
async function eachHasLookedTwice(workers: readonly WorkerProcess[]): Promise<void> {
  const before = workers.map(markersOf);
  await waitFor('both workers to run two jobs of the other queue', async () => {
    if ((await queue.size(OTHER)) === 0) {
      await queue.pushMany(
        workers.map(() => ({ job: new Work(MARKERS + (markers += 1), 'quick'), queue: OTHER })),
      );
    }
    return workers.every((worker, index) => markersOf(worker) >= (before[index] ?? 0) + 2);
  });
}

const begunOfBacklog = (): readonly unknown[] =>
  fixture
    .lines('start')
    .map(({ n = 0 }) => n)
    .filter((n) => n > 0 && n < MARKERS);

async function healthOf(connection: SqlConnectionOptions): Promise<QueueHealthIndicator> {
  @Module({
    imports: [
      KinetisQueueHealthModule,
      KinetisQueueModule.forRoot({ connections: { default: sql({ connection }) } }),
    ],
  })
  class OperationsModule {}
  const app = await Test.createTestingModule({ imports: [OperationsModule] }).compile();
  onTestFinished(() => app.close());
  return app.get(QueueHealthIndicator, { strict: false });
}

describe.runIf(isTested('postgres'))('a queue that is paused', () => {
  it('gives nothing to any worker, takes pushes and settlements, says so, and goes on when it is resumed', async () => {
    const workers = [startWorker(), startWorker()];
    await queue.push(new Work(0, 'hold'));
    await fixture.seen('start');
    await admin.pause(PAUSED);
    await queue.pushMany(Array.from({ length: BACKLOG }, (_, n) => new Work(n + 1, 'quick')));
    // What ran already ends and is settled; both are free to take more then.
    fixture.letGo();
    await fixture.seen('JobSucceeded');
    await eachHasLookedTwice(workers);
    expect(begunOfBacklog()).toEqual([]);
    expect(await queue.counts(PAUSED)).toMatchObject({ ready: BACKLOG, reserved: 0, paused: true });
    expect(await queue.counts(OTHER)).toMatchObject({ paused: false });
    const health = await healthOf(fixture.connection);
    expect(await health.backlogCheck('work', BACKLOG_CHECK)).toMatchObject({
      work: { status: 'up', waiting: BACKLOG, paused: true },
    });

    // The backend stores the pause, so it also applies to a worker that starts later.
    const late = startWorker();
    await eachHasLookedTwice([late]);
    expect(begunOfBacklog()).toEqual([]);

    await admin.resume(PAUSED);
    await waitFor('the backlog to be delivered', () => begunOfBacklog().length === BACKLOG);
    await waitFor('an empty queue', async () => {
      const { ready, reserved } = await queue.counts(PAUSED);
      return ready === 0 && reserved === 0;
    });
    expect(new Set(begunOfBacklog()).size).toBe(BACKLOG);
    expect(await queue.counts(PAUSED)).toMatchObject({ paused: false });
    expect(await health.backlogCheck('work', BACKLOG_CHECK)).toMatchObject({
      work: { status: 'up', waiting: 0, paused: false },
    });
  });
});
