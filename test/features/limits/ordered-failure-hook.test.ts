import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { ConnectionFailed, type QueueLimits } from '../../../lib/contract/index.js';
import { JobFailedPermanently } from '../../../lib/events/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { Job } from '../../../lib/jobs/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import { deferred, eventually } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { ORDERED, orderedPlace, WITH_GROUPS } from '../../support/ordered-groups.js';
import { never } from '../../support/site.js';
import { passInSteps, useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const BOUND_MS = 30_000;
const IN_A = { group: 'a', maxAttempts: 1 };
const down = () => Promise.reject(new Error('down'));

class Timed extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 1 })(Timed);

describe.each(WITH_GROUPS)('@OnJobFailed() on %s', (name) => {
  it('can pause its ordered group before any worker starts the next job, while other groups go on', async () => {
    const connect = await orderedPlace(name);
    const begun: string[] = [];
    const paused = deferred();
    const fixtures = await Promise.all(
      [1, 2, 3].map(async () => {
        const backend = await connect();
        return new FeatureFixture({ jobs: backend, state: backend }, { limits: { default: ORDERED } });
      }),
    );
    const [first] = fixtures;
    const runOther = async (label: string) => {
      await first.push(label, { group: 'b' });
      await eventually(label, () => begun.includes(label));
    };
    let failedInHook: unknown;
    for (const fixture of fixtures) {
      fixture.handler = (_, { label }) => (begun.push(label) === 1 ? down() : undefined);
      fixture.hooks.failed = async () => {
        failedInHook = (await first.queue.counts('default')).failed;
        await runOther('b1');
        await first.admin.pauseGroup('default', 'a');
        paused.resolve();
      };
      fixture.start({ concurrency: 2 });
      onTestFinished(() => fixture.stop());
    }
    await first.queue.pushMany([new LabelledJob('a1'), new LabelledJob('a2')], IN_A);
    await paused.promise;
    await runOther('b2');
    await first.admin.resumeGroup('default', 'a');
    await eventually('a2', () => begun.includes('a2'), 20_000);
    expect({ begun, failedInHook }).toEqual({ begun: ['a1', 'b1', 'b2', 'a2'], failedInHook: 1 });
  });
});

describe('an ordered group', { tags: ['no-server'] }, () => {
  useVirtualTime();

  async function open(limits: QueueLimits = ORDERED, intercept?: Interceptor) {
    const options = { limits: { default: limits } };
    const backend = await memory({ ...options, clock: { now: () => Date.now() } })(testBackendContext());
    const jobs = [LabelledJob, Timed];
    const fixture = new FeatureFixture({ jobs: backend, state: backend }, { ...options, jobs, intercept });
    onTestFinished(() => fixture.stop());
    fixture.handler = (_, { label }) => (label === 'next' ? undefined : label === 'hangs' ? never : down());
    return { fixture, backend };
  }

  /** Runs the jobs, and returns how long after the start of the hook the next job of the group starts. */
  async function msUntilNext(fixture: FeatureFixture, hook: () => Promise<unknown>): Promise<number> {
    let calledAt = NaN;
    fixture.hooks.failed = async () => void ((calledAt = performance.now()), await hook());
    await fixture.push('next', IN_A);
    fixture.start({ concurrency: 3 });
    while (!fixture.begun.includes('next')) await passInSteps(0.1);
    return Math.round((performance.now() - calledAt) / 1_000) * 1_000;
  }

  type Site = Awaited<ReturnType<typeof open>>;
  const FAILURES: Record<string, (site: Site) => Promise<unknown>> = {
    throws: ({ fixture }) => fixture.push('fails', IN_A),
    'is tracked': ({ fixture }) => fixture.push('fails', { ...IN_A, track: true }),
    'has a key': ({ fixture }) => fixture.push('fails', { ...IN_A, uniqueKey: 'key' }),
    'ignores its timeout': ({ fixture }) => fixture.queue.push(new Timed('hangs'), IN_A),
    async expires({ fixture }) {
      await fixture.push('fails', { ...IN_A, expiresInSeconds: 1 });
      await vi.advanceTimersByTimeAsync(2_000);
    },
    async 'reaches the crash limit'({ fixture, backend }) {
      await fixture.push('fails', IN_A);
      for (let crashes = 0; crashes < 5; crashes += 1) {
        await backend.reserve(['default'], 1);
        await vi.advanceTimersByTimeAsync(100_000);
      }
    },
  };

  it.each(Object.keys(FAILURES))('waits for the hook of a job that %s', async (way) => {
    const site = await open();
    await FAILURES[way](site);
    expect(await msUntilNext(site.fixture, () => sleep(5_000))).toBe(5_000);
  });

  it.each([
    ['throws', () => sleep(2_000).then(down), 2_000],
    ['hangs', () => never, BOUND_MS],
  ])('goes on after a hook that %s', async (_, hook, ms) => {
    const { fixture } = await open();
    await fixture.push('fails', IN_A);
    expect(await msUntilNext(fixture, hook)).toBe(ms);
  });

  it('waits for a listener of the failure too', async () => {
    const { fixture } = await open();
    await fixture.queue.pushMany([new LabelledJob('fails'), new LabelledJob('next')], IN_A);
    fixture.listener = () => sleep(5_000);
    const running = fixture.worker({ concurrency: 3, maxJobs: 2 }, [JobFailedPermanently]).run();
    await passInSteps(4);
    expect(fixture.begun).toEqual(['fails']);
    await passInSteps(3);
    expect(fixture.begun).toEqual(['fails', 'next']);
    await running;
  });

  it('goes on after the bound if the release is lost', async () => {
    const { fixture } = await open(ORDERED, (name, call) =>
      name === 'releaseGroup' ? Promise.reject(new ConnectionFailed('down')) : call(),
    );
    await fixture.push('fails', IN_A);
    expect(await msUntilNext(fixture, async () => undefined)).toBe(BOUND_MS);
  });

  it('is released by a worker that stops during the hook', async () => {
    const { fixture, backend } = await open();
    await fixture.queue.pushMany([new LabelledJob('fails'), new LabelledJob('next')], IN_A);
    const worker = fixture.worker();
    fixture.hooks.failed = () => (void worker.stop(), sleep(5_000));
    await worker.run();
    expect(await backend.reserve(['default'], 1)).toHaveLength(1);
  });

  it.each([
    ['a job without the hook', ORDERED, IN_A, false],
    ['a job without a group', ORDERED, { maxAttempts: 1 }, true],
    ['a group without an order', { perGroup: { concurrency: 1 } }, IN_A, true],
  ])('costs %s nothing', async (_, limits, options, hasHook) => {
    const requests: unknown[] = [];
    const { fixture } = await open(limits, (name, call, args) => {
      if (name === 'releaseGroup' || (name === 'settle' && 'holdGroupSeconds' in (args[0] as object[])[0]))
        requests.push(name);
      return call();
    });
    if (hasHook) fixture.hooks.failed = async () => undefined;
    await fixture.push('fails', options);
    await fixture.worker({ maxJobs: 1 }).run();
    expect({ requests, failed: (await fixture.queue.counts('default')).failed }).toEqual({
      requests: [],
      failed: 1,
    });
  });
});
