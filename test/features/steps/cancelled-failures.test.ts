// @module-tag no-server
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { FailJobException, JobCancelledException } from '../../../lib/index.js';
import { deferred } from '../../support/eventually.js';
import { childOf, DAY, Order, shop, throwing } from './support.js';

const REASON = { name: 'FailJobException', message: 'No courier.' };
const fail = throwing(new FailJobException(REASON.message));

/** Each leads a job that fails to one moment of its undos, and cancels it there. */
const MOMENTS = {
  async 'before its first undo'(site, job) {
    await site.main.worker({ queues: [site.name] }).processNext(0.001);
    expect(site.ran).toEqual(['charge']);
    return job.cancel();
  },
  async 'while an undo runs'(site, job) {
    const cancelled = deferred<boolean>();
    site.undo = () => job.cancel().then(cancelled.resolve);
    return site.drain().then(() => cancelled.promise);
  },
  async 'while an undo waits for its retry'(site, job) {
    site.undo = throwing(new Error('Down.'));
    await site.drain();
    expect((await job.steps()).waitingFor).toMatchObject([{ type: 'undo' }]);
    site.undo = () => undefined;
    return job.cancel();
  },
  async 'after its worker has crashed before it updated the status'(site, job) {
    await site.dieAfter(/failure/, (process) => site.drain(process));
    return job.cancel();
  },
};

async function failingShop(end: (steps) => unknown = fail) {
  const site = Object.assign(await shop(), { undo: (): unknown => undefined });
  site.code = async (steps, label) => {
    if (label === 'parent')
      return steps.job('child', new Order('child'), site.here).catch(({ cause }) => ({ ...cause }));
    await site.step(steps, 'charge', { undo: () => site.undo(), maxAttempts: 2, backoff: 60 });
    return end(steps);
  };
  return site;
}

describe.for(Object.entries(MOMENTS))('a failing job that is cancelled %s', ([, cancel]) => {
  it('keeps its error in its status, its result and the history', async () => {
    const site = await failingShop();
    const job = await site.push();
    expect(await cancel(site, job)).toBe(true);
    await site.passEach(100, 3);

    const ended = { state: 'cancelled', error: REASON };
    expect(await job.status()).toMatchObject(ended);
    expect((await site.admin.history.list({ ...site.here, state: 'cancelled' })).jobs).toMatchObject([ended]);
    const thrown = await job.result().catch((error) => error);
    expect(thrown).toBeInstanceOf(JobCancelledException);
    expect(thrown.message).toContain(REASON.message);
    expect(await job.steps()).toMatchObject({ isUndoing: false });
    expect((await site.main.queue.counts(site.name)).failed).toBe(0);
  });

  it('shows its error to its parent', async () => {
    const site = await failingShop();
    const parent = await site.push({ queue: 'parents' }, new Order('parent'));
    await site.work('parents');
    await cancel(site, site.main.queue.job((await childOf(parent)).id));
    await site.passEach(100, 3);
    await site.work('parents');

    const message = expect.stringContaining(REASON.message);
    expect(await parent.result()).toMatchObject({ code: 'JOB_CANCELLED', message });
    expect((await parent.steps()).steps).toMatchObject([{ error: { message } }]);
  });
});

it('shows the error of a job from the start of its undos, and keeps the failed step in the timeline', async () => {
  const site = await failingShop((steps) => steps.run('ship', fail));
  site.undo = throwing(new Error('Down.'));
  const job = await site.push();
  await site.drain();
  const error = { name: 'StepFailedException', message: expect.stringContaining(REASON.message) };
  expect(await job.status()).toMatchObject({ state: 'waiting', error });
  await job.cancel();
  await site.passEach(100, 3);
  expect(await job.status()).toMatchObject({ state: 'cancelled', error });
  expect((await job.steps()).steps).toContainEqual(expect.objectContaining({ name: 'ship', error: REASON }));
});

it('keeps the error of a job that is cancelled while it waits for the undos of a child', async () => {
  const site = await shop();
  const job = await site.begin(async (steps, label) => {
    if (label === 'child') return site.charge(steps).then(() => steps.waitFor('go'));
    const child = steps.job('child', new Order('child'), { queue: 'other' });
    return Promise.all([child, steps.sleep('nap', { seconds: 5 }).then(fail)]);
  });
  await site.work('other').then(() => site.pass(5));
  expect(await job.cancel()).toBe(true);
  await site.work('other').then(() => site.pass(100));
  expect([site.ran, await job.status()]).toMatchObject([
    ['charge', 'undo charge'],
    { state: 'cancelled', error: REASON },
  ]);
});

it('restores the error of a job whose undos are retried after it has left the history', async () => {
  const site = await failingShop();
  site.undo = throwing(new Error('Down.'));
  const job = await site.push();
  await site.passEach(100, 3).then(() => site.pass(20 * DAY));
  expect(await job.status()).toBeNull();
  site.undo = () => undefined;
  await site.admin.steps.retryUndos(job.id).then(() => site.drain());
  expect(await job.status()).toMatchObject({ state: 'cancelled', error: REASON });
});

it('hides the secrets in the error that it keeps', async () => {
  const site = await failingShop(async (steps) => {
    const token = await steps.run('login', () => 'tok-step', { sensitive: true });
    throw new FailJobException(`Rejected ${token} and tok-argument.`);
  });
  const job = await site.push({}, new Order('order', 'tok-argument'));
  await MOMENTS['while an undo runs'](site, job);
  await site.pass(100);
  const { error } = await job.status();
  expect(error.message).toContain('Rejected');
  expect(error.message).not.toContain('tok-');
});

it.for(['in a step', 'between its steps'])(
  'has no error if it only throws %s because it was cancelled',
  async (place) => {
    const site = await shop();
    const job = await site.begin(async (steps, _label, delivery) => {
      const abort = async () => {
        const aborted = once(delivery.signal, 'abort');
        if (await site.main.queue.job(delivery.id).cancel()) await aborted;
        throw new Error('Aborted.');
      };
      await site.charge(steps);
      await (place === 'in a step' ? steps.run('wait', abort) : abort());
    });
    await site.pass(100);
    expect([site.ran, await job.status()]).toMatchObject([
      ['charge', 'undo charge'],
      { state: 'cancelled', error: null },
    ]);
  },
);
