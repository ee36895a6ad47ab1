import { once } from 'node:events';
import { randomBytes } from 'node:crypto';
import { expect, it, type TestContext } from 'vitest';
import { FailJobException, type NewJob } from '../../../lib/contract/index.js';
import { Job } from '../../../lib/jobs/index.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type FeatureFixtureOptions } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

class ShortLeaseJob extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, leaseSeconds: 1 })(ShortLeaseJob);

describeOnEachSite('tracked jobs', (servers, backend) => {
  const isBroker = backend === 'rabbitmq' || backend === 'sqs';

  /** A producer and a queue of the test's own. Each `worker()` stands for another process. */
  function open({ onTestFinished }: TestContext, options: FeatureFixtureOptions = {}) {
    const name = `q${randomBytes(6).toString('hex')}`;
    const stored: NewJob[] = [];
    const process = (more: FeatureFixtureOptions = {}): FeatureFixture => {
      const fixture = new FeatureFixture(servers, { track: true, ...options, ...more });
      onTestFinished(() => fixture.stop());
      return fixture;
    };
    const producer = process({
      intercept: (method, call, [jobs]) => {
        if (method === 'store') stored.push(...(jobs as NewJob[]));
        return call();
      },
    });
    const { queue, admin } = producer;
    return {
      name,
      queue,
      admin,
      process,
      push: async (label: string, more: PushOptions = {}, Class = LabelledJob) =>
        queue.job((await queue.push(new Class(label), { queue: name, ...more })) as string),
      /** Stores a second message for the first job, as a repeated push does. */
      duplicate: () => servers.jobs.store(stored.slice(0, 1)),
      worker(
        handler: Handler,
        { concurrency = 10, ...more }: FeatureFixtureOptions & { concurrency?: number } = {},
      ) {
        const fixture = Object.assign(process(more), { handler });
        fixture.start({ queues: [name], concurrency });
        return fixture;
      },
    };
  }

  it.concurrent('show each state, and return the result during and after the run', async (context) => {
    const { name, push, worker, admin } = open(context);
    const job = await push('export');
    const waiting = await job.status();
    expect(waiting).toMatchObject({
      id: job.id,
      name: 'LabelledJob',
      queue: name,
      state: 'waiting',
      attempts: 0,
    });
    const [early, seen, states] = [job.result(), deferred(), [] as string[]];
    for await (const { state, progress } of job.watch()) {
      states.push(state);
      if (progress === 40) seen.resolve();
      if (state !== 'waiting') continue;
      worker(async (delivery) => {
        await delivery.progress(40);
        await seen.promise;
        for (let percent = 41; percent <= 100; percent += 1) await delivery.progress(percent);
        return { url: '/export/ü😀\0.csv' };
      });
    }
    expect([...new Set(states)]).toEqual(['waiting', 'running', 'succeeded']);
    for (const result of [await early, await job.result()])
      expect(result).toEqual({ url: '/export/ü😀\0.csv' });
    const status = await job.status();
    expect(status).toMatchObject({ attempts: 1, progress: 100, error: null, pushedAt: waiting?.pushedAt });
    expect(status?.finishedAt?.getTime()).toBeGreaterThanOrEqual(status?.startedAt?.getTime() as number);
    expect(await admin.history.list({ queue: name })).toEqual({ jobs: [status], cursor: null });
    expect(await admin.history.counts(name)).toEqual({ succeeded: 1, failed: 0, cancelled: 0 });
  });

  it.concurrent('become unknown after their own retention, which leaves other jobs alone', async (context) => {
    const { push, worker } = open(context);
    const [kept, brief] = [await push('kept'), await push('brief', { track: { retentionSeconds: 0.05 } })];
    worker((_, { label }) => label);
    await kept.result();
    await waitFor('the end of the retention', async () => (await brief.status()) === null);
    await expect(brief.result({ timeoutSeconds: 0 })).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
    expect(await kept.result()).toBe('kept');
  });

  it.concurrent('are removed from the history of an idle queue, by age and by count', async (context) => {
    const { name, push, worker, admin } = open(context);
    const busy = worker(() => undefined);
    const jobs = [await push('a'), await push('b'), await push('c')];
    await Promise.all(jobs.map((job) => job.result()));
    await push('brief', { track: { retentionSeconds: 0.001 } });
    await eventually('the last job', () => busy.logged('job.succeeded').length === 4);
    const newest = (await admin.history.list({ queue: name })).jobs.filter(({ id }) =>
      jobs.some((job) => job.id === id),
    );
    await busy.stop();
    await waitFor('the expiry', async () => (await admin.history.list({ queue: name })).jobs.length === 3);
    worker(() => undefined, { history: { maxCount: 2 } });
    await waitFor('the sweep', async () => (await admin.history.counts(name)).succeeded === 2);
    expect((await admin.history.list({ queue: name })).jobs).toEqual(newest.slice(0, 2));
  });

  it.concurrent('never run once they are cancelled, and wake their waiters', async (context) => {
    const { name, queue, worker, admin } = open(context);
    const ids = await queue.chain([new LabelledJob('first'), new LabelledJob('second')], { queue: name });
    const results = Promise.allSettled(ids.map((id) => queue.job(id).result()));
    const first = queue.job(ids[0] as string);
    expect([await first.cancel(), await first.cancel()]).toEqual([true, false]);
    const { begun } = worker(() => undefined);
    expect(await results).toMatchObject(ids.map(() => ({ reason: { code: 'JOB_CANCELLED' } })));
    await waitFor('the history', async () => (await admin.history.counts(name)).cancelled === 2);
    expect(begun).toEqual([]);
  });

  it.runIf(!isBroker).concurrent('wake their waiters when they are removed by id', async (context) => {
    const { name, push, admin, queue } = open(context);
    const job = await push('later', { delaySeconds: 60 });
    const result = job.result().catch((error: unknown) => error);
    expect(await new FeatureFixture(servers).admin.browse.remove(name, job.id)).toBe(true);
    expect(await result).toMatchObject({ code: 'JOB_CANCELLED' });
    expect([await queue.size(name), (await admin.history.counts(name)).cancelled]).toEqual([0, 1]);
  });

  it.concurrent('abort when another process cancels them, and are not retried', async (context) => {
    const { name, push, worker, admin } = open(context);
    const job = await push('long', { maxAttempts: 5 });
    let reason: unknown;
    const fixture = worker(async ({ signal }) => {
      if (!signal.aborted) await once(signal, 'abort');
      throw (reason = signal.reason);
    });
    await eventually('the start', () => fixture.begun.length === 1);
    expect(await job.cancel()).toBe(true);
    await waitFor('the history', async () => (await admin.history.counts(name)).cancelled === 1);
    expect(reason).toMatchObject({ code: 'JOB_CANCELLED' });
    expect(fixture.lines.map(({ event }) => event)).toEqual([
      'worker.started',
      'job.started',
      'job.cancelled',
    ]);
    expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1 });
  });

  it.concurrent('end in exactly one final state when a cancellation races with success', async (context) => {
    const { name, push, worker, queue, admin } = open(context);
    const jobs = await Promise.all(Array.from({ length: 20 }, (_, n) => push(String(n))));
    const cancels = new Map<string, Promise<boolean>>();
    const fixture = worker(async ({ id }, { label }) => {
      cancels.set(id, queue.job(id).cancel());
      // The cancellation needs a read first, so some handlers wait for about as long.
      for (let n = Number(label) % 3; n > 0; n -= 1) await queue.job(id).status();
      return 'done';
    });
    const ended = () => fixture.logged('job.succeeded').length + fixture.logged('job.cancelled').length;
    await eventually('every job', () => ended() === jobs.length);
    for (const job of jobs) {
      const [state, result] = (await cancels.get(job.id)) ? ['cancelled', undefined] : ['succeeded', 'done'];
      expect(await job.status()).toMatchObject({ state, result });
      expect(fixture.logged(`job.${state}`).map(({ id }) => id)).toContain(job.id);
    }
    await waitFor('the history', async () => {
      const { succeeded, cancelled } = await admin.history.counts(name);
      return succeeded + cancelled === jobs.length;
    });
  });

  it.concurrent('do not run again when they are redelivered after their success', async (context) => {
    const { push, worker, duplicate } = open(context);
    const job = await push('once');
    const fixture = worker(() => 'first');
    await job.result();
    await duplicate();
    await eventually('the second ack', () => fixture.logged('job.succeeded').length === 2);
    expect([fixture.begun, fixture.logged('job.skipped').length, await job.result()]).toEqual([
      ['once'],
      1,
      'first',
    ]);
  });

  it.concurrent('keep the progress and result of the newer run when a zombie wakes up', async (context) => {
    const { push, worker, duplicate } = open(context, { jobs: [ShortLeaseJob] });
    const job = await push('contested', {}, ShortLeaseJob);
    const [frozen, thawed, finish] = [deferred(), deferred(), deferred()];
    let isFrozen = false;
    const zombie = worker(
      async (delivery) => {
        isFrozen = true;
        frozen.resolve();
        await thawed.promise;
        await delivery.progress('old');
        return 'old';
      },
      { intercept: (_, call) => (isFrozen ? thawed.promise.then(call) : call()), concurrency: 1 },
    );
    await frozen.promise;
    // On RabbitMQ the first message stays with the zombie for as long as it is connected.
    if (backend === 'rabbitmq') await duplicate();
    worker(async (delivery) => {
      await delivery.progress('new');
      await finish.promise;
      return 'new';
    });
    // Writes of progress are throttled, so the value may be stored after the call has returned.
    for await (const { progress } of job.watch()) if (progress === 'new') break;
    thawed.resolve();
    await eventually('the end of the zombie', () => zombie.disposed > 0);
    expect(await job.status()).toMatchObject({ state: 'running', progress: 'new' });
    finish.resolve();
    expect(await job.result()).toBe('new');
    expect(await job.status()).toMatchObject({ progress: 'new' });
  });

  it.concurrent(
    'hold their claim for longer than a lease, so that a duplicate waits',
    { tags: ['release'] },
    async (context) => {
      const { push, worker, duplicate } = open(context, { jobs: [ShortLeaseJob] });
      const job = await push('long', {}, ShortLeaseJob);
      const finish = deferred();
      const fixture = worker(() => finish.promise);
      await eventually('the start', () => fixture.begun.length === 1);
      await duplicate();
      await eventually('a lease and more', () => fixture.logged('job.given-back').length === 2);
      finish.resolve();
      await job.result();
      expect(fixture.begun).toEqual(['long']);
    },
  );

  it.concurrent('fail without showing a sensitive value, and run after an operator retries them', async (context) => {
    const { name, push, worker, admin, duplicate } = open(context);
    const job = await push('flaky');
    const fixture = worker(async (delivery) => {
      await delivery.progress({ s3cret: ['using s3cret'] });
      if (fixture.begun.length === 1) throw new FailJobException('s3cret is wrong');
      return { token: 's3cret', at: new Date(0) };
    });
    await expect(job.result()).rejects.toMatchObject({ code: 'JOB_FAILED' });
    const error = { name: 'FailJobException', message: '[redacted] is wrong' };
    const progress = { '[redacted]': ['using [redacted]'] };
    expect((await admin.history.list({ queue: name, state: 'failed' })).jobs).toMatchObject([
      { error, progress },
    ]);
    await eventually('the settlement', () => fixture.disposed === 1);
    if (backend === 'sqs') {
      // SQS keeps no failed jobs, so an operator sends the message again.
      await duplicate();
      await eventually('the second run', () => fixture.disposed === 2);
    } else {
      await waitFor(
        'the retry',
        async () => (await admin.failed.retry(job.id, { queue: name })) === 'retried',
      );
    }
    expect(await job.result()).toEqual({ token: 's3cret', at: new Date(0) });
    const result = { token: '[redacted]', at: new Date(0).toISOString() };
    expect(await job.status()).toMatchObject({ attempts: 1, error: null, result });
    expect(await admin.history.counts(name)).toEqual({ succeeded: 1, failed: 0, cancelled: 0 });
  });

  // SQS keeps no failed jobs.
  it.runIf(backend !== 'sqs').concurrent(
    'wait after retryAll() only if it has retried them',
    async (context) => {
      const { name: queue, push, admin, process } = open(context);
      const fixture = Object.assign(process(), {
        handler: () => Promise.reject(new FailJobException('No.')),
      });
      const pushAndFail = async () => {
        const job = await push('a');
        await fixture.worker({ queues: [queue] }).processNext(10);
        await waitFor('the failed job', async () => (await admin.failed.find(job.id, { queue })) !== null);
        return job;
      };
      const jobs = [await pushAndFail(), await pushAndFail()];
      const intercept = async (method, call) => {
        if (method === 'retryAllFailed') await admin.failed.forget(jobs[0].id, { queue }).then(pushAndFail);
        return call();
      };
      expect(await process({ intercept }).admin.failed.retryAll({ queue })).toEqual({
        retried: 2,
        duplicates: 0,
      });
      expect(await Promise.all(jobs.map((job) => job.status()))).toMatchObject([
        { state: 'failed' },
        { state: 'waiting' },
      ]);
    },
  );

  it.concurrent('succeed once if their result is too large or not serializable', async (context) => {
    const { push, worker } = open(context);
    const results = { large: 'x'.repeat(256 * 1_024), map: new Map(), largest: 'x'.repeat(256 * 1_024 - 2) };
    const fixture = worker((_, { label }) => results[label as keyof typeof results]);
    for (const job of [await push('large', { maxAttempts: 3 }), await push('map', { maxAttempts: 3 })]) {
      await expect(job.result()).rejects.toMatchObject({ code: 'UNSERIALIZABLE_RESULT' });
      expect(await job.status()).toMatchObject({ state: 'succeeded', result: undefined });
    }
    expect(await (await push('largest')).result()).toBe(results.largest);
    await eventually('the acks', () => fixture.logged('job.succeeded').length === 3);
    expect([fixture.begun.length, fixture.logged('job.result-dropped').length]).toEqual([3, 2]);
  });
});

describeOnEachSite(
  'plain and tracked pushes of one tick',
  (servers) => {
    it('keep their order', async () => {
      const { queue } = new FeatureFixture(servers);
      const pushAll = () =>
        Promise.all([false, true, false, true].map((track) => queue.push(new LabelledJob('a'), { track })));
      // The first calls load the scripts.
      await pushAll();
      const ids = await pushAll();
      const items = await servers.jobs.reserve(['default'], 8);
      expect(items.slice(4).map(({ body }) => JSON.parse(body as string).id)).toEqual(ids);
    });
  },
  (backend) => backend === 'redis',
);
