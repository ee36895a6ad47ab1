// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { QueueSchedules } from '../../lib/api/index.js';
import { ConnectionFailed, type NewJob, UnserializableJobException } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import { Job } from '../../lib/jobs/index.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { firedBy, type Interceptor } from '../support/feature-fixture.js';
import { job, jobs, openSite, slow } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

useVirtualTime();

const DAY = 86_400;
const debounce = { key: 'doc', seconds: 1 };
const fail = () => Promise.reject(new RangeError('No.'));
const succeed = () => undefined;
const writes = (name: string, [given]: any[], pattern: RegExp) =>
  name === 'state.write' && given.some((write: any) => pattern.test(write.name));
const JOURNAL = /^kinetis:batch:\w+:/;

describe('a debounce key', () => {
  it('runs a job if one worker receives two of them at once', async () => {
    const site = await openSite();
    for (const label of ['old', 'new'])
      await site.queue.push(job(label), { debounce }).then(() => site.skip(1));
    site.process().start({ concurrency: 5 });
    await eventually('the new job', () => site.runs.includes('new'), 5_000);
  });

  it('is pushed once if two workers have claimed it', async () => {
    const site = await openSite();
    await site.queue.push(job(), { debounce });
    site.jump(1);
    const late = firedBy(site.process(slow(200, (name) => name === 'state.read')).connection);
    await sleep(50);
    // This push makes the key due again.
    await site.queue.push(job(), { debounce: { ...debounce, maxWaitSeconds: 1 } });
    await Promise.all([late, firedBy(site.process(slow(500, (name) => name === 'store')).connection)]);
    expect((await site.queue.counts()).ready).toBe(1);
  });
});

describe('a failed job that is retried', () => {
  it('is found as soon as its status reads failed', async () => {
    const site = await openSite();
    const id = await site.queue.push(job(), { track: true });
    site.handler = fail;
    void site
      .process(slow(200, (name) => name === 'settle'))
      .worker()
      .processNext(1);
    await waitFor('the failure', async () => (await site.stateOf(id)) === 'failed');
    expect([await site.admin.failed.retry(id), await site.stateOf(id)]).toEqual(['retried', 'waiting']);
  });

  it('gets all its attempts as an untracked member', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = fail;
    await site.runAll({ maxAttempts: 1 });
    await site.admin.failed.retryAll();
    site.handler = () => (site.runs.length === 2 ? fail() : undefined);
    for (const seconds of [0, 600]) await site.skip(seconds).then(() => site.runAll({ maxAttempts: 3 }));
    expect([site.runs.length, (await batch.status())?.state]).toEqual([3, 'succeeded']);
  });

  it('runs as the copy that retry() of an earlier version has pushed', async () => {
    const site = await openSite();
    let stored: NewJob[] = [];
    const producer = site.process((name, call, [given]) => {
      if (name === 'store') stored = given as NewJob[];
      return call();
    });
    await producer.queue.batch([job()], { track: true });
    site.handler = fail;
    await site.runAll();
    site.handler = succeed;
    // That version leaves the job's status alone.
    const [first] = stored as [NewJob];
    await (site.servers.jobs as any).forgetFailed(first.id);
    const body = JSON.stringify({
      ...JSON.parse(first.body),
      pushedAt: new Date(Date.now() + 1).toISOString(),
    });
    await site.servers.jobs.store([{ ...first, body }]);
    expect(await site.runAll()).toEqual(['a', 'a']);
  });
});

describe('a job that is recorded as failed', () => {
  it('does not run again after its worker has requeued it', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()], { track: true });
    site.handler = fail;
    const outage: Interceptor = (name, call, args) =>
      writes(name, args, JOURNAL) ? Promise.reject(new ConnectionFailed('Down.')) : call();
    await site.process(outage).worker().processNext(1);
    expect(await site.stateOf(batch.ids[0])).toBe('failed');
    await site.skip(6);
    expect(await site.runAll()).toEqual(['a']);
  });
});

describe('retry()', () => {
  async function open() {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2));
    site.handler = fail;
    await site.main.worker().processNext(1);
    site.handler = succeed;
    return { site, batch };
  }

  it("pushes a member once while another worker's journal is repaired", async () => {
    const { site, batch } = await open();
    const neverDeletes: Interceptor = (name, call, args) =>
      writes(name, args, JOURNAL) && (args[0] as any)[0].put === null
        ? Promise.reject(new ConnectionFailed('Down.'))
        : call();
    await site.process(neverDeletes).worker().processNext(1);
    site.process().start({ queues: ['other'] });
    await site
      .process(slow(7_000, (name) => name === 'store'))
      .queue.batch(batch.id)
      .retry();
    expect((await site.queue.counts()).ready).toBe(1);
  });
});

describe('a job of a flow that never reaches its queue', () => {
  const refusing =
    (error: Error): Interceptor =>
    async (name, call) =>
      name === 'store' ? [{ status: 'refused', error }] : call();
  async function open() {
    const site = await openSite();
    const flow = await site.queue.flow({ root: job('root'), next: { job: job('next'), after: ['root'] } });
    return { site, flow };
  }

  it('ends its flow if it is cancelled during an outage of the queue', async () => {
    const { site, flow } = await open();
    await site
      .process(refusing(new ConnectionFailed('Down.')))
      .worker()
      .processNext(1);
    expect(await site.queue.job(flow.ids.next).cancel()).toBe(true);
    await site.skip(6).then(() => site.runAll());
    expect(await flow.status()).toMatchObject({ state: 'failed', cancelled: 1 });
  });

  it('fails its flow if the store is down just after the rejection', async () => {
    const { site, flow } = await open();
    const rejecting = refusing(new UnserializableJobException('Too large.'));
    const intercept: Interceptor = (name, call, args) =>
      writes(name, args, /:failure:/)
        ? Promise.reject(new ConnectionFailed('Down.'))
        : rejecting(name, call, args);
    await site.process(intercept).worker().processNext(1);
    site.jump(6);
    await firedBy(site.process(rejecting).connection);
    expect(await flow.status()).toMatchObject({ state: 'failed', failed: 1 });
  });
});

describe('after the clock of the store was a day behind', () => {
  it('a schedule fires no time from before it existed', async () => {
    const site = await openSite();
    await new QueueSchedules(site.queue).upsert('hourly', { everySeconds: 3_600, missed: 'all', job: job() });
    for (const seconds of [0, -DAY, DAY]) await site.skip(seconds);
    expect((await site.queue.counts()).ready).toBe(0);
  });

  it('a debounced job still waits', async () => {
    const site = await openSite();
    await site.queue.push(job(), { debounce: { key: 'doc', seconds: 3_600 } });
    for (const seconds of [0, -DAY, DAY]) await site.skip(seconds);
    expect((await site.queue.counts()).ready).toBe(0);
  });
});

describe('a run-time schedule', () => {
  it('goes on if a write failed while the clock of the store was ahead', async () => {
    const site = await openSite();
    await new QueueSchedules(site.queue).upsert('sync', { everySeconds: 60, job: job() });
    let isDown = false;
    const { connection } = site.process((name, call) =>
      isDown && name === 'state.write' ? Promise.reject(new ConnectionFailed('Down.')) : call(),
    );
    for (const seconds of [0, DAY, -DAY, 120]) {
      isDown = seconds === DAY;
      site.jump(seconds);
      await firedBy(connection);
    }
    expect((await site.queue.counts()).ready).toBe(1);
  });

  it("with overlap: 'skip' follows its job, although its last job is in the old queue", async () => {
    class Moved extends LabelledJob {}
    Job({ name: 'LabelledJob', args: ['label', 'secret'], backoff: 0, queue: 'new' })(Moved);
    const site = await openSite();
    await new QueueSchedules(site.queue).upsert('sync', { everySeconds: 1, overlap: 'skip', job: job() });
    await site.skip(1);
    site.process(undefined, { jobs: [Moved] }).start({ queues: ['new'] });
    await sleep(3_000);
    expect([site.runs, await site.queue.size()]).toEqual([[], 1]);
    site.jump(300);
    await eventually('a run', () => site.runs.length > 0, 3_000);
  });
});

describe('remove()', () => {
  it('leaves no arguments of a member that fails meanwhile', async () => {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2));
    const [isWriting, mayWrite] = [deferred(), deferred()];
    site.handler = fail;
    const working = site
      .process((name, call, args) =>
        writes(name, args, /:failure:/) ? (isWriting.resolve(), mayWrite.promise.then(call)) : call(),
      )
      .worker()
      .processNext(1);
    await isWriting.promise;
    await batch.cancel().then(() => batch.remove());
    mayWrite.resolve();
    await working;
    await site.skip(60);
    const { store } = site.main.connection.state('test');
    expect(await store.count('batch-part', `${batch.id}:failure`)).toBe(0);
  });
});

describe('a member that cancels its batch', () => {
  it('keeps its error if an operator retries it', async () => {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2));
    site.handler = (delivery) => site.queue.batch(delivery).cancel().then(fail);
    await site.runAll();
    await site.admin.failed.retryAll();
    expect([await site.runAll(), await batch.status(), await site.queue.counts()]).toMatchObject([
      ['m0'],
      { failed: 1 },
      { failed: 1 },
    ]);
  });

  it('is counted before the callback is pushed, if it has failed before', async () => {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2));
    const process = site.process(slow(100, (name, args) => writes(name, args as any[], /:failure:/)));
    site.handler = fail;
    void process.worker().processNext(1);
    await eventually('the failure', () => process.logged('job.failed').length === 1);
    await process.queue.batch(batch.id).cancel();
    expect(await batch.status()).toMatchObject({ state: 'cancelled', failed: 1 });
  });

  it('keeps the error of a timeout of its own', async () => {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2));
    site.handler = async (delivery) => {
      await site.queue.batch(delivery).cancel();
      // Node throws this for a call whose signal is from `AbortSignal.timeout()`.
      const cause = new DOMException('Timed out.', 'TimeoutError');
      throw Object.assign(new Error('The operation was aborted', { cause }), { name: 'AbortError' });
    };
    await site.runAll();
    expect(await batch.status()).toMatchObject({ failed: 1 });
  });
});
