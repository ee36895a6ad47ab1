// @module-tag no-server
import { describe, expect, it } from 'vitest';
import type { Queue } from '../../../lib/api/index.js';
import { FailJobException } from '../../../lib/contract/index.js';
import type { Batch } from '../../../lib/features/batches/index.js';
import { type CrashPoint, forEachCrashPoint } from '../../support/crash-points.js';
import { FeatureFixture, firedBy, type Interceptor, memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

useVirtualTime();

const job = (label: string) => new LabelledJob(label);
const CALLBACKS = { onSuccess: job('onSuccess'), onFailure: job('onFailure'), onFinish: job('onFinish') };
const DIAMOND = {
  a: job('a'),
  b: { job: job('b'), after: ['a'] },
  c: { job: job('c'), after: ['a'] },
  d: { job: job('d'), after: ['b', 'c'] },
} as const;
/** Longer than the lease of a job, of a claim and of a due record. */
const REPAIR_MS = 6_000;

const withResults: Handler = async (delivery, { label }) =>
  [label, ...Object.values(await delivery.results())].join('');

/** A process that survives, and one that is killed at the crash point. */
async function open({ intercept }: CrashPoint) {
  let skippedMs = 0;
  const servers = await memoryServers({ leaseSeconds: 1, clock: { now: () => Date.now() + skippedMs } });
  const survivor = new FeatureFixture(servers);
  // The idle polls of a worker would only add crash points at which nothing happens.
  const skipsPolls: Interceptor = (name, call, args) =>
    /claimDue|trim|removeExpired/.test(name) ? call() : intercept(name, call, args);
  const doomed = new FeatureFixture(servers, { intercept: skipsPolls });
  const runAll = async (fixture: FeatureFixture): Promise<void> => {
    const worker = fixture.worker();
    while ((await servers.jobs.count('default')).ready > 0) await worker.processNext(1);
  };
  return {
    survivor,
    doomed,
    runAll,
    skip: (ms: number) => void (skippedMs += ms),
    /** Lets the leases expire, and does the work that is left, as a worker would. */
    async recover(): Promise<void> {
      for (let round = 0; round < 3; round += 1) {
        skippedMs += REPAIR_MS;
        await firedBy(survivor.connection);
        await runAll(survivor);
      }
      expect(await servers.jobs.count('default')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
      await Promise.all([survivor.stop(), doomed.stop()]);
    },
    /** The callbacks that succeeded, or were running when their process was killed. */
    callbacks: () =>
      [...new Set([...doomed.begun, ...survivor.begun])].filter((each) => each.startsWith('on')).sort(),
  };
}

function expectNoRepeats({ begun }: FeatureFixture): void {
  expect(begun).toEqual([...new Set(begun)]);
}

describe('a crash between any two calls', () => {
  it('of a worker leaves a batch that finishes, with each callback once', async () => {
    const crashes = await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, runAll, recover, callbacks } = await open(crash);
      const members = [job('a'), { chain: [job('b1'), job('b2')] }, { job: job('c'), track: true }];
      const batch = await survivor.queue.batch(members, CALLBACKS);
      await crash.run(() => runAll(doomed));
      await recover();
      expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 3, succeeded: 3 });
      expect(callbacks()).toEqual(['onFinish', 'onSuccess']);
      expectNoRepeats(survivor);
      // The tracked member and the two callbacks.
      expect((await survivor.admin.history.counts('default')).succeeded).toBe(3);
    });
    expect(crashes).toBeGreaterThan(40);
  });

  it('of a worker leaves a flow that finishes, with every result', { tags: ['release'] }, async () => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, runAll, recover, callbacks } = await open(crash);
      survivor.handler = doomed.handler = withResults;
      const flow = await survivor.queue.flow(DIAMOND, CALLBACKS);
      await crash.run(() => runAll(doomed));
      await recover();
      expect(await flow.results()).toEqual({ a: 'a', b: 'ba', c: 'ca', d: 'dbaca' });
      expect(callbacks()).toEqual(['onFinish', 'onSuccess']);
      expectNoRepeats(survivor);
    });
  });

  it('of a worker leaves a failure that is listed and can be retried', { tags: ['release'] }, async () => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, runAll, recover, callbacks } = await open(crash);
      survivor.handler = doomed.handler = (_, { label }) =>
        label === 'b' && Promise.reject(new FailJobException('No.'));
      const flow = await survivor.queue.flow(DIAMOND, CALLBACKS);
      await crash.run(() => runAll(doomed));
      await recover();
      expect(await flow.status()).toMatchObject({ state: 'failed', succeeded: 2, failed: 1, skipped: 1 });
      expect((await flow.failed()).members).toMatchObject([{ node: 'b' }]);
      expect(callbacks()).toEqual(['onFailure', 'onFinish']);
    });
  });

  it('of a member that adds members leaves none that the batch waits for in vain', async () => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, runAll, recover } = await open(crash);
      for (const fixture of [survivor, doomed])
        fixture.handler = (delivery, { label }) =>
          label === 'a' && fixture.queue.batch(delivery).add([job('b')]);
      const batch = await survivor.queue.batch([job('a')]);
      await crash.run(() => runAll(doomed));
      await recover();
      expect(await batch.status()).toMatchObject({ state: 'succeeded' });
      expect([...doomed.begun, ...survivor.begun]).toContain('b');
    });
  });

  it.for<[string, (queue: Queue) => Promise<unknown>]>([
    ['batch()', (queue) => queue.batch([job('a'), job('b')], CALLBACKS)],
    ['flow()', (queue) => queue.flow(DIAMOND, CALLBACKS)],
  ])('of %s leaves nothing, or something that ends and says why', async ([, create]) => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, recover, skip, callbacks } = await open(crash);
      await crash.run(() => create(doomed.queue));
      await recover();
      const hasRun = survivor.begun.length > 0;
      const { batches } = await survivor.admin.batches.list({ state: hasRun ? 'succeeded' : 'running' });
      if (hasRun) expect(batches).toHaveLength(1);
      if (hasRun || batches[0] === undefined) return;
      skip(24 * 3_600_000);
      await recover();
      expect(await survivor.queue.batch(batches[0].id).status()).toMatchObject({ reason: 'never-sealed' });
      expect(callbacks()).toEqual(['onFailure', 'onFinish']);
    });
  });

  it.for<[string, (batch: Batch) => Promise<unknown>, string, string[]]>([
    ['seal()', (batch) => batch.seal(), 'succeeded', ['onFinish', 'onSuccess']],
    ['cancel()', (batch) => batch.cancel(), 'cancelled', ['onFinish']],
  ])('of %s pushes the callbacks if it changed the batch', async ([, end, state, expected]) => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, recover, callbacks } = await open(crash);
      const batch = await survivor.queue.batch([], { ...CALLBACKS, open: true });
      await crash.run(() => end(doomed.queue.batch(batch.id)));
      await recover();
      const found = [(await batch.status())?.state, callbacks()];
      expect([
        ['running', []],
        [state, expected],
      ]).toContainEqual(found);
      expectNoRepeats(survivor);
    });
  });

  it('of retry() leaves a member that is still failed, or that runs', async () => {
    await forEachCrashPoint(async (crash) => {
      const { survivor, doomed, runAll, recover } = await open(crash);
      survivor.handler = () => Promise.reject(new Error('No.'));
      const batch = await survivor.queue.batch([job('a')]);
      await runAll(survivor);
      survivor.handler = () => undefined;
      await crash.run(() => doomed.queue.batch(batch.id).retry());
      await recover();
      const state = (await survivor.queue.counts()).failed === 1 ? 'failed' : 'succeeded';
      expect(await batch.status()).toMatchObject({ state });
    });
  });
});
