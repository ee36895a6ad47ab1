// @module-tag no-server
// reschedule() of a job that a broker already has.
import { expect, it } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { job, openSite, slow } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';

useVirtualTime();

const BROKER = { unique: false, browse: false };

const push = ({ queue }, label: string, options = {}) =>
  queue.push(job(label), { uniqueKey: 'k', ...options });

it('says whether reschedule() has moved a job that a worker receives at any moment of the call', async () => {
  for (let afterMs = 40; afterMs < 120; afterMs += 4) {
    const site = await openSite(BROKER);
    const id = await push(site, 'a', { track: true });
    const distant = () => site.process(slow(10, () => true));
    const [isMoved] = await Promise.all([
      sleep(50).then(() => distant().queue.job(id).reschedule({ delaySeconds: 600 })),
      sleep(afterMs).then(() => distant().worker().processNext(1)),
    ]);
    expect(site.runs).toEqual(isMoved ? [] : ['a']);
  }
});

it('keeps a postponed job or frees its key when the ready jobs are cleared', async () => {
  const site = await openSite(BROKER);
  await site.queue.job(await push(site, 'old', { track: true })).reschedule({ delaySeconds: 60 });
  await new ClearableQueue(site.queue).clear('default', { state: 'ready' });
  await push(site, 'new');
  await site.skip(61);
  expect(await site.runAll()).toHaveLength(1);
});
