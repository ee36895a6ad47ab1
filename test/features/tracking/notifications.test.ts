import { expect, it, onTestFinished } from 'vitest';
import { deferred } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

describeOnEachSite(
  'a waiter whose poll hangs',
  (servers) => {
    it.for(['job', 'batch'])('is notified when its %s ends in another process', async (queue) => {
      const [listening, hanging] = [deferred(), deferred()];
      let [isWaiting, isNotified] = [false, false];
      let hung = 0;
      const waiter = new FeatureFixture(servers, {
        track: true,
        intercept: (name, call, args) => {
          const [onWritten] = args;
          if (name === 'state.listen')
            args[0] = (names) => {
              isNotified ||= names !== null;
              return names === null ? listening.resolve() : onWritten(names);
            };
          if (name !== 'state.read' || !isWaiting || isNotified) return call();
          // The first read is that of the call itself. No poll follows one that has not ended.
          if (++hung === 2) hanging.resolve();
          return new Promise(() => undefined);
        },
      });
      const worker = Object.assign(new FeatureFixture(servers), { handler: () => ({ state: 'succeeded' }) });
      onTestFinished(() => Promise.all([waiter.stop(), worker.stop()]));
      const ending =
        queue === 'job'
          ? waiter.queue.job(await waiter.push('a', { queue })).result()
          : (await waiter.queue.batch([{ job: new LabelledJob('a'), queue }])).wait();
      isWaiting = true;
      await Promise.all([listening.promise, hanging.promise]);
      worker.start({ queues: [queue] });
      expect(await ending).toMatchObject({ state: 'succeeded' });
    });
  },
  (backend) => ['postgres', 'redis', 'redis-cluster'].includes(backend),
);
