// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { OutcomeUnknown, ServerRefused, UnserializableJobException } from '../../../lib/contract/index.js';
import { Batches } from '../../../lib/features/batches/index.js';
import { MEMBER } from '../../../lib/features/batches/member-states.js';
import { sleep } from '../../../lib/internal/time.js';
import { deferred } from '../../support/eventually.js';
import type { Interceptor } from '../../support/feature-fixture.js';
import { job, never, openSite, slow } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';
import { manualSite, Order } from '../steps/support.js';

useVirtualTime();

const fail = () => Promise.reject(new Error('No.'));
const succeed = () => undefined;
const lose = () => Promise.reject(new OutcomeUnknown('No response.'));
const reject = async () => [{ status: 'refused', error: new UnserializableJobException('Too large.') }];
const PAIR = { a: job(), b: { job: job('b'), after: ['a'] } } as const;

/** Replaces the calls of one method. */
const at =
  (method: string, instead: (call: () => Promise<unknown>) => Promise<unknown>): Interceptor =>
  (name, call) =>
    name === method ? instead(call) : call();

describe('retry()', () => {
  it("continues a member that has parked since an operator's retry", async () => {
    const site = await manualSite();
    const { queue, admin } = site.main;
    const batch = await queue.batch([new Order('a')], { queue: site.name });
    site.code = fail;
    await site.drain();
    site.code = (steps) => steps.sleep('nap', { seconds: 60 });
    await admin.failed.retryAll().then(() => site.drain());
    await batch.retry().then(() => site.drain());
    await site.pass(60);
    expect(await batch.status()).toMatchObject({ state: 'succeeded' });
  });

  it('keeps a member among the failed jobs while another job has its key', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([{ job: job(), uniqueKey: 'k' }]);
    site.handler = fail;
    await site.runAll();
    site.handler = succeed;
    await site.queue.push(job('holder'), { uniqueKey: 'k' });
    await batch.retry();
    await site.runAll();
    expect(await site.admin.failed.retry(batch.ids[0])).toBe('retried');
    expect(await site.runAll()).toEqual(['a', 'holder', 'a']);
  });

  it("does not drop an operator's retry for a copy that the backend rejects", async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = fail;
    await site.runAll();
    site.handler = succeed;
    await site.admin.failed.retryAll();
    await site.process(at('store', reject)).queue.batch(batch.id).retry();
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  });

  it.for(['job', 'copy'])(
    'runs an untracked member once if its %s starts during both retries',
    async (first) => {
      const site = await openSite();
      const batch = await site.queue.batch([job()]);
      site.handler = fail;
      await site.runAll();
      site.handler = () => sleep(3_000);
      await site.admin.failed.retryAll();
      const retrying = site
        .process(at('store', (call) => call().finally(() => sleep(1_000))))
        .queue.batch(batch.id)
        .retry();
      await sleep(100);
      const held = first === 'copy' ? await site.servers.jobs.reserve(['default'], 1, {}) : [];
      const running = site.process().worker().processNext(1);
      await sleep(100);
      await site.servers.jobs.settle(
        held.map(({ receipt }) => ({ operation: 'release', receipt, changes: {}, delaySeconds: 0 })),
      );
      await Promise.all([site.runAll(), running, retrying]);
      expect([site.runs, await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
    },
  );

  it('drops a replaced member in a worker that has not yet seen its failure', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    const worker = site.main.worker();
    site.handler = fail;
    await worker.processNext(1);
    site.handler = succeed;
    await site.admin.failed.retryAll();
    await batch.retry();
    await Promise.all([worker.processNext(1), worker.processNext(1)]);
    expect([site.runs, await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  });

  it('is not undone by the repair of the same failure', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = fail;
    await site.runAll();
    site.handler = succeed;
    const batches = site.main.connection.feature(Batches);
    const failure = await batches.records.readPart(batch.id, 'failure', 0);
    await batches.apply(batch.id, [
      { index: 0, state: MEMBER.retried },
      { index: 0, state: MEMBER.failed, failure },
    ]);
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  });

  it('pushes no copy of a tracked member that an operator has retried', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()], { track: true });
    site.handler = fail;
    await site.runAll();
    await site.admin.failed.retryAll();
    await batch.retry();
    expect(await site.queue.size()).toBe(1);
  });

  it.for([false, true])(
    "does not repeat a chain that an operator's retry has continued (tracked: %s)",
    async (track) => {
      const site = await openSite();
      const batch = await site.queue.batch([
        {
          chain: [
            { job: job(), track },
            { job: job('b'), delaySeconds: 60 },
          ],
        },
      ]);
      site.handler = fail;
      await site.runAll();
      site.handler = succeed;
      await site.admin.failed.retryAll().then(() => site.runAll());
      await batch.retry();
      expect([await site.runAll(), await site.queue.size()]).toEqual([['a', 'a'], 1]);
    },
  );

  it('leaves no failed job if it overtakes the settlement of the failure', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    site.handler = fail;
    const late = site.process(slow(2_000, (name) => name === 'settle'));
    const failing = late.worker().processNext(1);
    await batch.wait();
    site.handler = succeed;
    await batch.retry();
    await failing;
    expect([await site.runAll(), await site.queue.counts()]).toMatchObject([['a', 'a'], { failed: 0 }]);
  });
});

describe('a second message', () => {
  it('of a failed job of a flow does not run, although it was pushed later', async () => {
    const site = await openSite();
    await site.queue.flow(PAIR);
    await site
      .process(at('store', (call) => call().then(lose)))
      .worker()
      .processNext(1);
    await sleep(10).then(() => site.skip(6));
    site.handler = fail;
    expect(await site.runAll()).toEqual(['a', 'b']);
  });

  it('does not run before the failure of the first is settled', async () => {
    const site = await openSite();
    const twice = site.process(at('store', (call) => call().then(call)));
    await twice.queue.push(job(), { track: true });
    const { jobs } = site.servers;
    // The first message has a lost delivery, and the second has two that did not count.
    await jobs.reserve(['default'], 1, {});
    for (const delaySeconds of [0, 12]) {
      const [{ receipt }] = await jobs.reserve(['default'], 1, {});
      await jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds }]);
    }
    site.jump(11);
    site.handler = fail;
    await site.dieBeforeSettlement();
    for (const seconds of [2, 10, 10]) await site.skip(seconds).then(() => site.runAll());
    expect([site.runs, await site.queue.counts()]).toMatchObject([['a'], { delayed: 0 }]);
  });

  it('that has failed later does not swallow the retry of the first', async () => {
    const site = await openSite();
    const batch = await site.process(at('store', (call) => call().then(call))).queue.batch([job()]);
    site.handler = fail;
    await site.process().worker().processNext(1);
    await site.servers.jobs.reserve(['default'], 1, {});
    await site.skip(11).then(() => site.runAll());
    site.handler = succeed;
    await site.admin.failed.retry(batch.ids[0]);
    await site.runAll();
    expect(await batch.status()).toMatchObject({ state: 'succeeded' });
  });
});

describe('a job of a flow', () => {
  it('is cancelled with its flow, although its push was interrupted', async () => {
    const site = await openSite();
    const flow = await site.queue.flow(PAIR);
    await site.process(at('store', lose)).worker().processNext(1);
    await flow.cancel();
    await site.skip(6);
    expect([await site.runAll(), await site.stateOf(flow.ids.b)]).toEqual([['a'], 'cancelled']);
  });

  it('stays cancelled with its flow while a repair finishes its push', async () => {
    const site = await openSite();
    const flow = await site.queue.flow(PAIR);
    const failsToTrack: Interceptor = (name, call, args) =>
      name === 'state.write' && JSON.stringify(args).includes(`"name":"${flow.ids.b}"`) ? lose() : call();
    await site.process(failsToTrack).worker().processNext(1);
    await sleep(10);
    await flow.cancel();
    expect(await site.stateOf(flow.ids.b)).toBe('cancelled');
    await site.skip(6);
    expect(await site.stateOf(flow.ids.b)).toBe('cancelled');
    expect([await site.runAll(), await site.stateOf(flow.ids.b)]).toEqual([['a'], 'cancelled']);
    expect(await site.queue.counts()).toMatchObject({ ready: 0, reserved: 0 });
  });

  it('counts as cancelled if that happens while the backend rejects it', async () => {
    const site = await openSite();
    const flow = await site.queue.flow(PAIR);
    const cancel = () => site.queue.job(flow.ids.b).cancel().then(reject);
    await site.process(at('store', cancel)).worker().processNext(1);
    expect(await flow.status()).toMatchObject({ cancelled: 1, failed: 0 });
  });
});

describe('an interrupted removal of an untracked job', () => {
  async function open(remove: Parameters<typeof at>[1]) {
    const site = await openSite();
    const batch = await site.queue.batch([{ chain: [job(), { job: job('b'), delaySeconds: 100 }] }]);
    const [head, next] = await site.queue.chain([job(), { job: job('b'), track: true, delaySeconds: 100 }]);
    const { browse } = site.process(at('removeJob', remove)).admin;
    for (const id of [batch.ids[0], head]) await expect(browse.remove('default', id)).rejects.toThrow();
    for (const seconds of [6, 6, 100]) await site.skip(seconds).then(() => site.runAll());
    return [await batch.status(), await site.stateOf(next)];
  }

  it('cancels its member and the rest of its chain', async () => {
    expect(await open((call) => call().then(lose))).toMatchObject([{ cancelled: 1 }, 'cancelled']);
  });

  it('does not cancel a later job that has succeeded and left the history', async () => {
    const site = await openSite();
    const [head, next] = await site.queue.chain([job(), { job: job('b'), track: true }]);
    await expect(site.process(at('removeJob', lose)).admin.browse.remove('default', head)).rejects.toThrow();
    await site.runAll();
    await site.admin.history.clear({ queue: 'default' });
    await site.skip(6);
    expect(await site.stateOf(next)).toBeUndefined();
  });

  it('changes nothing if the job was not removed', async () => {
    const refuse = () => Promise.reject(new ServerRefused('Busy.'));
    expect(await open(refuse)).toMatchObject([{ state: 'succeeded' }, 'succeeded']);
  });
});

it.for([
  [1, 'running', 'onSuccess'],
  [2, 'failed', 'onFailure'],
])('a deadline counts the success of a crashed worker (%i members)', async ([size, state, callback]) => {
  const site = await openSite();
  const batch = await site.queue.batch([job(), { job: job(), queue: 'idle' }].slice(0, size), {
    deadlineSeconds: 2,
    onSuccess: job('onSuccess'),
    onFailure: job('onFailure'),
  });
  const doomed = site.process((name, call) => (name === 'state.read' && site.runs[0] ? never : call()));
  void doomed.worker().processNext(1);
  await sleep(100).then(() => site.skip(3));
  expect(await batch.status()).toMatchObject({ state });
  await site.skip(3);
  expect(await site.runAll()).toEqual(['a', callback]);
});

it('stores dependents, callbacks and copies in the commits of their records', async () => {
  const site = await openSite();
  const flow = await site.queue.flow(PAIR, { onSuccess: job('onSuccess') });
  site.handler = fail;
  await site.runAll();
  site.handler = succeed;
  await site.servers.jobs.flushFailed();
  const process = site.process(at('store', lose), { keepsStore: true });
  await process.queue.batch(flow.id).retry();
  for (const _ of ['a', 'b']) await process.worker().processNext(1);
  expect(await site.runAll()).toEqual(['a', 'a', 'b', 'onSuccess']);
});

it('finishes the steps of a member, although a run from before it had steps is counted meanwhile', async () => {
  const site = await manualSite();
  const { queue, connection } = site.main;
  const batch = await queue.batch([new Order('a')], { queue: site.name });
  site.code = (steps) => steps.sleep('nap', { seconds: 60 });
  await site.drain();
  await connection.feature(Batches).apply(batch.id, [{ index: 0, state: 's' }]);
  await site.pass(60);
  expect(await queue.job(batch.ids[0]).status()).toMatchObject({ state: 'succeeded' });
});

it('does not remove a job that has succeeded but has not continued its chain', async () => {
  const site = await openSite();
  const [id] = await site.queue.chain([job(), job('b')], { track: true });
  await site.dieBeforeSettlement();
  site.jump(11);
  const { jobs } = site.servers;
  const [{ receipt }] = await jobs.reserve(['default'], 1, {});
  await jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 0 }]);
  expect([await site.admin.browse.remove('default', id), await site.runAll()]).toEqual([false, ['a', 'b']]);
});

it.for(['its batch', 'an operator'])(
  'runs a member that %s has retried, although its next delivery is lost',
  async (caller) => {
    const site = await openSite();
    site.handler = () => site.runs.length === 1 && Promise.reject(new FailJobException('No.'));
    const batch = await site.queue.batch([job()], { maxAttempts: 3 });
    await site.runAll();
    await site.skip(1).then(() => sleep(1_000));
    await (caller === 'its batch' ? batch.retry() : site.admin.failed.retry(batch.ids[0]));
    await site.servers.jobs.reserve(['default'], 1);
    await site.skip(60);
    expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
  },
);

it('does not mistake a delivery whose channel has closed for the retry of its member', async () => {
  const site = await openSite();
  site.handler = () => Promise.reject(new FailJobException('No.'));
  const batch = await site.queue.batch([job()], { maxAttempts: 3 });
  const [channel, frozen, thawed] = [new AbortController(), deferred(), deferred()];
  let hasJob = false;
  const frozenProcess = site.process(async (name, call) => {
    if (name === 'reserve') {
      hasJob = true;
      return ((await call()) as object[]).map((item) => ({ ...item, lost: channel.signal }));
    }
    if (hasJob) await (frozen.resolve(), thawed.promise);
    return call();
  });
  const stale = frozenProcess.worker().processNext(1);
  await frozen.promise;
  channel.abort(new Error('The channel has closed.'));
  await site.skip(11).then(() => site.runAll());
  thawed.resolve();
  await stale;
  // Without its failed job, only a copy from the batch can retry the member.
  await site.servers.jobs.flushFailed();
  site.handler = succeed;
  await batch.retry();
  expect([await site.runAll(), await batch.status()]).toMatchObject([['a', 'a'], { state: 'succeeded' }]);
});
