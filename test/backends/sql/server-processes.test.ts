// @module-tag release
// A volume test with six worker processes.
import { expect, it, onTestFinished } from 'vitest';
import { Work } from '../../support/apps/work.job.js';
import { waitFor } from '../../support/eventually.js';
import { LONG } from '../../support/long.js';
import { ServerWorkers } from '../../support/processes/server-workers.js';
import { newQueueDatabase, queueOver } from '../../support/sql/server-queue.js';
import { openBackend } from '../../support/sql/files.js';
import { describeOnEachServer } from '../../support/sql/servers.js';

const JOBS = LONG ? 20_000 : 5_000;
const PROCESSES = 6;
const PUSH_SIZE = 2_500;

describeOnEachServer('six worker processes', (driver) => {
  it(`run ${JOBS} jobs exactly once each, and none of them sees an error`, { timeout: 180_000 }, async () => {
    const connection = await newQueueDatabase(driver);
    const queue = queueOver(await openBackend({ connection }));
    const fixture = new ServerWorkers(connection, 90);
    onTestFinished(() => fixture.close());
    for (let count = 0; count < PROCESSES; count += 1) fixture.startWorker('--concurrency=10');
    await waitFor(
      'all workers to start',
      () => fixture.workers.every((worker) => worker.hasLogged('worker.started')),
      120_000,
    );
    for (let n = 0; n < JOBS; n += PUSH_SIZE) {
      await queue.pushMany(Array.from({ length: PUSH_SIZE }, (_, index) => new Work(n + index, 'quick')));
    }
    await fixture.history.seen('JobSucceeded', JOBS, 150_000);
    expect(await fixture.stop()).toEqual(Array.from({ length: PROCESSES }, () => 0));

    const started = fixture.history.of('start');
    expect(started).toHaveLength(JOBS);
    expect(new Set(started.map(({ n }) => n)).size).toBe(JOBS);
    expect(fixture.history.count('JobSucceeded')).toBe(JOBS);
    expect(new Set(started.map(({ pid }) => pid)).size).toBeGreaterThan(1);
    expect(fixture.logged('warn', 'error', 'fatal')).toEqual([]);
    expect(fixture.printed()).toEqual([]);
    expect(await queue.counts('work')).toMatchObject({ ready: 0, delayed: 0, reserved: 0, failed: 0 });
  });
});
