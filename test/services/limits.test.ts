import { expect, it } from 'vitest';
import { defineJob } from '../../lib/index.js';
import { deferred, waitFor } from '../support/eventually.js';
import { describeOnSharedStores } from './shared-server.js';

const Charge = defineJob<object>('charge', { queue: 'payments' });
const Resize = defineJob<object>('resize', { queue: 'media' });

describeOnSharedStores('the limits of a queue', (open) => {
  it.for([
    ['other limits', { payments: { concurrency: 50 } }],
    ['no limits', {}],
  ] as const)('stay when an application with %s for it only pushes to it', async ([, limits], context) => {
    const start = await open();
    const billing = await start({ limits: { payments: { concurrency: 2 } } });
    const media = await start({ limits: { ...limits, media: { concurrency: 1 } } });
    const gate = deferred();
    context.onTestFinished(() => gate.resolve());
    const charges = { running: 0, most: 0, ended: 0 };
    billing.handle(Charge, async () => {
      charges.most = Math.max(charges.most, (charges.running += 1));
      await gate.promise;
      charges.running -= 1;
      charges.ended += 1;
    });
    await billing.workers.start({ concurrency: 10 });
    await billing.queue.push(new Charge({}));
    await waitFor('the first charge', () => charges.running === 1);

    // Of two workers of a queue, the one that started last would decide.
    const resized = deferred();
    media.handle(Resize, () => resized.resolve());
    await media.workers.start();
    await media.queue.pushMany(Array.from({ length: 5 }, () => new Charge({})));
    await media.queue.push(new Resize({}));
    await resized.promise;
    await waitFor('the second charge', () => charges.running >= 2);
    expect((await billing.admin.limits('payments')).limits).toMatchObject({ concurrency: 2 });
    gate.resolve();
    await waitFor('all charges', () => charges.ended === 6);
    expect(charges.most).toBe(2);
  });

  it("keep an operator's override while another application starts and stops", async () => {
    const start = await open();
    const billing = await start({ limits: { payments: { concurrency: 2 } } });
    await billing.admin.setLimits('payments', { concurrency: 1 });
    const media = await start({ limits: { payments: { concurrency: 50 } } });
    const resized = deferred();
    media.handle(Resize, () => resized.resolve());
    await media.workers.start();
    await media.queue.pushMany([new Charge({}), new Resize({})]);
    await resized.promise;
    await media.close();
    expect((await billing.admin.limits('payments')).limits).toMatchObject({ concurrency: 1 });
  });
});
