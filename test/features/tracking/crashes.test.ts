// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { FailJobException } from '../../../lib/contract/index.js';
import { forEachCrashPoint, freezingAt } from '../../support/crash-points.js';
import { waitFor } from '../../support/eventually.js';
import {
  FeatureFixture,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

useVirtualTime();

const CHAIN = [new LabelledJob('first'), new LabelledJob('second')];

/** A broker stores the next job of a chain before the ack, with a separate call. */
async function open(atomicFollowUps: boolean) {
  const servers = await memoryServers({ leaseSeconds: 1 });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, atomicFollowUps } });
  const fixture = new FeatureFixture(servers, { track: true });
  const states = (ids: readonly string[]) => Promise.all(ids.map((id) => fixture.queue.job(id).status()));
  return { servers, fixture, states };
}

async function isEmpty({ jobs }: Servers): Promise<boolean> {
  const { ready, delayed, reserved } = await jobs.count('default');
  return ready === 0 && delayed === 0 && reserved === 0;
}

/** Runs a worker until the queue has no job left. */
async function drain(servers: Servers, fixture: FeatureFixture): Promise<void> {
  fixture.start();
  await waitFor('an empty queue', () => isEmpty(servers));
}

describe.for([true, false])('a crash between any two calls (atomic follow-ups: %s)', (isAtomic) => {
  // Separate follow-ups have more points at which to crash, so they stay in the fast tier.
  const tier = { tags: isAtomic ? ['release'] : [] };

  /** Returns the statuses of a chain after its worker crashed and another one finished it. */
  const survive = (handler: (fixture: FeatureFixture) => Handler, check: (statuses: unknown) => void) =>
    forEachCrashPoint(async ({ intercept, run }) => {
      const { servers, fixture, states } = await open(isAtomic);
      const ids = await fixture.queue.chain(CHAIN, { maxAttempts: 2 });
      const doomed = Object.assign(new FeatureFixture(servers, { intercept }), { handler: handler(fixture) });
      await run(() => drain(servers, doomed));
      const before = await states(ids);
      fixture.handler = handler(fixture);
      await drain(servers, fixture);
      check(await states(ids));
      for (const [index, { label }] of CHAIN.entries()) {
        const isPermanent = before[index]?.state === 'succeeded' || before[index]?.state === 'cancelled';
        if (isPermanent) expect(fixture.begun).not.toContain(label);
      }
      await Promise.all([fixture.stop(), doomed.stop()]);
    });

  it('of a worker leaves a chain that succeeds, with its results and progress', tier, async () => {
    const handler: Handler = async (delivery, { label }) => {
      await delivery.progress(1);
      await delivery.progress(2);
      if (delivery.attempts === 1 && label === 'first') throw new Error('Not yet.');
      return label;
    };
    const expected = CHAIN.map(({ label }) => ({ state: 'succeeded', result: label, progress: 2 }));
    const crashes = await survive(
      () => handler,
      (statuses) => expect(statuses).toMatchObject(expected),
    );
    expect(crashes).toBeGreaterThan(20);
  });

  it('of a worker leaves a failure recorded', tier, async () => {
    await survive(
      () => () => Promise.reject(new FailJobException('No.')),
      (statuses) => expect(statuses).toMatchObject([{ state: 'failed' }, { state: 'waiting' }]),
    );
  });

  it('of a worker ends the chain of a job that is cancelled while it runs', tier, async () => {
    await survive(
      (fixture) => (delivery) => fixture.queue.job(delivery.id).cancel(),
      (statuses) => expect(statuses).toMatchObject([{ state: 'cancelled' }, { state: 'cancelled' }]),
    );
  });
});

describe('a crash between any two calls', () => {
  it('of a push leaves no job without a status', async () => {
    await forEachCrashPoint(async ({ intercept, run }) => {
      const { servers, fixture, states } = await open(true);
      await run(() => new FeatureFixture(servers, { intercept, track: true }).queue.chain(CHAIN));
      const { jobs } = await fixture.admin.browse.list({ queue: 'default' });
      expect(await states(jobs.map(({ id }) => id))).not.toContain(null);
      await drain(servers, fixture);
      expect((await fixture.admin.history.counts('default')).succeeded).toBe(jobs.length * CHAIN.length);
      await fixture.stop();
    });
  });

  it.for<[string, (fixture: FeatureFixture, id: string) => Promise<unknown>]>([
    ['cancel()', ({ queue }, id) => queue.job(id).cancel()],
    ['remove()', ({ admin }, id) => admin.browse.remove('default', id)],
  ])('of %s leaves a chain that either runs or is cancelled', async ([, end]) => {
    await forEachCrashPoint(async ({ intercept, run }) => {
      const { servers, fixture, states } = await open(true);
      const ids = await fixture.queue.chain(CHAIN);
      await run(() => end(new FeatureFixture(servers, { intercept }), ids[0] as string));
      await drain(servers, fixture);
      const state = fixture.begun.length === 0 ? 'cancelled' : 'succeeded';
      expect(await states(ids)).toMatchObject([{ state }, { state }]);
      await fixture.stop();
    });
  });

  it.for(['retry', 'forget'] as const)('of %s() leaves no job waiting for nothing', async (operation) => {
    await forEachCrashPoint(async ({ intercept, run }) => {
      const { servers, fixture, states } = await open(true);
      const ids = await fixture.queue.chain(CHAIN);
      fixture.handler = () => Promise.reject(new Error('No.'));
      await fixture.worker().processNext(1);
      await run<unknown>(() =>
        new FeatureFixture(servers, { intercept }).admin.failed[operation](ids[0] as string),
      );
      const isStillFailed = (await fixture.queue.counts()).failed === 1;
      fixture.handler = () => undefined;
      await drain(servers, fixture);
      vi.setSystemTime(Date.now() + 61_000);
      const found = (await states(ids)).map((status) => status?.state);
      if (isStillFailed) expect(found[0]).toBe('failed');
      else
        expect(found).toEqual(operation === 'retry' ? ['succeeded', 'succeeded'] : ['failed', 'cancelled']);
      await fixture.stop();
    });
  });
});

// On SQS, a delivery has both a lease and a signal, which the end of the lease does not abort.
it.for([undefined, new AbortController().signal])(
  'leaves a job failed if a worker freezes while it claims its second message (%s)',
  async (lost) => {
    const { servers, fixture, states } = await open(false);
    Object.assign(servers.jobs.capabilities, { failedJobs: 'scan' });
    const ids = await fixture.queue.chain([new LabelledJob('only')]);
    const [{ id, queue, header, body }] = (
      await servers.jobs.listJobs({ queue: 'default', state: 'ready', limit: 1 })
    ).jobs;
    await servers.jobs.store([{ id, queue, header, body, delaySeconds: 0 }]);
    fixture.handler = async () => {
      // Another worker gives the second message back, which makes it look like a retry.
      await new FeatureFixture(servers).worker().processNext(0.001);
      throw new FailJobException('No.');
    };
    await fixture.worker().processNext(0.001);
    const writer = freezingAt((name) => name === 'state.write');
    const intercept: Interceptor = async (name, call, args) => {
      const result = await writer.intercept(name, call, args);
      return name === 'reserve' ? result.map((item) => ({ ...item, lost })) : result;
    };
    const slow = new FeatureFixture(servers, { intercept }).worker().processNext(10);
    await writer.frozen;
    await drain(servers, fixture).then(() => fixture.stop());
    writer.thaw();
    await slow;
    expect(await states(ids)).toMatchObject([{ state: 'failed' }]);
  },
);
