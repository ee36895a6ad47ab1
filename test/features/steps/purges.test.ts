// @module-tag no-server
// A broker does not say which messages it has deleted.
import { describe, expect, it, vi } from 'vitest';
import { ClearableQueue, DeferJobException, Job, QueueSchedules } from '../../../lib/index.js';
import { firedBy, PLAIN } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, childOf, DAY, Order, shop } from './support.js';

/** Returns a process that awaits `meanwhile` before its first matching request. */
function interrupted(site, request: RegExp, meanwhile: () => unknown) {
  let waiting;
  return site.process({
    async intercept(_, send, args) {
      if (request.test(JSON.stringify(args))) await (waiting ??= meanwhile());
      return send();
    },
  });
}

const clear = (site, queue = site.name, scope = {}) =>
  new ClearableQueue(site.main.queue).clear(queue, scope);

class Export extends LabelledJob {}
Job({ name: 'Export', args: ['label', 'secret'], backoff: 0, track: true, leaseSeconds: 3_600 })(Export);

it('undoes a job whose new message is purged while the old one runs', async () => {
  const site = await shop(undefined, BROKER);
  let isBusy = true;
  const undo = async () => {
    if (!isBusy) return site.call('undo charge');
    isBusy = false;
    await clear(site);
    throw new DeferJobException(1);
  };
  const job = await site.begin((steps) =>
    site.step(steps, 'charge', { undo }).then(() => steps.waitFor('go')),
  );
  await job.cancel();
  await site.drain(interrupted(site, /claimMs/, () => clear(site)));
  await site.pass(10);
  expect(site.ran).toEqual(['charge', 'undo charge']);
});

it('undoes a parent whose child is cancelled at its start, and then purged', async () => {
  const site = await shop(undefined, BROKER);
  const job = await site.begin((steps) =>
    site.charge(steps).then(() => steps.job('child', new Order('child'), { queue: 'other' })),
  );
  const readOfParent = new RegExp(`\\["${job.id}"\\]`);
  const worker = interrupted(site, readOfParent, () => job.cancel()).worker({ queues: ['other'] });
  await worker.processNext(0.001);
  await clear(site, 'other');
  await site.pass(10).then(() => site.pass(10));
  expect(site.ran).toEqual(['charge', 'undo charge']);
});

/** The worker of the next job crashes. A broker requeues the message at once, so it is purged while the claim lasts. */
async function crashAndPurge(site, { queue = site.name, state = 'ready', before = () => undefined } = {}) {
  const jobs = Object.assign(site.servers.jobs, PLAIN);
  const reserve = vi.spyOn(jobs, 'reserve');
  await site.dieAfter(/claimMs/, (process) => process.worker({ queues: [queue] }).processNext(0.001));
  const [{ receipt }] = await reserve.mock.results[0].value;
  const delaySeconds = state === 'delayed' ? 20 : 0;
  await jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds }]);
  await before();
  expect(await clear(site, queue, { state })).toBe(1);
  await site.passEach(30, 5);
}

describe('a purge right after a crash', () => {
  const order = (site) => (steps) =>
    site
      .charge(steps)
      .then(() => steps.waitFor('go'))
      .then(() => site.step(steps, 'ship'));

  it.each(['ready', 'delayed'])('lets a job go on whose message was %s', async (state) => {
    const site = await shop(undefined, BROKER);
    const job = await site.begin(order(site));
    await job.signal('go');
    await crashAndPurge(site, { state });
    expect(site.ran).toEqual(['charge', 'ship']);
  });

  it('undoes a cancelled job', async () => {
    const site = await shop(undefined, BROKER);
    const job = await site.begin(order(site));
    await job.cancel();
    site.clock.ms += 10_000;
    await firedBy(site.main.connection);
    await crashAndPurge(site);
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('tells a parent that its child was cancelled', async () => {
    const site = await shop(undefined, BROKER);
    const job = await site.begin((steps) =>
      site.charge(steps).then(() => steps.job('child', new LabelledJob('child'), { queue: 'other' })),
    );
    await site.pass(DAY);
    await crashAndPurge(site, {
      queue: 'other',
      before: async () => site.admin.cancel((await childOf(job)).id),
    });
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('fails the step of a child without steps, whatever the lease of another job', async () => {
    const site = await shop(undefined, BROKER);
    const busy = site.process({ jobs: [Export] });
    await busy.queue.push(new Export('export'), { queue: 'other' });
    await new Promise((started) => {
      busy.handler = () => new Promise(started);
      void busy.worker({ queues: ['other'] }).processNext(0.001);
    });
    await site.begin((steps) =>
      site.charge(steps).then(() => steps.job('child', new LabelledJob('child'), { queue: 'other' })),
    );
    await crashAndPurge(site, { queue: 'other' });
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });
});

it('leaves a sleeping scheduled job alone when the ready jobs are cleared', async () => {
  const site = await shop(undefined, BROKER);
  site.code = (steps) =>
    site
      .charge(steps)
      .then(() => steps.sleep('nap', { seconds: 60 }))
      .then(() => site.step(steps, 'ship'));
  const schedules = new QueueSchedules(site.main.queue);
  await schedules.upsert('s', {
    job: new Order('order'),
    everySeconds: 300 * DAY,
    overlap: 'skip',
    ...site.here,
  });
  await schedules.runNow('s').then(() => site.drain());
  await clear(site, site.name, { state: 'ready' });
  await site.passEach(40, 2);
  expect(site.ran).toEqual(['charge', 'ship']);
});

it('goes on with a parent whose child is purged after it has handed on its retry', async () => {
  const site = await shop(undefined, BROKER);
  const other = () => site.main.worker({ queues: ['other'] }).processNext(0.001);
  const runAll = async () => {
    for (let time = 0; time < 20; time += 1) await site.pass(10).then(() => site.work('other'));
  };
  site.down.add('ship');
  const job = await site.begin((steps, label) =>
    label === 'order'
      ? site.charge(steps).then(() => steps.job('middle', new Order('middle'), { queue: 'other' }))
      : steps.job('ship', new LabelledJob('ship'), site.here),
  );
  await runAll();
  site.down.clear();
  await site.admin.failed.retry((await childOf(job)).id, { queue: 'other' }).then(other);
  expect(await clear(site, 'other')).toBe(1);
  await runAll();
  expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'ship']);
});

it('runs a retried undo although the timer of the cancellation fires meanwhile', async () => {
  const site = await shop(undefined, BROKER);
  site.down.add('undo charge');
  const job = await site.begin((steps) => site.charge(steps).then(() => steps.waitFor('go')));
  await job.cancel().then(() => site.pass(4));
  site.down.clear();
  let firing;
  const { admin } = site.process({
    async intercept(name, send, args) {
      const reply = await send();
      if (name === 'state.write' && /isQueued/.test(JSON.stringify(args)))
        await (firing ??= ((site.clock.ms += 1_500), firedBy(site.main.connection)));
      return reply;
    },
  });
  expect(await admin.steps.retryUndos(job.id)).toBe('retried');
  await site.passEach(30, 3);
  expect(site.ran).toEqual(['charge', 'undo charge']);
});

it('cancels a job whose retry is purged before its status is written', async () => {
  const site = await shop(undefined, BROKER);
  site.down.add('ship').add('undo charge');
  const job = await site.begin((steps) => site.charge(steps).then(() => site.step(steps, 'ship')));
  await interrupted(
    site,
    /state\\":\\"waiting/,
    () => ((site.clock.ms += 5), clear(site)),
  ).admin.failed.retry(job.id, site.here);
  expect(await site.stateOf(job)).toBe('cancelled');
  await site.repair(job);
  expect(site.ran).toEqual(['charge', 'undo charge']);
});
