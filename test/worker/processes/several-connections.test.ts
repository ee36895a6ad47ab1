// @module-tag no-server
// @module-tag release
// Each test starts worker processes.
import { expect, onTestFinished, test } from 'vitest';
import { Work } from '../../support/apps/work.job.js';
import { waitFor } from '../../support/eventually.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';

/** Starts a process that runs two of three jobs on one connection and one of three on the other, and sends it SIGTERM. */
async function stopWhileRunning() {
  const [main, ledger] = [new ProcessFixture(), new ProcessFixture()];
  onTestFinished(() => main.close().then(() => ledger.close()));
  const queues = [await main.open(90), await ledger.open(90)];
  for (const queue of queues) await queue.pushMany([0, 1, 2].map((n) => new Work(n, 'hold')));
  const worker = main.startWorker('two-connections-worker', {
    leaseSeconds: 90,
    args: ['--queue=work:2,other:5,ledger/work:1', '--shutdown-timeout=600'],
    env: { LEDGER_FILE: ledger.databaseFile },
  });
  await main.seen('start', 3);
  worker.signal('SIGTERM');
  await waitFor('the shutdown to begin', () => worker.hasLogged('worker.draining'));
  return { main, worker, sizes: () => Promise.all(queues.map((queue) => queue.size('work'))) };
}

test('SIGTERM lets the jobs of every connection finish before the application closes', async () => {
  const { main, worker, sizes } = await stopWhileRunning();
  main.letGo();
  expect(await worker.exit()).toBe(0);
  expect(main.lines('end').map((line) => line['databaseOpen'])).toEqual([true, true, true]);
  expect(await sizes()).toEqual([1, 2]);
});

test('a second signal requeues the jobs of every connection', async () => {
  const { worker, sizes } = await stopWhileRunning();
  worker.signal('SIGINT');
  expect(await worker.exit()).toBe(1);
  expect(await sizes()).toEqual([3, 3]);
});
