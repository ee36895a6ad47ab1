// A broker does not say which messages it has deleted.
import { expect, it } from 'vitest';
import { ClearableQueue, DeferJobException } from '../../../lib/index.js';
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
