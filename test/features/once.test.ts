// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { QueueSchedules } from '../../lib/api/index.js';
import { ConnectionFailed } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import type { PushOptions } from '../../lib/queue/index.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { firedBy } from '../support/feature-fixture.js';
import { job, jobs, openSite, slow } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';

useVirtualTime();

const debounce = { key: 'doc', seconds: 1 };
const fail = () => Promise.reject(new RangeError('No.'));
const succeed = () => undefined;

describe('a push that outlasts the lease of its record', () => {
  /** Another worker polls the timers all the time, but runs no job. */
  async function open() {
    const site = await openSite();
    site.process().start({ queues: ['other'] });
    const ready = async () => (await site.queue.counts()).ready;
    return { site, ready, slowProcess: site.process(slow(7_000, (name) => name === 'store')) };
  }

  it('pushes each retried member once', async () => {
    const { site, ready, slowProcess } = await open();
    const batch = await site.queue.batch(jobs(3));
    site.handler = fail;
    await site.runAll();
    await site.servers.jobs.flushFailed();
    expect(await slowProcess.queue.batch(batch.id).retry()).toBe(3);
    expect([await ready(), (await site.queue.counts()).failed]).toEqual([3, 0]);
  });

  it('pushes a callback once', async () => {
    const { site, ready, slowProcess } = await open();
    const batch = await site.queue.batch([], { open: true, onFinish: job() });
    await slowProcess.queue.batch(batch.id).seal();
    expect(await ready()).toBe(1);
  });

  it.for(['debounced', 'scheduled'])('pushes a %s job once', async (kind) => {
    const { site, ready, slowProcess } = await open();
    if (kind === 'debounced') await site.queue.push(job(), { debounce: { key: 'doc', seconds: 3_600 } });
    else await new QueueSchedules(site.queue).upsert('hourly', { everySeconds: 3_600, job: job() });
    site.jump(3_600);
    await firedBy(slowProcess.connection);
    expect(await ready()).toBe(1);
  });
});

describe('a job whose worker dies between its recorded failure and its settlement', () => {
  it('fails without running again, until an operator retries it', async () => {
    const site = await openSite();
    const id = (await site.queue.push(job(), { track: true })) as string;
    site.handler = fail;
    await site.dieBeforeSettlement();
    site.handler = succeed;
    await site.skip(11);
    expect(await site.runAll()).toEqual(['a']);
    expect(await site.admin.failed.find(id)).toMatchObject({
      failure: { error: 'RangeError', cause: 'exhausted' },
    });
    // This retry knows nothing of the state store, like that of a broker's own tools.
    await (site.servers.jobs as any).retryFailed(id);
    expect([await site.runAll(), await site.stateOf(id)]).toEqual([['a', 'a'], 'succeeded']);
  });

  it('does not run its old arguments after the new ones of its debounce key', async () => {
    const site = await openSite();
    await site.queue.push(job('old'), { debounce });
    await site.skip(1);
    site.handler = fail;
    await site.dieBeforeSettlement();
    site.handler = succeed;
    await site.queue.push(job('new'), { debounce });
    await site.skip(1).then(() => site.runAll());
    await site.skip(11);
    expect(await site.runAll()).toEqual(['old', 'new']);
  });

  it.for([false, true])('does not run alongside the copy from retry() (tracked: %s)', async (track) => {
    const site = await openSite();
    const batch = await site.queue.batch(
      [{ chain: [job('first'), { job: job('second'), delaySeconds: 60 }] }],
      { track },
    );
    site.handler = fail;
    await site.dieBeforeSettlement();
    await batch.wait();
    site.handler = succeed;
    await batch.retry();
    for (const seconds of [0, 11, 60]) await site.skip(seconds).then(() => site.runAll());
    expect(site.runs).toEqual(['first', 'first', 'second']);
    expect([await batch.status(), await site.queue.counts()]).toMatchObject([
      { state: 'succeeded', total: 1 },
      { failed: 0 },
    ]);
  });

  it('stays a failed member, and continues its batch after an operator has retried it', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = fail;
    await site.dieBeforeSettlement();
    site.handler = succeed;
    await site.skip(11);
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a'], { failed: 1 }]);
    await site.admin.failed.retryAll();
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  });

  it('is retried by its redelivery if it still holds its unique key', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([{ job: job(), uniqueKey: 'k' }]);
    site.handler = fail;
    await site.dieBeforeSettlement();
    await batch.wait();
    site.handler = succeed;
    await batch.retry();
    await site.skip(11).then(() => site.runAll());
    expect(await batch.retry()).toBe(0);
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  });
});

describe('a job that has failed permanently', () => {
  it('stays failed when a frozen worker wakes up with an earlier delivery', async () => {
    const site = await openSite();
    const id = await site.queue.push(job(), { track: true });
    const [frozen, thawed] = [deferred(), deferred()];
    const late = site.process((name, call) =>
      Promise.resolve(call()).finally(() => name === 'reserve' && (frozen.resolve(), thawed.promise)),
    );
    const delivery = late.worker().processNext(1);
    await frozen.promise;
    site.handler = fail;
    await site.skip(11).then(() => site.runAll());
    await site.admin.failed.forget(id);
    site.handler = succeed;
    thawed.resolve();
    await delivery;
    expect([site.runs, await site.stateOf(id)]).toEqual([['a'], 'failed']);
  });

  it('does not run from a second message that was requeued meanwhile', async () => {
    const site = await openSite();
    const twice = site.process(async (name, call) => (name === 'store' && (await call()), call()));
    const id = await twice.queue.push(job(), { track: true });
    site.handler = () => site.process().worker().processNext(1).then(fail);
    await site.runAll();
    site.handler = succeed;
    await site.skip(11);
    expect([await site.runAll(), await site.stateOf(id)]).toEqual([['a'], 'failed']);
    const copy = (await site.admin.failed.list()).jobs.find((each) => each.id !== id);
    await site.admin.failed.forget(copy.id);
    await site.admin.failed.retry(id);
    expect([await site.runAll(), await site.stateOf(id)]).toEqual([['a', 'a'], 'succeeded']);
  });
});

describe('two jobs never run at once', () => {
  /** The job `first` ignores its signal, and runs until `mayEnd` resolves. */
  async function open() {
    const site = await openSite();
    const mayEnd = deferred();
    site.handler = (_, { label }) => label === 'first' && mayEnd.promise;
    site.process().start({ concurrency: 5 });
    return { site, mayEnd };
  }

  it('of a debounce key, if the first is cancelled and outlasts its lease', async () => {
    const { site, mayEnd } = await open();
    const id = await site.queue.push(job('first'), { debounce });
    await eventually('the first run', () => site.runs.length === 1);
    expect(await site.queue.job(id).cancel()).toBe(true);
    await site.queue.push(job('second'), { debounce });
    await sleep(13_000);
    expect(site.runs).toEqual(['first']);
    mayEnd.resolve();
    await eventually('the second run', () => site.runs.length === 2, 2_000);
  });

  it('of a debounce key, if an operator retries an old one', async () => {
    const { site, mayEnd } = await open();
    const { handler } = site;
    site.handler = fail;
    const old = await site.queue.push(job('old'), { debounce });
    await waitFor('the failure', async () => (await site.queue.counts()).failed === 1);
    site.handler = handler;
    await site.queue.push(job('first'), { debounce });
    await eventually('the newer run', () => site.runs.length === 2);
    await site.admin.failed.retry(old);
    await sleep(2_000);
    expect(site.runs).toEqual(['old', 'first']);
    mayEnd.resolve();
    await site.queue.job(old).result();
  });

  it("of a schedule with overlap: 'skip', if the first is cancelled", async () => {
    const { site, mayEnd } = await open();
    const schedules = new QueueSchedules(site.queue);
    await schedules.upsert('sync', { everySeconds: 1, overlap: 'skip', job: job('first') });
    await eventually('the first run', () => site.runs.length === 1);
    await site.queue.job((await schedules.get('sync'))?.lastJobId as string).cancel();
    await sleep(3_000);
    expect(site.runs).toHaveLength(1);
    mayEnd.resolve();
    await eventually('the second run', () => site.runs.length > 1);
  });
});

describe('batch() during a close', () => {
  it('is finished before the backends close', async () => {
    const site = await openSite();
    const { queue, connection } = site.process(slow(50, () => true));
    let hasResolved = false;
    void queue.batch(jobs(2)).then(() => (hasResolved = true));
    await connection.closeFeatures();
    expect(hasResolved).toBe(true);
  });

  it.for(['batch', 'add'])('never says that nothing was sent if %s() has stored a member', async (call) => {
    const site = await openSite();
    let isClosed = false;
    const { queue } = site.process((name, run) => {
      if (isClosed) return Promise.reject(new ConnectionFailed('Nothing was sent.'));
      isClosed = name === 'store';
      return run();
    });
    const calling =
      call === 'batch' ? queue.batch([job()]) : (await queue.batch([], { open: true })).add([job()]);
    await expect(calling).rejects.toMatchObject({ code: 'QUEUE_OUTCOME_UNKNOWN' });
  });
});

describe('a job whose claim ends while the state store is slow', () => {
  const replace = { uniqueKey: 'doc', onDuplicate: 'replace' } as const;

  /** Delivers a job to a worker that gets no response to its writes until the returned function is called. */
  async function stall(options: PushOptions) {
    const site = await openSite({ unique: false, browse: false });
    const id = await site.queue.push(job('old'), options);
    await site.skip(2);
    const held = deferred();
    const late = site.process(async (name, call) => {
      const response = await call();
      if (name === 'state.write') await held.promise;
      return response;
    });
    const delivering = late.worker().processNext(1);
    await sleep(12_000);
    return { site, id, resume: () => (held.resolve(), delivering.then(() => site.skip(60))) };
  }

  it('does not start if it was cancelled meanwhile, because a schedule may have moved on', async () => {
    const { site, id, resume } = await stall({ track: true });
    await site.queue.job(id as string).cancel();
    await resume();
    expect(await site.runAll()).toEqual([]);
  });

  describe.for([
    ['unique', replace],
    ['debounce', { debounce }],
  ] as const)('with a %s key', ([, options]) => {
    it('does not start after its successor', async () => {
      const { site, resume } = await stall(options);
      await site.queue.push(job('new'), options);
      await site.skip(2);
      expect(await site.runAll()).toEqual(['new']);
      await resume();
      expect(await site.runAll()).toEqual(['new']);
    });

    it('runs once if it has no successor', async () => {
      const { site, id, resume } = await stall(options);
      await resume();
      expect(await site.runAll()).toEqual(['old']);
      expect(await site.queue.job(id as string).status()).toMatchObject({ state: 'succeeded', attempts: 1 });
    });
  });
});
