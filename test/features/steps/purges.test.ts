// A broker does not say which messages it has deleted.
import { describe, expect, it, vi } from 'vitest';
import { ClearableQueue, DeferJobException } from '../../../lib/index.js';
import { firedBy } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, Order, shop } from './support.js';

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

const clear = (site, queue = site.name) => new ClearableQueue(site.main.queue).clear(queue);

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
  const worker = interrupted(site, /steps-child/, () => job.cancel()).worker({ queues: ['other'] });
  await worker.processNext(0.001);
  await clear(site, 'other');
  await site.pass(10).then(() => site.pass(10));
  expect(site.ran).toEqual(['charge', 'undo charge']);
});

/** The worker of the next job crashes. A broker requeues the message at once, so it is purged while the claim lasts. */
async function crashAndPurge(site, { queue = site.name, state = 'ready' } = {}) {
  const { jobs } = site.servers;
  const reserve = vi.spyOn(jobs, 'reserve');
  await site.dieAfter(/claimMs/, (process) => process.worker({ queues: [queue] }).processNext(0.001));
  const [{ receipt }] = await reserve.mock.results[0].value;
  const delaySeconds = state === 'delayed' ? 20 : 0;
  await jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds }]);
  expect(await new ClearableQueue(site.main.queue).clear(queue, { state })).toBe(1);
  for (let seconds = 0; seconds < 90; seconds += 10) await site.pass(10);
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

  it('fails the step of a child without steps', async () => {
    const site = await shop(undefined, BROKER);
    await site.begin((steps) =>
      site.charge(steps).then(() => steps.job('child', new LabelledJob('child'), { queue: 'other' })),
    );
    await crashAndPurge(site, { queue: 'other' });
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });
});
