// @module-tag no-server
// @module-tag release
// The test starts and kills worker processes.
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

it('a tracked job outlives its killed worker, and another one is cancelled in a running process', async () => {
  const processes = new ProcessFixture();
  onTestFinished(() => processes.close());
  const { backend } = (await processes.open(90)).connection;
  const { queue } = new FeatureFixture({ jobs: backend, state: backend }, { track: true });
  const startIn = async (pid: number) => {
    const job = queue.job(await queue.push(new LabelledJob('a'), { maxAttempts: 3 }));
    for await (const { progress } of job.watch()) if (progress === pid) break;
    return job;
  };

  const first = processes.startWorker('tracked-worker', { leaseSeconds: 2 });
  const survivor = await startIn(first.pid);
  await first.kill();
  const second = processes.startWorker('tracked-worker', { leaseSeconds: 90 });
  expect(await survivor.result()).toBe(second.pid);
  expect(await survivor.status()).toMatchObject({ attempts: 2, progress: second.pid });

  const cancelled = await startIn(second.pid);
  expect(await cancelled.cancel()).toBe(true);
  await waitFor('the end of the handler', () => second.hasLogged('job.cancelled'));
  expect(await cancelled.status()).toMatchObject({ state: 'cancelled', result: undefined });
  expect(await queue.counts()).toMatchObject({ ready: 0, delayed: 0, reserved: 0, failed: 0 });
});
