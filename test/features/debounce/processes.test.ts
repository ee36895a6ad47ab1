// @module-tag no-server
// @module-tag release
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

it('pushes during a run cause one more run, although the worker of the first is killed', async () => {
  const processes = new ProcessFixture();
  onTestFinished(() => processes.close());
  const { backend } = (await processes.open(90)).connection;
  const { queue } = new FeatureFixture({ jobs: backend, state: backend });
  const push = async (label: string) =>
    queue.job(await queue.push(new LabelledJob(label), { debounce: { key: 'doc', seconds: 0.1 } }));

  // The first attempt of each job reports its process, and runs until it is aborted.
  const killed = processes.startWorker('tracked-worker', { leaseSeconds: 2, args: ['--concurrency=2'] });
  const first = await push('a');
  await waitFor('the first run', async () => (await first.status())?.progress === killed.pid);
  const [second, third] = [await push('b'), await push('c')];
  expect(third.id).toBe(second.id);
  await killed.kill();
  expect(await second.status()).toMatchObject({ state: 'waiting' });

  const { pid } = processes.startWorker('tracked-worker', { leaseSeconds: 90, args: ['--concurrency=2'] });
  await waitFor('the second run', async () => (await second.status())?.progress === pid);
  // The interrupted job either ran again first, or was replaced.
  expect(['succeeded', 'cancelled']).toContain((await first.status())?.state);
  await waitFor('only the second job', async () => {
    const { ready, delayed, reserved } = await queue.counts();
    return ready === 0 && delayed === 0 && reserved === 1;
  });
  expect(await second.status()).toMatchObject({ state: 'running', attempts: 1 });
});
