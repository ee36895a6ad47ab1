// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ServerRefused, type StateWrite } from '../../../lib/contract/index.js';
import { open } from '../../support/batch-fixture.js';
import { deferred, eventually } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

useVirtualTime();

const job = (label = 'a') => new LabelledJob(label);
const many = (count: number) => Array.from({ length: count }, () => job());
const refusal = () => Promise.reject(new ServerRefused('The server is full.'));

describe('an outage', () => {
  it('that leaves the journal of a failure does not fail the member again after retry()', async () => {
    let isDown = true;
    const { queue, fixture, runAll, skip } = await open({
      intercept: (name, call, [writes]) =>
        isDown && name === 'state.write' && (writes as StateWrite[]).some(({ put }) => put === null)
          ? refusal()
          : call(),
    });
    const batch = await queue.batch([job(), { job: job('late'), delaySeconds: 60 }], {
      onFailure: job('onFailure'),
    });
    fixture.handler = () => Promise.reject(new Error('No.'));
    await runAll();
    [isDown, fixture.handler] = [false, () => undefined];
    expect(await batch.retry()).toBe(1);
    await skip(6_000);
    expect(await batch.status()).toMatchObject({ failed: 0, pending: 2 });
    await skip(60_000);
    expect((await runAll()).toSorted()).toEqual(['a', 'a', 'late']);
    expect(await batch.status()).toMatchObject({ state: 'succeeded' });
  });

  it('during add() in a member does not change the batch after it has succeeded', async () => {
    let isDown = false;
    const { queue, fixture, runAll, skip } = await open({
      async intercept(name, call) {
        if (isDown && name === 'state.write') return refusal();
        isDown ||= name === 'store' && fixture.begun.length === 1 && !hasAdded;
        return call();
      },
    });
    let hasAdded = false;
    fixture.handler = async (delivery, { label }) => {
      if (label === 'late') throw new Error('No.');
      await expect(queue.batch(delivery).add([job('late')], { delaySeconds: 5 })).rejects.toThrow();
      [isDown, hasAdded] = [false, true];
    };
    const batch = await queue.batch([job()]);
    await runAll();
    await skip(6_000);
    expect(await runAll()).toEqual(['a', 'late']);
    expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 1, failed: 0 });
  });

  it('of the queue does not strand a job that a repair released for a slow worker', async () => {
    const resume = deferred();
    let isSlow = false;
    const { servers, queue, fixture, runAll, skip } = await open({
      async intercept(name, call, [kind]) {
        if (isSlow && name === 'state.read' && kind === 'batch-part') await resume.promise;
        return call();
      },
    });
    const repairer = new FeatureFixture(servers, {
      intercept: (name, call) => (name === 'store' ? refusal() : call()),
    });
    const flow = await queue.flow({ a: job(), b: { job: job('b'), after: ['a'] } });
    fixture.handler = () => void (isSlow = true);
    const running = fixture.worker().processNext(1);
    await eventually('the ack', () => fixture.logged('job.succeeded').length > 0);
    await skip(6_000, repairer);
    resume.resolve();
    await running;
    await skip(6_000);
    await runAll();
    expect(await flow.status()).toMatchObject({ state: 'succeeded' });
  });

  it('of the state store delays the ack of a member, which does not run again', async () => {
    let isDown = false;
    const { queue, fixture } = await open({
      intercept: (name, call) => (isDown && name.startsWith('state.') ? refusal() : call()),
    });
    fixture.handler = () => void (isDown = true);
    const batch = await queue.batch([job()]);
    fixture.start();
    await eventually('the warning', () => fixture.logged('job.status-unavailable').length > 0);
    expect(await queue.counts()).toMatchObject({ reserved: 1 });
    const waiting = batch.wait();
    isDown = false;
    expect(await waiting).toMatchObject({ state: 'succeeded' });
    expect(fixture.begun).toEqual(['a']);
  });

  it('of the queue delays a released job and a callback', async () => {
    let isDown = false;
    const { queue, fixture, runAll, skip } = await open({
      intercept: (name, call) => (isDown && name === 'store' ? refusal() : call()),
    });
    fixture.handler = () => void (isDown = true);
    await queue.flow({ a: job(), b: { job: job('b'), after: ['a'] } }, { onSuccess: job('onSuccess') });
    for (const expected of [['a'], ['a', 'b'], ['a', 'b', 'onSuccess']]) {
      expect(await runAll()).toEqual(expected);
      isDown = false;
      await skip(6_000);
    }
  });

  it('during batch() cancels the members that were stored, without a callback', async () => {
    let stores = 0;
    const { queue, admin, runAll } = await open({
      intercept: (name, call) => (name === 'store' && (stores += 1) === 2 ? refusal() : call()),
    });
    const large = many(15).map(() => job('x'.repeat(200_000)));
    await expect(queue.batch(large, { onFinish: job() })).rejects.toMatchObject({
      code: 'QUEUE_OUTCOME_UNKNOWN',
      cause: expect.any(ServerRefused),
    });
    expect(await runAll()).toEqual([]);
    expect((await admin.batches.list({ state: 'cancelled' })).batches).toMatchObject([
      { reason: 'not-stored' },
    ]);
  });

  it('during add() leaves out the members that were not stored', async () => {
    const { queue } = await open({ intercept: (name, call) => (name === 'store' ? refusal() : call()) });
    const batch = await queue.batch([], { open: true });
    await expect(batch.add([job()])).rejects.toMatchObject({ code: 'PUSH_MANY' });
    await batch.seal();
    expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 0 });
  });
});

it('passes on the result of the delivery that succeeded, if an earlier one fails afterwards', async () => {
  const { servers, queue, fixture, skip } = await open();
  const [started, killed] = [deferred(), deferred()];
  const doomed = new FeatureFixture(servers, {
    intercept(name, call, [writes]) {
      if (name !== 'state.write' || !JSON.stringify(writes).includes('kinetis:batch:')) return call();
      killed.resolve();
      return new Promise(() => undefined);
    },
  });
  doomed.handler = () => 'result';
  fixture.handler = async () => {
    started.resolve();
    await killed.promise;
    throw new Error('Too late.');
  };
  const flow = await queue.flow({ a: job() }, { track: true });
  const running = fixture.worker({ renewLeases: false }).processNext(1);
  await started.promise;
  await skip(3_600_000);
  void doomed.worker().processNext(1);
  await running;
  expect(await flow.status()).toMatchObject({ state: 'succeeded' });
  expect(await flow.results()).toEqual({ a: 'result' });
});
