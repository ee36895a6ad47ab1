import { expect, it, onTestFinished } from 'vitest';
import { RESTING_PER_POLL } from '../../../lib/state/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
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

describeOnEachSite(
  'the state store',
  (servers, backend) => {
    /** Returns a store, and the reports that it gets once it listens. */
    async function listening() {
      const [store, stop, reports] = [servers.state.stateStore(), new AbortController(), []];
      onTestFinished(() => stop.abort());
      await store.listen((names) => reports.push(names), stop.signal);
      await waitFor('the listener', () => reports.splice(0).length > 0);
      return { store, reports };
    }

    it('reports the start of a job to a process with many callers of watch()', async () => {
      const [waiter, worker] = [new FeatureFixture(servers, { track: true }), new FeatureFixture(servers)];
      onTestFinished(() => Promise.all([waiter.stop(), worker.stop()]));
      const { store, reports } = await listening();
      const jobs = Array.from({ length: RESTING_PER_POLL + 1 }, () => new LabelledJob('a'));
      const ids = await waiter.queue.pushMany(jobs, { queue: 'watched' });
      for (const id of ids) Array.fromAsync(waiter.queue.job(id).watch()).catch(() => undefined);
      await eventually(
        'the request',
        async () => (await store.read('job-watchers', ['all'])).records[0] !== null,
      );
      const running = deferred();
      onTestFinished(() => running.resolve());
      const started = [];
      worker.handler = ({ id }) => (started.push(id), running.promise);
      worker.start({ queues: ['watched'], concurrency: 1, prefetch: 0 });
      await eventually('the report', () => reports.flat().includes(started[0]));
    });

    it.runIf(backend === 'postgres')(
      'reports a gap if the names do not fit into a notification',
      async () => {
        const { store, reports } = await listening();
        const put = { version: 'a', value: '', notifies: true };
        const names = Array.from({ length: 50 }, (_, index) => String(index).padEnd(200, '.'));
        await store.write(names.map((name) => ({ kind: 'many', name, ifVersion: null, put })));
        await eventually('the report', () => reports.includes(null));
      },
    );
  },
  (backend) => ['postgres', 'redis', 'redis-cluster', 'rabbitmq'].includes(backend),
);
