import { describe, expect, it, onTestFinished } from 'vitest';
import { QueueConsumer } from '../../lib/api/index.js';
import { ConnectionFailed, type FailedJobsOption } from '../../lib/contract/index.js';
import { defineJob } from '../../lib/index.js';
import { DAY, manualSite } from '../features/steps/support.js';
import { waitFor } from '../support/eventually.js';
import { FeatureFixture, type FeatureFixtureOptions, firedBy, wrap } from '../support/feature-fixture.js';
import { describeOnEachDatabase } from '../support/sql/state.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { type Application, describeOnSharedServers, sharedDatabase } from './shared-server.js';

const FOR_EVER = { failedJobs: { maxAgeSeconds: Infinity, maxCount: Infinity } };
const Failing = defineJob<object>('failing', { queue: 'media' });

function decline(): never {
  throw new Error('declined');
}

async function startWorker(application: Application, queues: string[]) {
  application.handle(Failing, decline);
  return application.workers.start({ queues });
}

/** Resolves when the job is among the failed jobs. */
async function fail({ queue, admin }: Application, name: string): Promise<void> {
  const id = await queue.push(new Failing({}), { queue: name });
  await waitFor('the failure', async () => (await admin.failed.find(id, { queue: name })) !== null);
}

async function failedIn({ admin }: Application, ...queues: string[]): Promise<number[]> {
  return Promise.all(queues.map(async (queue) => (await admin.failed.list({ queue })).jobs.length));
}

describeOnSharedServers('the limits of failed jobs', (open) => {
  it('leave the queues of another application alone', async () => {
    const start = await open();
    const billing = await start(FOR_EVER);
    await startWorker(billing, ['payments', 'refunds']);
    for (const queue of ['payments', 'payments', 'refunds']) await fail(billing, queue);
    const limits: FailedJobsOption[] = [
      { maxAgeSeconds: 0.001 },
      { maxCount: 1, queues: { refunds: false } },
      { queues: { payments: { maxAgeSeconds: 0.001, maxCount: 1 } } },
    ];
    for (const failedJobs of limits) {
      const media = await start({ failedJobs });
      const hasFailed = new Promise<void>((resolve) => media.handle(Failing, () => (resolve(), decline())));
      await media.workers.start();
      await media.queue.push(new Failing({}));
      await hasFailed;
      // This waits for the pruning.
      await media.close();
    }
    expect(await failedIn(billing, 'payments', 'refunds')).toEqual([2, 1]);
  });
});

describeOnEachDatabase('old failed jobs', (driver) => {
  /** Each of the queues has one failed job that is two hours old. The application keeps them for one hour. */
  async function withOldJobs(queues: string[], limits = {}) {
    const { start, execute } = await sharedDatabase(driver);
    const billing = await start(FOR_EVER);
    const worker = await startWorker(billing, queues);
    for (const queue of queues) await fail(billing, queue);
    await worker.stop();
    await execute('update kinetis_queue_failed_jobs set failed_at = failed_at - 7200000');
    const media = await start({ inbox: true, failedJobs: { maxAgeSeconds: 3_600, queues: limits } });
    const keptAfterClose = async () => (await media.close(), failedIn(billing, ...queues));
    return { media, execute, keptAfterClose };
  }

  it('are deleted in the quiet queues that the worker watches, each by its own limit', async () => {
    const limits = { long: { maxAgeSeconds: Infinity }, none: false };
    const { media, keptAfterClose } = await withOldJobs(['quiet', 'long', 'none', 'payments'], limits);
    await startWorker(media, ['media', 'quiet', 'long', 'none']);
    await fail(media, 'media');
    expect(await keptAfterClose()).toEqual([0, 1, 0, 1]);
  });

  it('are deleted only in the queues that are watched now', async () => {
    const { media, keptAfterClose } = await withOldJobs(['added', 'removed', 'stopped']);
    const worker = await startWorker(media, ['media', 'removed']);
    const stopped = await media.workers.start({ queues: ['stopped'] });
    await waitFor('both workers', () => media.log.event('worker.started').length === 2);
    await Promise.all([worker.watch('added'), worker.unwatch('removed'), stopped.stop()]);
    await fail(media, 'media');
    expect(await keptAfterClose()).toEqual([0, 1, 1]);
  });

  it('are deleted in the queue in which a consumer fails a job', async () => {
    const { media, keptAfterClose } = await withOldJobs(['imports', 'payments']);
    await media.queue.push(new Failing({}), { queue: 'imports' });
    const consumer = new QueueConsumer(media.queue);
    await consumer.fail(await consumer.pop(0, ['imports']), new Error('declined'));
    expect(await keptAfterClose()).toEqual([1, 1]);
  });

  it('are deleted in the queue of an inbox row that the worker rejects', async () => {
    const { media, execute, keptAfterClose } = await withOldJobs(['imports', 'payments']);
    await startWorker(media, ['media']);
    await execute(
      `insert into kinetis_queue_inbox (name, args, queue, priority) values ('failing', '{}', 'imports', 99999)`,
    );
    await waitFor('the rejection', () => media.log.event('job.failed').length > 0);
    expect(await keptAfterClose()).toEqual([1, 1]);
  });
});

describe('the timers of another application', { tags: ['no-server'] }, () => {
  type ManualSite = Awaited<ReturnType<typeof manualSite>>;

  /** Starts an application with its own queue. Returns a function that lets time pass, in which only it has a worker. */
  async function startOther(site: ManualSite, options: FeatureFixtureOptions, capabilities = {}) {
    const { jobs, state } = site.servers;
    const backend = wrap(jobs, { capabilities: { ...jobs.capabilities, ...capabilities } });
    const other = new FeatureFixture({ jobs: backend, state }, options);
    onTestFinished(() => other.stop());
    other.start({ queues: ['media'] });
    await waitFor('the worker', () => other.logged('worker.started').length > 0);
    return async (seconds: number) => {
      site.clock.ms += seconds * 1_000;
      await firedBy(other.connection);
      await waitFor('the timers', () => !other.connection.timers.isFiring);
    };
  }

  it.each([{ browse: true }, { browse: false }])(
    'keep the steps of a failed job, although that application keeps no failed jobs: %o',
    async (capabilities) => {
      const site = await manualSite(undefined, FOR_EVER);
      const pass = await startOther(site, {}, { ...capabilities, failedJobs: 'no' });
      const job = await site.begin((steps) => steps.run('charge', site.note('charge')).then(decline));
      for (let day = 0; day < 90; day += 1) await pass(DAY);
      site.code = async (steps) => [
        await steps.run('charge', site.note('charge')),
        await steps.run('ship', site.note('ship')),
      ];
      expect(await site.main.admin.failed.retry(job.id)).toBe('retried');
      await site.drain();
      expect(site.ran).toEqual(['charge', 'ship']);
    },
  );

  it('keep a batch, its statuses and its history for as long as its own worker says', async () => {
    const site = await manualSite();
    const pass = await startOther(site, { history: { maxAgeSeconds: 1, maxCount: 1 } });
    const jobs = ['a', 'b'].map((label) => ({ job: new LabelledJob(label), queue: site.name, track: true }));
    const batch = await site.main.queue.batch(jobs, { onSuccess: new LabelledJob('done') });
    // The callback cannot be pushed, so it is left to the batch's timer.
    const failing = site.process({
      intercept: (name, call) => (name === 'store' ? Promise.reject(new ConnectionFailed('Down.')) : call()),
    });
    await site.drain(failing);
    for (let minute = 0; minute < 3; minute += 1) await pass(60);
    expect(await site.main.queue.size('default')).toBe(1);
    expect(await batch.status()).toMatchObject({ state: 'succeeded' });
    expect(await site.main.admin.history.counts(site.name)).toMatchObject({ succeeded: 2 });
    await pass(DAY);
    expect(await batch.status()).toBeNull();
  });
});
