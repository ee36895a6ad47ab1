// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { JobReleased } from '../../lib/events/index.js';
import { type Backoff, Job } from '../../lib/jobs/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { deferred, eventually } from '../support/eventually.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const upTo = (most: number) =>
  expect.toSatisfy((seconds: number) => seconds >= 0.8 * most && seconds <= most);

function failing(backoff: Backoff | undefined, options = {}) {
  class Flaky extends LabelledJob {}
  Job({ args: ['label', 'secret'], maxAttempts: 3, backoff, ...options })(Flaky);
  const fixture = new WorkerFixture(new ScriptedBackend(3), [Flaky]);
  fixture.handler = () => Promise.reject(new Error('no'));
  return { fixture, job: new Flaky('a'), worker: fixture.worker({}, [JobReleased]) };
}

describe('the default backoff', () => {
  it('grows fourfold from a second to an hour', async () => {
    const { fixture, job, worker } = failing(undefined, { maxAttempts: 9 });
    await fixture.queue.push(job);
    const delays = [1, 4, 16, 64, 256, 1_024, 3_600, 3_600];
    for (const seconds of delays) {
      await worker.processNext(1);
      await vi.advanceTimersByTimeAsync(seconds * 1_000);
    }
    expect(fixture.events).toMatchObject(delays.map((most) => ({ delaySeconds: upTo(most) })));
  });

  it('retries no job without maxAttempts', async () => {
    const { fixture, job, worker } = failing(undefined, { maxAttempts: undefined });
    await fixture.queue.push(job);
    await worker.processNext(1);
    expect([fixture.events, fixture.logged('job.failed').length]).toEqual([[], 1]);
  });
});

describe('the backoff of a push', () => {
  it.each([
    [0, 0],
    [7, 7],
    [[8, 9], 8],
    [{ base: 20, max: 9 }, 9],
    [undefined, 60],
  ])('%j delays the retry by %i s', async (backoff, delaySeconds) => {
    const { fixture, job, worker } = failing(60);
    await fixture.queue.push(job, { backoff });
    await worker.processNext(1);
    expect(fixture.events).toMatchObject([{ delaySeconds }]);
  });

  it.each([[() => 1], [-1], [[]], [{ base: 1, type: 'fixed' }], ['5'], [null]])(
    'rejects %o',
    async (backoff) => {
      const { fixture, job } = failing(60);
      await expect(fixture.queue.push(job, { backoff: backoff as number })).rejects.toMatchObject({
        code: 'INVALID_QUEUE_ARGUMENT',
        message: expect.stringContaining('backoff'),
      });
    },
  );
});

describe('an async backoff function', () => {
  it('is awaited under a lease that is renewed', async () => {
    const seconds = deferred<number>();
    const { fixture, job, worker } = failing(() => seconds.promise);
    await fixture.queue.push(job);
    const processed = worker.processNext(1);
    await eventually('two renewals', () => fixture.backend.settlements.length >= 2);
    seconds.resolve(42);
    await processed;
    expect(fixture.events).toMatchObject([{ delaySeconds: 42 }]);
    expect(fixture.backend.settlements.map(({ operation }) => operation)).toContain('extend');
    expect(fixture.lines.filter(({ level }) => level !== 'debug').map(({ event }) => event)).toEqual([
      'job.threw',
    ]);
  });

  it.each<[string, () => unknown]>([
    ['rejects', () => Promise.reject(new Error('down'))],
    ['gives no number', async () => 'soon'],
    ['never settles', () => new Promise(() => undefined)],
  ])('that %s means the default backoff, with a warning', async (_, backoff) => {
    const { fixture, job, worker } = failing(backoff as Backoff);
    await fixture.queue.push(job);
    await worker.processNext(1);
    expect(fixture.events).toMatchObject([{ delaySeconds: upTo(1), error: { message: 'no' } }]);
    expect(fixture.logged('job.backoff-refused')).toHaveLength(1);
  });

  it('does not hold up a forced stop, also after a timeout, and the attempt is spent', async () => {
    const called = deferred();
    const backoff = () => new Promise<number>(() => called.resolve());
    const { fixture, job, worker } = failing(backoff, { timeoutSeconds: 1 });
    fixture.handler = ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve));
    await fixture.queue.push(job);
    const result = worker.run();
    await called.promise;
    expect(await msUntil(Promise.all([worker.forceStop(), result]))).toBeLessThan(1_000);
    expect(fixture.events).toMatchObject([{ delaySeconds: upTo(1), error: { code: 'JOB_TIMEOUT' } }]);
  });
});
