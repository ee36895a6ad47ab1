import { randomBytes } from 'node:crypto';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RedisConnection } from '../../../lib/backends/redis/connection.js';
import { NoResponse } from '../../../lib/backends/redis/server-errors.js';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { redis } from '../../../lib/redis.js';
import { POLL_MS } from '../../../lib/state/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { FeatureFixture, wrap } from '../../support/feature-fixture.js';
import { LONG_TIMEOUT } from '../../support/redis/queue.js';
import { deleteKeys, plainClient, redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { blockEventLoop } from '../../support/time.js';

const WITH_RECORD = { retentionSeconds: 3_600 };

async function openWith(track, options = {}) {
  const [prefix, client] = [`kinetis_test_${randomBytes(6).toString('hex')}`, plainClient()];
  const backend = await redis({ url: redisTestUrl().href, prefix, ...LONG_TIMEOUT, ...options })(
    testBackendContext(),
  );
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await backend.close();
    await deleteKeys(client, prefix).finally(() => client.disconnect());
  });
  const process = (intercept?) => {
    const fixture = new FeatureFixture(
      { jobs: backend, state: backend },
      { track: true, intercept, keepsStore: true },
    );
    fixture.handler = (_, { label }) => label;
    onTestFinished(() => fixture.stop());
    return fixture;
  };
  const producer = process();
  return {
    backend,
    process,
    records: producer.connection.feature(Tracker).records,
    push: async (label, more?) => producer.queue.job(await producer.push(label, { track, ...more })),
    breakIndex: () =>
      Promise.all([0, 1, 2, 3].map((shard) => client.set(`${prefix}:state:{${shard}}:expiry`, 'text'))),
    settled: (delayed = 0) =>
      waitFor('the settlements', async () => {
        const counts = await backend.count('default');
        return counts.ready + counts.reserved === 0 && counts.delayed === delayed;
      }),
  };
}

const afterReserve = (then) => async (name, call) => {
  const result = await call();
  if (name === 'reserve' && result.length > 0) await then();
  return result;
};

const isAck = (name, [change]) =>
  name === 'commit' ? change.settle !== undefined : name === 'settle' && change[0].outcome !== undefined;

describe.runIf(isTested('redis')).for([
  ['a lazy job', true],
  ['a job with a record', WITH_RECORD],
])('tracking %s inside the requests of a Redis queue', ([, track]) => {
  const open = (options?) => openWith(track, options);

  it.for([['default'], ['empty', 'default']])('claims with the reserve (%s first)', async (queues) => {
    const { process, push, settled } = await open();
    const job = await push('a', { metadata: { note: ',"attempts":0,' } });
    const claimed = deferred();
    process(afterReserve(async () => claimed.resolve(await job.details()))).start({ queues });
    const details = {
      attempts: 1,
      metadata: { note: ',"attempts":0,' },
      startHistory: { starts: [{ worker: 'test-worker' }] },
    };
    expect(await claimed.promise).toMatchObject({ ...details, state: 'running' });
    await settled();
    expect(await job.details()).toMatchObject({ ...details, state: 'succeeded', result: 'a' });
  });

  it('keeps a cancellation that comes just before the ack, and acks the other jobs', async () => {
    const { process, push, settled } = await open();
    const [a, b] = [await push('a'), await push('b')];
    const worker = process(async (name, call, args) => (isAck(name, args) && (await a.cancel()), call()));
    worker.start({ concurrency: 4 });
    await settled();
    expect([await a.status(), await b.status()]).toMatchObject([
      { state: 'cancelled' },
      { state: 'succeeded' },
    ]);
    await waitFor('the log entry', () => worker.logged('job.cancelled')[0]);
  });

  it('does not ack a job that another run has claimed', async () => {
    const { backend, process, push, records } = await open();
    const { id } = await push('a');
    const steal = () => records.update(id, (record) => ({ ...record, run: 'other' }));
    await process(async (name, call, args) => (isAck(name, args) && (await steal()), call()))
      .worker({ once: true })
      .run();
    expect(await backend.count('default')).toMatchObject({ delayed: 1 });
  });

  it('reports one success if the reply to its ack is lost', async () => {
    const { process, push } = await open();
    const job = await push('a');
    const { send } = RedisConnection.prototype;
    let isLost = false;
    vi.spyOn(RedisConnection.prototype, 'send').mockImplementation(async function (name, args, isSettlement) {
      const reply = await send.call(this, name, args, isSettlement);
      if (!isSettlement || isLost) return reply;
      isLost = true;
      throw new NoResponse(true, new Error('Lost.'));
    });
    const worker = process();
    await worker.worker({ once: true }).run();
    expect([isLost, await job.result(), worker.logged('job.succeeded').length]).toEqual([true, 'a', 1]);
  });

  it('does not start a job that was cancelled while the reply to its reserve was late', async () => {
    const { process, push } = await open();
    const job = await push('a');
    const worker = process(afterReserve(() => job.cancel().then(() => blockEventLoop(POLL_MS + 1))));
    await worker.worker({ once: true }).run();
    expect(worker.begun).toEqual([]);
  });

  it('frees the claim of a job that arrives after a forced stop', async () => {
    const { process, push } = await open();
    const job = await push('a');
    const worker = process(afterReserve(() => void worker.forceStop())).worker();
    await worker.run();
    await waitFor('a waiting job', async () => (await job.status()).state === 'waiting');
    expect(await job.status()).toMatchObject({ attempts: 0 });
  });

  it('records a success before a prefetched job takes its slot', async () => {
    const { process, push, records, settled } = await open();
    for (let count = 0; count < 10; count += 1) await push('a');
    const worker = process(async (name, call, args) => (isAck(name, args) && (await sleep(10)), call()));
    const states = new Set();
    let previous;
    worker.handler = async ({ id }) => {
      if (previous !== undefined) states.add((await records.read(previous)).value.state);
      previous = id;
    };
    worker.start({ prefetch: 10 });
    await settled();
    expect([...states]).toEqual(['succeeded']);
  });

  it(
    'survives a crash between any two calls, and repeats no success',
    { tags: ['release'], timeout: 120_000 },
    async () => {
      await forEachCrashPoint(async ({ intercept, run }) => {
        const { process, push, settled } = await open({ leaseSeconds: 1 });
        const jobs = [await push('a'), await push('b')];
        const [doomed, survivor] = [process(intercept), process()];
        await run(() => doomed.worker({ maxJobs: 2 }).run());
        const before = await Promise.all(jobs.map((job) => job.status()));
        survivor.start();
        await settled();
        expect(await Promise.all(jobs.map((job) => job.result()))).toEqual(['a', 'b']);
        for (const { result } of before) expect(survivor.begun).not.toContain(result);
      });
    },
  );
});

describe.runIf(isTested('redis'))('tracking with records on Redis', () => {
  it('runs one of two copies that arrive together', async () => {
    const { backend, process, settled } = await openWith(WITH_RECORD);
    await process((name, call, [change]) =>
      name === 'commit' ? call().finally(() => backend.store(change.store)) : call(),
    ).push('a', { track: WITH_RECORD });
    const worker = process();
    const done = deferred();
    worker.handler = () => done.promise;
    worker.start({ concurrency: 4 });
    await waitFor('a requeue', () => worker.logged('job.given-back')[0]);
    done.resolve();
    await settled(1);
    expect(worker.begun).toEqual(['a']);
  });

  it('stores no job whose record is rejected', async () => {
    const { backend, breakIndex, push } = await openWith(WITH_RECORD);
    await breakIndex();
    const ends = await Promise.allSettled([push('a'), push('b', { track: false })]);
    expect(ends).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }]);
    expect(await backend.count('default')).toMatchObject({ ready: 1 });
  });

  it('keeps the records in the state store of a plain wrapper that sends its jobs elsewhere', async () => {
    const [jobs, state] = [await openWith(true), await openWith(true)];
    const wrapper = wrap(jobs.backend, { stateStore: state.backend.stateStore });
    const producer = new FeatureFixture({ jobs: wrapper, state: wrapper }, { track: true });
    onTestFinished(() => producer.stop());
    expect(await producer.queue.job(await producer.push('a')).status()).toMatchObject({ state: 'waiting' });
  });

  it('sends every record through a store whose lookUp() is hidden', async () => {
    const { backend, process } = await openWith(true);
    const store = Object.assign(backend.stateStore(), { lookUp: undefined });
    const [read, write] = [vi.spyOn(store, 'read'), vi.spyOn(store, 'write')];
    const producer = process();
    expect(await producer.queue.job(await producer.push('a')).status()).toMatchObject({ state: 'waiting' });
    expect(write).toHaveBeenCalled();
    expect(read).toHaveBeenCalled();
  });
});
