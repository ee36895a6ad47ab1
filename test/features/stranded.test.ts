// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ClearableQueue, QueueSchedules } from '../../lib/api/index.js';
import { ConnectionFailed, type NewJob, UnserializableJobException } from '../../lib/contract/index.js';
import { DeclaredSchedule, Scheduler } from '../../lib/features/schedules/index.js';
import { sleep } from '../../lib/internal/time.js';
import { Job } from '../../lib/jobs/index.js';
import { eventually, waitFor } from '../support/eventually.js';
import { firedBy, type Interceptor } from '../support/feature-fixture.js';
import { job, jobs, never, openSite, slow } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

useVirtualTime();

const DAY = 86_400;
const debounce = { key: 'doc', seconds: 1 };
const fail = () => Promise.reject(new RangeError('No.'));

/** Keeps the names of the records that a process has written and not deleted. */
function storing(names: Set<string>): Interceptor {
  return async (name, call, [writes]) => {
    const outcomes = (await call()) as any[];
    for (const [index, write] of name === 'state.write' ? (writes as any[]).entries() : [])
      if (outcomes[index].status === 'applied') names[write.put ? 'add' : 'delete'](write.name);
    return outcomes;
  };
}

describe('an operator', () => {
  it.for([false, true])(
    'who retries a member of a cancelled batch sees it fail again (the worker is faster: %s)',
    async (isFaster) => {
      const site = await openSite();
      const batch = await site.queue.batch([job()], { track: true, open: true });
      const [id] = batch.ids;
      site.handler = fail;
      await site.runAll();
      await batch.cancel();
      const { admin } = site.process((name, call) =>
        Promise.resolve(call()).finally(() => isFaster && name === 'retryFailed' && site.runAll()),
      );
      for (const _ of [1, 2]) {
        await admin.failed.retry(id);
        expect(await site.runAll()).toEqual(['a']);
        expect(await site.queue.job(id).status()).toMatchObject({
          state: 'failed',
          error: { name: 'RangeError' },
        });
      }
    },
  );

  it('does not remove a member behind the back of its batch', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    const [{ receipt }] = await site.servers.jobs.reserve(['default'], 1);
    const release = () =>
      site.servers.jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 0 }]);
    const { admin } = site.process(async (name, call) => (name === 'removeJob' && (await release()), call()));
    await admin.browse.remove('default', batch.ids[0]);
    await release();
    await site.runAll();
    expect(await batch.status()).toMatchObject({ pending: 0 });
  });

  it.for(['forget', 'flush'])('whose %s() loses to a retry leaves the chain alone', async (call) => {
    const site = await openSite();
    const [first = '', second = ''] = await site.queue.chain(jobs(2), { track: true });
    site.handler = fail;
    await site.runAll();
    site.handler = () => undefined;
    const result = site.queue.job(second).result();
    const { failed } = site.process(slow(1_000, (name) => /^(forget|flush)Failed/.test(name))).admin;
    const deleting = call === 'forget' ? failed.forget(first) : failed.flush();
    await sleep(500);
    expect([await site.admin.failed.retry(first), Number(await deleting)]).toEqual(['retried', 0]);
    await site.skip(120);
    expect([await site.runAll(), await result]).toEqual([['m0', 'm0', 'm1'], undefined]);
  });

  it.for([true, false])(
    'ends a batch by removing its last member during an outage (tracked: %s)',
    async (track) => {
      const site = await openSite();
      const batch = await site.queue.batch([job()], { track });
      let failures = 3;
      const { queue, admin } = site.process((name, call, [writes]) =>
        name === 'state.write' && (writes as any[])[0].name.includes(batch.id) && failures-- > 0
          ? Promise.reject(new ConnectionFailed('Down.'))
          : call(),
      );
      const id = batch.ids[0] as string;
      expect(await (track ? queue.job(id).cancel() : admin.browse.remove('default', id))).toBe(true);
      expect(await batch.status()).toMatchObject({ state: 'failed', cancelled: 1 });
    },
  );

  it.for([0, 1])('leaves no record of a debounce that is cancelled after %i seconds', async (seconds) => {
    const site = await openSite();
    const names = new Set<string>();
    const { queue, connection, admin } = site.process(storing(names));
    const id = await queue.push(job(), { debounce });
    site.jump(seconds);
    await firedBy(connection);
    await queue.job(id).cancel();
    expect([[...names], await admin.history.counts('default')]).toMatchObject([[id], { cancelled: 1 }]);
  });

  it('sees a job as waiting once the lease of its dead worker has ended', async () => {
    const site = await openSite();
    const id = await site.queue.push(job(), { track: true });
    const states: string[] = [];
    site.handler = () => never;
    void site
      .process((_, call) => (site.runs.length > 0 ? never : call()))
      .worker()
      .processNext(1);
    await eventually('the run', () => site.runs.length === 1);
    for await (const { state } of site.queue.job(id).watch()) {
      if (states.push(state) === 2) break;
      site.jump(11);
    }
    expect([states, await site.stateOf(id)]).toEqual([['running', 'waiting'], 'waiting']);
  });
});

describe('a cancelled batch', () => {
  it.for([false, true])('keeps the error of the member that stopped it (tracked: %s)', async (track) => {
    const site = await openSite();
    const batch = await site.queue.batch(jobs(2), { track });
    site.handler = (delivery) => site.queue.batch(delivery).cancel().then(fail);
    expect(await site.runAll()).toEqual(['m0']);
    expect(await batch.status()).toMatchObject({ state: 'cancelled', failed: 1, cancelled: 1 });
    expect((await batch.failed()).members).toMatchObject([{ error: { name: 'RangeError' } }]);
    expect(await site.queue.counts()).toMatchObject({ failed: 1 });
  });

  it('does not count a member as failed that only passes on the abort', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = async ({ signal }) => {
      await batch.cancel();
      throw new Error('The request was aborted.', { cause: signal.reason });
    };
    await site.runAll();
    expect([await batch.status(), await site.queue.counts()]).toMatchObject([{ failed: 0 }, { failed: 0 }]);
  });
});

describe('a job that waits in the state store', () => {
  const rejecting: Interceptor = async (name, call, [given]) => {
    const stored = given as NewJob[];
    if (name !== 'store' || !stored.some(({ body }) => body.includes('huge'))) return call();
    return stored.map(() => ({ status: 'refused', error: new UnserializableJobException('Too large.') }));
  };

  it('keeps its status through an outage of its queue', async () => {
    const site = await openSite();
    const id = await site.queue.push(job(), { debounce });
    const error = new ConnectionFailed('Down.');
    site.jump(1);
    await firedBy(
      site.process(async (name, call) => (name === 'store' ? [{ status: 'refused', error }] : call()))
        .connection,
    );
    expect(await site.stateOf(id)).toBe('waiting');
    await site.skip(6);
    expect(await site.runAll()).toEqual(['a']);
  });

  it('fails its flow if the backend rejects it, without taking other jobs along', async () => {
    const site = await openSite();
    const after = ['root'] as const;
    const flow = await site.queue.flow(
      { root: job('root'), big: { job: job('huge'), after }, small: { job: job('small'), after } },
      { onFailure: job('huge callback'), onFinish: job('onFinish') },
    );
    site.process(rejecting).start();
    await eventually('the callback', () => site.runs.includes('onFinish'));
    expect([site.runs, await site.stateOf(flow.ids.big)]).toEqual([['root', 'small', 'onFinish'], 'failed']);
    expect((await flow.failed()).members).toMatchObject([{ node: 'big' }]);
    expect(await site.admin.history.counts('default')).toMatchObject({ failed: 2 });
  });

  it('of a schedule ends as failed if the backend rejects it', async () => {
    const site = await openSite();
    const schedules = new QueueSchedules(site.queue);
    await schedules.upsert('big', { everySeconds: 60, job: job('huge') });
    site.jump(60);
    await firedBy(site.process(rejecting).connection);
    expect(await site.stateOf((await schedules.get('big'))?.lastJobId)).toBe('failed');
  });

  it('is rejected by its call if the backend can tell in advance', async () => {
    const { servers, queue } = await openSite();
    Object.assign(servers.jobs, { checkJobs: () => new UnserializableJobException('Too large.') });
    for (const call of [
      () => queue.push(job(), { debounce }),
      () => queue.batch([], { onFinish: job() }),
      () => new QueueSchedules(queue).upsert('big', { everySeconds: 60, job: job() }),
    ])
      await expect(call()).rejects.toBeInstanceOf(UnserializableJobException);
  });
});

describe('after the clock of the store was a day ahead', () => {
  it.for(['the same', 'a new'])('schedules go on in %s worker', async (worker) => {
    const site = await openSite();
    const start = () => {
      const { connection } = site.process();
      connection
        .feature(Scheduler)
        .declare(new DeclaredSchedule({ name: 'code', everySeconds: 60, job: () => job() }));
      return connection;
    };
    let connection = start();
    await new QueueSchedules(site.queue).upsert('runtime', { cron: '* * * * *', job: job() });
    for (const seconds of [0, DAY]) await (site.jump(seconds), firedBy(connection));
    site.jump(-DAY);
    if (worker === 'a new') connection = start();
    await firedBy(connection);
    site.jump(60);
    expect(await firedBy(connection)).toHaveLength(2);
  });

  it('a debounced job waits for its own time only', async () => {
    const site = await openSite();
    await site.skip(DAY);
    await site.queue.push(job(), { debounce });
    await site.skip(-DAY);
    await site.skip(2);
    expect(await site.runAll()).toEqual(['a']);
  });
});

describe('a run-time schedule', () => {
  it.for(['clear() on a broker', "the server's own tools"])(
    "with overlap: 'skip' goes on after %s",
    async (how) => {
      const isBroker = how.includes('broker');
      const site = await openSite(isBroker ? { browse: false, exactCounts: false } : {});
      await new QueueSchedules(site.queue).upsert('sync', { everySeconds: 60, overlap: 'skip', job: job() });
      await site.skip(60);
      await (isBroker ? new ClearableQueue(site.queue) : (site.servers.jobs as any)).clear('default');
      await site.queue.push(job('reminder'), { delaySeconds: DAY });
      await site.skip(60);
      expect(await site.runAll()).toEqual(['a']);
    },
  );

  it('follows its job to another queue, unless it names a queue itself', async () => {
    class Moved extends LabelledJob {}
    Job({ name: 'LabelledJob', args: ['label', 'secret'], backoff: 0, queue: 'new' })(Moved);
    const site = await openSite();
    const schedules = new QueueSchedules(site.queue);
    await schedules.upsert('follows', { everySeconds: 1, job: job('follows') });
    await schedules.upsert('stays', { everySeconds: 1, job: job('stays'), queue: 'default' });
    site.process(undefined, { jobs: [Moved] }).start({ queues: ['new'] });
    await eventually('two runs', () => site.runs.length === 2);
    expect(site.runs).toEqual(['follows', 'follows']);
    expect((await schedules.list()).schedules.map(({ queue }) => queue)).toEqual(['new', 'default']);
  });
});

describe('the storage of a batch that did not succeed', () => {
  async function open(options: object = {}) {
    const site = await openSite();
    const names = new Set<string>();
    const process = site.process(storing(names));
    const batch = await process.queue.batch(jobs(3), { onSuccess: job(), ...options });
    site.handler = fail;
    await process.worker().processNext(1);
    const store = site.main.connection.state('test').store;
    const stored = async () => (await store.read('batch-part', [...names])).records.filter(Boolean).length;
    return { site, batch, stored };
  }

  it('is freed by remove(), but not while the batch runs', async () => {
    const { site, batch, stored } = await open();
    await expect(batch.remove()).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
    await site.runAll();
    expect(await stored()).toBeGreaterThan(0);
    expect([await batch.remove(), await batch.remove(), await batch.retry()]).toEqual([true, false, 0]);
    expect([await stored(), await batch.status(), (await site.admin.batches.counts()).failed]).toEqual([
      0,
      null,
      0,
    ]);
  });

  it('is freed after retentionSeconds', async () => {
    const { site, batch, stored } = await open({ retentionSeconds: 60 });
    await site.runAll();
    await site.skip(59);
    expect(await batch.status()).toMatchObject({ state: 'failed' });
    await site.skip(1);
    expect([await stored(), await batch.status()]).toEqual([0, null]);
  });

  it('is freed after a cancellation, which still stops the waiting members', async () => {
    const { site, batch, stored } = await open();
    await batch.cancel();
    await batch.remove();
    expect([await site.runAll(), await stored(), await batch.status()]).toEqual([['m0'], 0, null]);
  });

  it('is freed by a worker if remove() crashes', async () => {
    const { site, batch, stored } = await open();
    await site.runAll();
    void site
      .process((name, call) => (name === 'state.trim' ? never : call()))
      .queue.batch(batch.id)
      .remove();
    await waitFor('the start of the removal', async () => (await batch.status()) === null);
    await site.skip(6);
    expect(await stored()).toBe(0);
  });
});
