// @module-tag no-server
// @module-tag release
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

it('a flow outlives its killed worker, and a batch is cancelled in a running process', async () => {
  const processes = new ProcessFixture();
  onTestFinished(() => processes.close());
  const { backend } = (await processes.open(90)).connection;
  const { queue } = new FeatureFixture({ jobs: backend, state: backend });
  // The worker's job reports its process. Its first attempt then runs until it is aborted.
  const job = new LabelledJob('a');
  const runsIn = (pid: number, id: string) =>
    waitFor('a running job', async () => (await queue.job(id).status())?.progress === pid);

  const flow = await queue.flow({ a: job, b: { job, after: ['a'] } }, { track: true, maxAttempts: 2 });
  const first = processes.startWorker('tracked-worker', { leaseSeconds: 2 });
  await runsIn(first.pid, flow.ids.a);
  await first.kill();
  const second = processes.startWorker('tracked-worker', { leaseSeconds: 2 });
  await runsIn(second.pid, flow.ids.b);
  await second.kill();
  const third = processes.startWorker('tracked-worker', { leaseSeconds: 90 });
  expect(await flow.wait()).toMatchObject({ state: 'succeeded', succeeded: 2 });
  expect(await flow.results()).toEqual({ a: second.pid, b: third.pid });

  const batch = await queue.batch([job, { job, delaySeconds: 3_600 }], { track: true });
  await runsIn(third.pid, batch.ids[0] as string);
  expect(await batch.cancel()).toBe(true);
  // The handler returns when its signal aborts.
  expect(await queue.job(batch.ids[0] as string).result()).toBe(third.pid);
  expect(await batch.status()).toMatchObject({ state: 'cancelled', total: 2 });
});
