// @module-tag no-server
import { describe, expect, it, onTestFinished } from 'vitest';
import { FailJobException } from '../../../lib/contract/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { FeatureFixture, memoryServers, type Servers } from '../../support/feature-fixture.js';
import { passInSteps, useVirtualTime } from '../../support/time.js';

useVirtualTime();

const OPTIONS = { track: true, history: { maxAgeSeconds: 2 } };

function processOn(servers: Servers) {
  const fixture = new FeatureFixture(servers, OPTIONS);
  onTestFinished(() => fixture.stop());
  return fixture;
}

/** Holds back the first request that creates a job's record. The other writes of its batch go ahead. */
function holdCreation({ jobs }) {
  const [reached, released] = [deferred(), deferred()];
  const store = jobs.stateStore();
  const [write, commit] = [store.write.bind(store), jobs.commit.bind(jobs)];
  let isHeld = false;
  const hold = async ({ kind, ifVersion }) => {
    if (isHeld || kind !== 'job' || ifVersion !== null) return;
    isHeld = true;
    reached.resolve();
    await released.promise;
  };
  store.write = (writes) =>
    Promise.all(writes.map(async (each) => (await hold(each), await write([each]))[0]));
  jobs.commit = async (change) => (await hold(change.writes[0]), commit(change));
  return { reached: reached.promise, release: released.resolve };
}

/** The job fails on `worker`, and succeeds on any other. */
async function failingJob(leaseSeconds: number) {
  const servers = await memoryServers({ leaseSeconds });
  const worker = processOn(servers);
  worker.handler = () => Promise.reject(new FailJobException('No.'));
  const id = await worker.push('job', { maxAttempts: 3 });
  return { servers, worker, job: processOn(servers).queue.job(id) };
}

describe('the record that a worker gives a lazy job', () => {
  it('is not created after another worker has finished the job and the history has dropped it', async () => {
    const { servers, worker, job } = await failingJob(1);
    const creation = holdCreation(servers);
    worker.handler = (delivery) => Promise.all([delivery.progress(1), deferred().promise]);
    worker.start({ concurrency: 1, renewLeases: false });
    await creation.reached;
    processOn(servers).start();
    await job.result();
    await waitFor('the end of its retention', async () => (await job.status()) === null);
    creation.release();
    await passInSteps(0.5);
    expect(await job.status()).toBeNull();
  });

  it('leaves the job known while it is being written', async () => {
    const { servers, worker, job } = await failingJob(30);
    const creation = holdCreation(servers);
    worker.start();
    await creation.reached;
    await passInSteps(0.1);
    expect(await job.status()).toMatchObject({ state: 'running' });
    creation.release();
    await waitFor('the failure', async () => (await job.status())?.state === 'failed');
  });

  it('leaves no start behind for a retry after its retention', async () => {
    const { servers, worker, job } = await failingJob(30);
    worker.start();
    await waitFor('the end of its retention', async () => (await job.status()) === null);
    await worker.stop();
    await servers.jobs.retryFailed(job.id);
    expect(await job.status()).toMatchObject({ state: 'waiting', attempts: 0 });
  });
});
