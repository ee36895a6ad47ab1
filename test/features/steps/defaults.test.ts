// @module-tag no-server
import { expect, it } from 'vitest';
import { DeferJobException } from '../../../lib/contract/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, DAY, Order, Patient, shop } from './support.js';

it('lets a job sleep for months without undoing its steps', async () => {
  const site = await shop();
  const job = await site.begin(async (steps) => {
    await site.charge(steps);
    for (let month = 1; month <= 12; month += 1) await steps.sleep(`month-${month}`, { seconds: 30 * DAY });
    await site.step(steps, 'remind');
  });
  await site.passEach(30 * DAY, 12);
  expect([site.ran, await site.stateOf(job)]).toEqual([['charge', 'remind'], 'succeeded']);
});

it('fails a job that waits for more than a year', async () => {
  const site = await shop();
  const job = await site.begin((steps) => site.charge(steps).then(() => steps.waitFor('paid')));
  await site.pass(365 * DAY);
  expect(await site.stateOf(job)).toBe('waiting');
  await site.pass(2 * DAY);
  expect([site.ran, await site.stateOf(job)]).toEqual([['charge', 'undo charge'], 'failed']);
});

it('lets a parent wait for a child that stays in a backlog for months', async () => {
  const site = await shop();
  const job = await site.begin((steps) => steps.job('child', new LabelledJob('child'), { queue: 'backlog' }));
  await site.passEach(20 * DAY, 10);
  await site.work('backlog');
  await site.drain();
  expect([site.ran, await site.stateOf(job)]).toEqual([['child'], 'succeeded']);
});

it.each([
  ['its own server', undefined],
  ['a broker', BROKER],
])('keeps the key of a job that waits for months on %s', async (_, backend) => {
  const site = await shop(undefined, backend);
  const key = { uniqueKey: 'order-1' };
  await site.begin(
    (steps, label) => steps.sleep('wait', { seconds: 200 * DAY }).then(() => site.step(steps, label)),
    key,
  );
  await site.passEach(20 * DAY, 9);
  expect(await site.main.queue.push(new Order('duplicate'), { ...site.here, ...key })).toBeNull();
  await site.passEach(20 * DAY, 2);
  expect(site.ran).toEqual(['order']);
});

it('waits before it retries a step', async () => {
  const site = await shop();
  site.down.add('ship');
  const job = await site.begin((steps) => site.step(steps, 'ship'), { maxAttempts: 3 }, new Patient('order'));
  await site.pass(1);
  site.down.clear();
  await site.pass(3);
  expect(site.ran).toEqual([]);
  await site.pass(1);
  expect([site.ran, await site.stateOf(job)]).toEqual([['ship'], 'succeeded']);
});

it('keeps a signal for a job that reads it months later', async () => {
  const site = await shop();
  const job = await site.begin(async (steps) => {
    await steps.sleep('wait', { seconds: 200 * DAY });
    await steps.waitFor('paid');
  });
  await job.signal('paid');
  await site.passEach(20 * DAY, 10);
  expect(await site.stateOf(job)).toBe('succeeded');
});

it('does not run a cancelled job that stays in the backlog of a broker for months', async () => {
  const site = await shop(undefined, BROKER);
  const job = await site.push({ queue: 'backlog', track: true }, new LabelledJob('charge'));
  expect(await job.cancel()).toBe(true);
  await site.passEach(20 * DAY, 15);
  await site.work('backlog');
  expect([site.ran, await site.stateOf(job)]).toEqual([[], 'cancelled']);
});

it.each([
  [0, 30],
  [14, 30],
  [45, 60],
])('repeats a wake-up that a broker lost on day %i by day %i', async (lostOn, repairedBy) => {
  const site = await shop(undefined, BROKER);
  const job = await site.begin((steps) => steps.waitFor('paid').then(() => site.step(steps, 'ship')));
  await site.pass(lostOn * DAY);
  await job.signal('paid');
  expect(await site.servers.jobs.removeJob(site.name, job.id)).toBe(true);
  await site.pass((repairedBy - lostOn) * DAY + 1);
  expect([site.ran, await site.stateOf(job)]).toEqual([['ship'], 'succeeded']);
});

it('does not take a long deferral for a lost message', async () => {
  const site = await shop(undefined, BROKER);
  await site.begin(async (steps, _, { deferrals }) => {
    await site.step(steps, 'begin');
    site.ran.push('handler');
    if (deferrals === 0) throw new DeferJobException(45 * DAY);
  });
  await site.passEach(DAY, 44);
  expect(site.ran).toEqual(['begin', 'handler']);
  await site.passEach(DAY, 2);
  expect(site.ran).toEqual(['begin', 'handler', 'handler']);
});

it.each([
  [0, 60],
  [100, 130],
])(
  'keeps the steps of a job that was cancelled on day %i, and owes an undo, until day %i',
  async (day, until) => {
    const site = await shop();
    site.down.add('undo charge');
    const job = await site.begin((steps) => site.charge(steps).then(() => steps.waitFor('paid')));
    await site.pass(day * DAY);
    await job.cancel();
    await site.drain();
    await site.passEach(DAY, until - day - 1);
    expect([await site.owed(), (await job.steps())?.steps.length]).toEqual([['charge'], 3]);
    await site.passEach(DAY, 3);
    expect([await site.owed(), await job.steps()]).toEqual([[], null]);
    const { records } = await site.servers.state.stateStore().read('steps-page', [`${job.id}:0`]);
    expect(records).toEqual([null]);
  },
);
