// @module-tag no-server
// @module-tag release
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

it('a group with a limit of 1 goes on in another process when the lease of a killed worker ends', async () => {
  const processes = new ProcessFixture();
  onTestFinished(() => processes.close());
  const queue = await processes.open(90);
  const start = () => processes.startWorker('grouped-worker', { leaseSeconds: 3, args: ['--concurrency=5'] });
  const started = (worker: { output: string }) =>
    [...worker.output.matchAll(/^started (\w+)$/gm)].map(([, label]) => label);
  await queue.pushMany([new LabelledJob('hangs'), new LabelledJob('next')], { group: 'a', maxAttempts: 2 });

  const first = start();
  await waitFor('the first job', () => started(first).length > 0);
  await first.kill();
  const second = start();
  await waitFor('the next job of the group', () => started(second).includes('next'));
  expect([started(first), started(second)]).toEqual([['hangs'], ['hangs', 'next']]);
});
