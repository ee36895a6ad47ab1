import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { LeaseLostException } from '../../lib/contract/index.js';
import { Job, type JobDelivery } from '../../lib/jobs/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { deferred, eventually } from '../support/eventually.js';
import { FeatureFixture, type Interceptor } from '../support/feature-fixture.js';
import { BACKENDS, describeOnEachSite } from '../support/feature-sites.js';
import { openRabbitMq, useVhost } from '../support/rabbitmq/queue.js';
import { isTested } from '../support/servers.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

const NEIGHBOURS = {
  plain: {},
  tracked: { track: true },
  keyed: { uniqueKey: 'key' },
  throws: { maxAttempts: 2, backoff: 0 },
};
const ALL_RUNS = ['blocks 1', 'keyed 1', 'plain 1', 'throws 1', 'throws 2', 'tracked 1'];

class ShortLease extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, leaseSeconds: 1 })(ShortLease);

describeOnEachSite(
  'a job that blocks the event loop for longer than its lease',
  (servers, backend) => {
    test.each(['handler', 'fetch'])(
      'starts once, as do its neighbours (blocked in the %s)',
      async (place) => {
        let overtaking: Promise<unknown> | undefined;
        // The fetch leaves after the stall, and reaches the server before any renewal.
        const intercept: Interceptor = async (name, call) => {
          if (name === 'settle') await overtaking;
          if (name !== 'reserve' || place !== 'fetch' || overtaking || !runs.includes('blocks 1'))
            return call();
          unblocked.resolve(void block(1_500));
          return (overtaking = call());
        };
        const fixture = new FeatureFixture(servers, { jobs: [ShortLease], intercept, keepsStore: true });
        onTestFinished(() => fixture.stop());
        const queue = `blocked-${place}`;
        const unblocked = deferred();
        const runs: string[] = [];
        fixture.handler = async ({ attempts, signal }, { label }) => {
          runs.push(`${label} ${attempts}`);
          if (label === 'blocks' && place === 'handler') return unblocked.resolve(void block(1_500));
          await unblocked.promise;
          await sleep(200, undefined, { signal });
          if (label === 'throws' && attempts === 1) throw new Error('Planned.');
        };
        for (const [label, options] of Object.entries(NEIGHBOURS))
          await fixture.queue.push(new ShortLease(label), { queue, ...options });
        fixture.start({ queues: [queue], concurrency: 10, crashAllowance: 0, pollTimeoutSeconds: 0.1 });
        await eventually('the neighbours', () => runs.length === 4);
        await fixture.queue.push(new ShortLease('blocks'), { queue });
        const ended = () => fixture.logged('job.succeeded').length + fixture.logged('job.failed').length;
        await eventually('all jobs to end', () => ended() >= 5);
        // SQS counts every receive, and a worker cannot correct that.
        const retry = backend === 'sqs' && place === 'fetch' ? expect.stringMatching(/^throws/) : 'throws 2';
        expect(runs.toSorted()).toEqual(ALL_RUNS.map((run) => (run === 'throws 2' ? retry : run)));
        expect(fixture.logged('job.failed')).toEqual([]);
        expect(await servers.jobs.count(queue)).toMatchObject({ ready: 0, reserved: 0 });
      },
    );
  },
  // It has no leases. Its case follows.
  (backend) => backend !== 'rabbitmq',
);

describe.runIf(isTested('rabbitmq'))('a job that blocks until RabbitMQ closes its connection', () => {
  const vhost = useVhost();

  test.each([0, 1_000])('starts once, if it ends %i ms later', { tags: ['release'] }, async (laterMs) => {
    const queue = `blocked-${laterMs}`;
    const jobs = await openRabbitMq(vhost.url, { heartbeatSeconds: 1 });
    const state = await (
      await BACKENDS.sqlite((undo) => onTestFinished(() => void undo()))
    )(testBackendContext());
    onTestFinished(() => state.close());
    const fixture = new FeatureFixture({ jobs, state });
    onTestFinished(() => fixture.stop());
    const [confirmed, unblocked] = [deferred(), deferred()];
    const runs: string[] = [];
    fixture.handler = async ({ attempts }, { label }) => {
      runs.push(`${label} ${attempts}`);
      // The job may arrive before the confirmation of its push, which the closed connection would cut off.
      await confirmed.promise;
      if (label === 'blocks') unblocked.resolve(void block(5_000));
      await unblocked.promise;
      if (laterMs > 0) await sleep(laterMs);
      if (label === 'throws' && attempts === 1) throw new Error('Planned.');
    };
    for (const [label, options] of Object.entries(NEIGHBOURS))
      await fixture.push(label, { queue, ...options });
    fixture.start({ queues: [queue], concurrency: 10 });
    await eventually('the neighbours', () => runs.length === 4);
    await fixture.push('blocks', { queue });
    confirmed.resolve(undefined);
    await eventually('the reconnect', () => fixture.logged('worker.connection-restored').length > 0);
    await eventually('all jobs to end', () => fixture.logged('job.succeeded').length >= 5);
    await fixture.push('last', { queue });
    await eventually('the last job', () => runs.includes('last 1'));
    expect(runs.toSorted()).toEqual([...ALL_RUNS, 'last 1'].toSorted());
  });
});

describe('after a stall', { tags: ['no-server'] }, () => {
  const LEASE_MS = 90_000;
  const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => {
    vi.restoreAllMocks();
    vi.useRealTimers();
  });

  /** The clocks move on, and no timer fires. */
  function stall(): void {
    const now = performance.now.bind(performance);
    vi.spyOn(performance, 'now').mockImplementation(() => now() + 2 * LEASE_MS);
    vi.setSystemTime(Date.now() + 2 * LEASE_MS);
  }

  async function running(options = {}) {
    const fixture = new WorkerFixture(new ScriptedBackend(LEASE_MS / 1_000));
    const [begun, handler] = [deferred<JobDelivery>(), deferred()];
    fixture.handler = (delivery) => (begun.resolve(delivery), handler.promise);
    await fixture.push('slow', { maxAttempts: 2, backoff: 0 });
    const worker = fixture.worker({ crashAllowance: 0, ...options });
    const processed = worker.processNext(1);
    const { backend } = fixture;
    const end = (error?: Error) => {
      if (error) handler.reject(error);
      else handler.resolve(undefined);
      return Promise.all([processed, pass(1_000)]);
    };
    /** A reserve that was on its way takes the job, and the next fetch returns it. */
    const reclaim = async () => void backend.extraItems.push(...(await backend.reserve(['default'], 1)));
    const fetch = async () => (await Promise.all([worker.processNext(0.01), pass(20)]))[0];
    return { fixture, backend, delivery: await begun.promise, end, reclaim, fetch };
  }

  test('the lease is renewed before the next fetch, and the signal does not abort', async () => {
    const { fixture, backend, delivery, end, fetch } = await running();
    const { signal } = delivery;
    stall();
    backend.nextSettlements.push(new Promise((resolve) => setTimeout(resolve, 5)));
    expect(await fetch()).toBe(false);
    await end();
    expect(signal.aborted).toBe(false);
    expect(fixture.logged('job.succeeded')).toMatchObject([{ attempts: 1 }]);
  });

  test.each([true, false])(
    'a redelivery gives its receipt to the run (renewLeases: %s)',
    async (renewLeases) => {
      const { fixture, backend, end, reclaim, fetch } = await running({ renewLeases });
      fixture.handler = () => undefined;
      stall();
      await reclaim();
      await fetch();
      await end();
      expect(fixture.begun).toEqual(['slow']);
      expect(backend.settlements.at(-1)).toMatchObject({ operation: 'ack', answer: 'applied' });
    },
  );

  test('a redelivery costs no attempt', async () => {
    const { fixture, end, reclaim, fetch } = await running();
    stall();
    await reclaim();
    await fetch();
    await end(new Error('Planned.'));
    fixture.handler = () => undefined;
    await fetch();
    expect(fixture.logged('job.succeeded')).toMatchObject([{ attempts: 2 }]);
  });

  test('a redelivery that comes after the settlement gets its outcome', async () => {
    const { fixture, end, reclaim, fetch } = await running();
    stall();
    await reclaim();
    await end();
    await fetch();
    expect(fixture.begun).toEqual(['slow']);
    expect(fixture.logged('job.succeeded')).toMatchObject([{ attempts: 1 }]);
  });

  test('an extend() that a redelivery has overtaken uses the new receipt', async () => {
    const { backend, delivery, end, reclaim, fetch } = await running();
    const overtaken = deferred();
    backend.nextSettlements.push(overtaken.promise);
    const extending = delivery.extend({ seconds: 600 });
    await pass(1);
    stall();
    await reclaim();
    overtaken.resolve();
    await fetch();
    await extending;
    expect(backend.settlements.at(-1)).toMatchObject({ settlement: { seconds: 600 }, answer: 'applied' });
    await end();
  });

  test('the signal aborts if another worker has the job', async () => {
    const { backend, delivery, end, fetch } = await running();
    stall();
    await backend.reserve(['default'], 1);
    await fetch();
    await pass(1_000);
    expect(delivery.signal.reason).toBeInstanceOf(LeaseLostException);
    await end();
  });

  test('a job that another worker has retried meanwhile runs again only when the first run has ended', async () => {
    const { fixture, backend, end, fetch } = await running({ crashAllowance: 3 });
    stall();
    const [{ receipt }] = await backend.reserve(['default'], 1);
    await backend.settle([{ operation: 'release', receipt, changes: { attempts: 2 }, delaySeconds: 0 }]);
    const again = fetch();
    await pass(1_000);
    expect(fixture.begun).toEqual(['slow']);
    await end();
    await again;
    expect(fixture.logged('job.succeeded')).toMatchObject([{ attempts: 3 }]);
  });

  test('a job whose handler was told to stop runs again only when that has ended', async () => {
    const { fixture, delivery, end, reclaim, fetch } = await running();
    const { signal } = delivery;
    stall();
    await reclaim();
    await pass(LEASE_MS / 9);
    const again = fetch();
    await pass(1_000);
    expect(fixture.begun).toEqual(['slow']);
    fixture.handler = () => undefined;
    await end(signal.reason);
    await again;
    expect(fixture.begun).toEqual(['slow', 'slow']);
  });
});
