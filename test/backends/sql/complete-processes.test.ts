// @module-tag release
// A volume test with worker processes that are killed and frozen.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { WorkerProcess } from '../../support/processes/worker-process.js';
import { openBackend } from '../../support/sql/files.js';
import { newQueueDatabase, queueOver } from '../../support/sql/server-queue.js';
import { describeOnEachServer, openServerOrm } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const JOBS_PER_FAULT = 625;
const FAULTS = { least: 8, most: 24 };
const LEASE_SECONDS = 1;

describeOnEachServer('complete()', (driver) => {
  it('has each effect once while workers are killed and frozen', { timeout: 300_000 }, async () => {
    const connection = await newQueueDatabase(driver);
    const { em } = await openServerOrm(driver, connection.database!);
    await em.execute('create table payments (label varchar(20))');
    const paid = async () => {
      const [row] = await em.execute('select count(*) as n, count(distinct label) as labels from payments');
      return { rows: Number(row!['n']), labels: Number(row!['labels']) };
    };
    const queue = queueOver(await openBackend({ connection }));

    const workers: WorkerProcess[] = [];
    onTestFinished(async () => void (await Promise.all(workers.map((worker) => worker.kill()))));
    const start = async (): Promise<WorkerProcess> => {
      const env = { DATABASE_CONNECTION: JSON.stringify(connection), LEASE_SECONDS: String(LEASE_SECONDS) };
      const worker = new WorkerProcess('completing-worker', { env, args: ['--concurrency=8'] });
      workers.push(worker);
      await waitFor('a worker to start', () => worker.hasLogged('worker.started'));
      return worker;
    };
    let [, victim] = await Promise.all([start(), start()]);
    const hasLogged = (event: string) => workers.some((worker) => worker.hasLogged(event));
    // A signal lands at any point of a job, so the faults go on until they have hit both sides of the commit.
    const hasHitBothSides = () => hasLogged('job.settlement-lost') && hasLogged('job.skipped');
    let pushed = 0;
    for (let fault = 0; fault < (hasHitBothSides() ? FAULTS.least : FAULTS.most); fault += 1) {
      const before = victim.logged().length;
      // The jobs arrive in parts, so that each fault hits a busy worker however fast the machine is.
      const jobs = Array.from({ length: JOBS_PER_FAULT }, (_, n) => new LabelledJob(String(pushed + n)));
      await queue.pushMany(jobs, { maxAttempts: 100 });
      pushed += jobs.length;
      await waitFor('a busy worker', () => victim.logged().length > before + 20);
      victim.signal(fault % 2 === 0 ? 'SIGSTOP' : 'SIGKILL');
      await sleep(2.5 * LEASE_SECONDS * 1_000);
      if (fault % 2 === 0) victim.signal('SIGCONT');
      else victim = await start();
    }

    const isDrained = async (): Promise<boolean> => {
      const { ready, reserved } = await queue.counts('default');
      return ready === 0 && reserved === 0;
    };
    await waitFor('the queue to drain', () => sleep(200).then(isDrained), 200_000);
    expect(await paid()).toEqual({ rows: pushed, labels: pushed });
    expect(await queue.counts('default')).toMatchObject({ delayed: 0, failed: 0 });
    expect(hasHitBothSides(), 'faults before and after the commit').toBe(true);
  });
});
