// @module-tag no-server
// @module-tag release
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

it('a permit in the state store holds back other processes until its worker is killed', async () => {
  const processes = new ProcessFixture();
  onTestFinished(() => processes.close());
  const { backend } = (await processes.open(90)).connection;
  const { queue } = new FeatureFixture({ jobs: backend, state: backend }, { track: true });
  const env = { SHARED_LIMITS: JSON.stringify({ default: { concurrency: 1 } }) };
  const start = () =>
    processes.startWorker('tracked-worker', { leaseSeconds: 3, args: ['--concurrency=2'], env });

  // The first attempt of each job reports its process, and runs until it is aborted.
  const killed = start();
  const first = queue.job(await queue.push(new LabelledJob('a')));
  await waitFor('the first run', async () => (await first.status())?.progress === killed.pid);
  const second = queue.job(await queue.push(new LabelledJob('b')));
  const survivor = start();
  await waitFor('the second worker', () => survivor.hasLogged('worker.started'));
  const killedAt = Date.now();
  await killed.kill();

  await waitFor('the second run', async () => (await second.status())?.progress === survivor.pid);
  // The permit was last renewed at most a third of a lease before the kill.
  expect(Number((await second.status())?.startedAt) - killedAt).toBeGreaterThan(500);
});
