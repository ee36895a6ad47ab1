// @module-tag no-server
import { once } from 'node:events';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  type Capabilities,
  ConnectionFailed,
  DeferJobException,
  type NewJob,
  OutcomeUnknown,
  SchemaOutdatedException,
} from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { QueueConsumer } from '../../../lib/api/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import {
  FeatureFixture,
  type FeatureFixtureOptions,
  type Interceptor,
  memoryServers,
} from '../../support/feature-fixture.js';
import { msUntil, useVirtualTime } from '../../support/time.js';
import { LabelledJob, WorkerFixture, EVERY_EVENT } from '../../support/worker/worker-fixture.js';

useVirtualTime();

/** A process whose calls to the state store are counted and can be made to fail, and an observer in another process. */
async function open(options: FeatureFixtureOptions = {}, capabilities: Partial<Capabilities> = {}) {
  const servers = await memoryServers({ leaseSeconds: 3 });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, ...capabilities } });
  const calls: string[] = [];
  const stored: NewJob[] = [];
  const store: { fault: Interceptor | null } = { fault: null };
  const intercept: Interceptor = (name, call, args) => {
    if (name === 'store') stored.push(...(args[0] as NewJob[]));
    if (!name.startsWith('state.')) return call();
    calls.push(name);
    return store.fault?.(name, call, args) ?? call();
  };
  const fixture = new FeatureFixture(servers, { track: true, intercept, ...options });
  const { queue } = new FeatureFixture(servers);
  onTestFinished(() => fixture.stop());
  const push = async (more = {}) => queue.job((await fixture.push('a', more)) as string);
  return {
    servers,
    fixture,
    calls,
    stored,
    store,
    push,
    next: (more = {}) => fixture.worker(more).processNext(40),
  };
}

const DOWN: Interceptor = () => Promise.reject(new ConnectionFailed('The store is down.'));

describe('the cost of tracking in separate requests', () => {
  it('is nothing for a plain job', async () => {
    const { fixture, calls, stored, next } = await open({ track: false });
    fixture.handler = (delivery) => delivery.progress(50);
    await fixture.push('plain');
    await next();
    expect(fixture.logged('job.succeeded')).toHaveLength(1);
    expect([calls, stored[0]?.header.v]).toEqual([[], 1]);
    expect(stored[0]?.body).not.toContain('track');
  });

  it('is one write for a push of 100 jobs, and three writes and no read for their deliveries', async () => {
    // The workers of a longer history also share a record for its trims.
    const { fixture, calls } = await open({ history: { maxCount: 100 } });
    await fixture.queue.pushMany(Array.from({ length: 100 }, () => new LabelledJob('a')));
    expect(calls.splice(0)).toEqual(['state.write']);
    await fixture.worker({ concurrency: 100, maxJobs: 100 }).run();
    expect(calls.filter((name) => /read|write/.test(name))).toEqual([
      'state.write',
      'state.write',
      'state.write',
    ]);
    expect((await fixture.admin.history.counts('default')).succeeded).toBe(100);
  });

  it('is one read per poll for 1,000 waiters, and nothing once they have left', async () => {
    const { fixture, calls } = await open();
    const ids = await fixture.queue.pushMany(Array.from({ length: 1_000 }, () => new LabelledJob('a')));
    calls.length = 0;
    const results = Promise.allSettled(
      ids.map((id) => fixture.queue.job(id as string).result({ timeoutSeconds: 0 })),
    );
    await expect(fixture.queue.job(ids[0] as string).result({ timeoutSeconds: 0.9 })).rejects.toMatchObject({
      code: 'RESULT_TIMEOUT',
    });
    // The first reads make two batches. Six early reads and three polls follow.
    expect(calls).toEqual(Array(11).fill('state.read'));
    await Promise.all(ids.map((id) => fixture.queue.job(id as string).cancel()));
    await results;
    expect(vi.getTimerCount()).toBe(0);
  });

  it('is a few writes for many progress values, and the last one is stored while the job still runs', async () => {
    const { fixture, calls, push, next } = await open();
    const job = await push();
    fixture.handler = async (delivery) => {
      for (let n = 1; n <= 1_000; n += 1) await delivery.progress(n);
      await waitFor('the last value', async () => (await job.status())?.progress === 1_000);
    };
    await next();
    expect(await job.status()).toMatchObject({ state: 'succeeded' });
    expect(calls.filter((name) => name === 'state.write').length).toBeLessThanOrEqual(6);
  });
});

describe('a tracked delivery', () => {
  it('is aborted within one poll of a cancellation, and emits no event after its start', async () => {
    const { fixture, push } = await open();
    const outcomes: unknown[] = [];
    fixture.telemetry = {
      startJob: () => ({ run: (work) => work(), end: (...args) => void outcomes.push(args) }),
    };
    const job = await push();
    let waitedMs = Infinity;
    fixture.handler = async ({ signal }) =>
      (waitedMs = await msUntil(Promise.all([once(signal, 'abort'), job.cancel()])));
    await fixture.worker({}, EVERY_EVENT).processNext(1);
    expect(waitedMs).toBeLessThanOrEqual(255);
    expect(fixture.eventNames).toEqual(['JobStarted']);
    expect(outcomes).toMatchObject([
      [undefined, { became: 'failed', cause: null, jobFailed: false, cancelled: true }],
    ]);
    expect(await job.status()).toMatchObject({ state: 'cancelled', result: undefined });
  });

  it.each(['before', 'after'])('keeps the progress that it reported just %s a cancellation', async (when) => {
    const { fixture, push, next } = await open();
    const job = await push();
    fixture.handler = async (delivery) => {
      await sleep(300);
      await delivery.progress(17);
      await delivery.progress(18);
      await Promise.all([once(delivery.signal, 'abort'), job.cancel()]);
      if (when === 'after') await delivery.progress(19);
    };
    await next();
    expect(await job.status()).toMatchObject({ state: 'cancelled', progress: when === 'after' ? 19 : 18 });
  });

  it('shows the error while it waits for a retry, and spends no attempt on a deferral', async () => {
    const { fixture, push, next } = await open();
    const job = await push({ maxAttempts: 2 });
    const seen = [];
    for (const error of [new Error('one'), new DeferJobException(0), new Error('two')]) {
      fixture.handler = () => Promise.reject(error);
      await next();
      seen.push(await job.status());
    }
    expect(seen).toMatchObject([
      { state: 'waiting', attempts: 1, error: { message: 'one' }, finishedAt: null },
      { state: 'waiting', attempts: 1, error: { message: 'one' } },
      { state: 'failed', attempts: 2, error: { message: 'two' } },
    ]);
  });

  it('renews its claim on a backend without leases, so that a duplicate is requeued and never runs', async () => {
    const { servers, fixture, stored, push } = await open({}, { extend: false });
    const job = await push();
    fixture.handler = () => sleep(7_000);
    await servers.jobs.store(stored);
    fixture.start({ concurrency: 2 });
    await job.result();
    expect(fixture.logged('job.given-back').length).toBeGreaterThan(1);
    expect(fixture.begun).toEqual(['a']);
  });

  it('shares its attempts with a duplicate message', async () => {
    const { servers, fixture, stored, push, next } = await open();
    const job = await push({ maxAttempts: 2 });
    await servers.jobs.store(stored);
    const attempts: number[] = [];
    fixture.handler = (delivery) => Promise.reject(new Error(String(attempts.push(delivery.attempts))));
    await next();
    await next();
    expect([attempts, (await job.status())?.state]).toEqual([[1, 2], 'failed']);
  });

  it('records the crash limit, even if the backend does not count crashes', async () => {
    const { servers, fixture, push, next } = await open({}, { countsCrashes: false });
    const job = await push();
    const started = deferred();
    let isDead = false;
    const crashed = new FeatureFixture(servers, {
      intercept: (_, call) => (isDead ? new Promise(() => {}) : call()),
    });
    crashed.handler = () => new Promise(() => started.resolve());
    void crashed.worker().processNext(1);
    await started.promise;
    isDead = true;
    while ((await job.status())?.state !== 'failed') await next({ crashAllowance: 0 });
    expect([fixture.begun, (await job.status())?.error?.name]).toEqual([[], 'MaxAttemptsExceededException']);
  });

  it('is finished by QueueConsumer after its worker crashed', async () => {
    const { servers, fixture, push } = await open();
    const job = await push();
    const started = deferred();
    let isDead = false;
    const crashed = new FeatureFixture(servers, {
      intercept: (_, call) => (isDead ? new Promise(() => {}) : call()),
    });
    crashed.handler = () => new Promise(() => started.resolve());
    void crashed.worker().processNext(1);
    await started.promise;
    isDead = true;
    await sleep(4_000);
    const consumer = new QueueConsumer(fixture.queue);
    await consumer.ack((await consumer.pop(1, ['default']))!);
    expect(await job.status()).toMatchObject({ state: 'succeeded' });
  });

  it('records an unknown class', async () => {
    const { push, next } = await open({ jobs: [] });
    const job = await push();
    await next({ schemaGraceSeconds: 0 });
    expect(await job.status()).toMatchObject({
      state: 'failed',
      error: { name: 'JobReconstructionException' },
    });
  });

  it('gives up its claim and its attempt when the worker is forced to stop', async () => {
    const { fixture, push } = await open();
    const job = await push();
    fixture.handler = () => new Promise(() => {});
    fixture.start();
    await eventually('the start', () => fixture.begun.length === 1);
    await fixture.stop();
    expect(await job.status()).toMatchObject({ state: 'waiting', attempts: 0 });
  });
});

describe('an outage of the state store', () => {
  it('rejects a tracked push before the job is stored', async () => {
    const { fixture, store, push } = await open();
    store.fault = DOWN;
    await expect(push()).rejects.toBeInstanceOf(ConnectionFailed);
    expect(await fixture.queue.size()).toBe(0);
  });

  it('delays tracked jobs without spending an attempt, while plain jobs run and callers keep waiting', async () => {
    const { fixture, store, push } = await open();
    const { id } = await push();
    await fixture.push('plain', { track: false });
    store.fault = DOWN;
    const result = fixture.queue.job(id).result();
    fixture.handler = ({ attempts }) => attempts;
    fixture.start();
    await eventually('the plain job', () => fixture.logged('job.succeeded').length === 1);
    expect([fixture.begun, fixture.logged('job.status-unavailable').length]).toEqual([['plain'], 1]);
    store.fault = null;
    expect(await result).toBe(1);
  });

  it('holds back the ack until the outcome is recorded', async () => {
    const { fixture, store, push, next } = await open();
    const job = await push();
    fixture.handler = () => ((store.fault = DOWN), 'done');
    const delivering = next();
    await sleep(1_500);
    expect(await fixture.queue.counts()).toMatchObject({ reserved: 1 });
    store.fault = null;
    await delivering;
    expect([await job.result(), fixture.begun]).toEqual(['done', ['a']]);
  });

  it('requeues a finished job if it lasts for a whole lease', async () => {
    const { fixture, store, push, next } = await open();
    const job = await push();
    fixture.handler = () => void (store.fault = fixture.begun.length === 1 ? DOWN : null);
    await next();
    expect(await fixture.queue.counts()).toMatchObject({ delayed: 1, failed: 0 });
    store.fault = null;
    await next();
    expect(await job.status()).toMatchObject({ state: 'succeeded' });
  });

  it('does not repeat a job if the response to every other write is lost', async () => {
    const { fixture, store, push, next } = await open();
    const job = await push();
    let writes = 0;
    store.fault = async (_, call) => {
      const outcomes = await call();
      return (writes += 1) % 2 === 0 ? outcomes : [{ status: 'unknown', error: new OutcomeUnknown('Lost.') }];
    };
    await next();
    expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1 });
    expect(fixture.logged('job.succeeded')).toHaveLength(1);
  });
});

describe('a worker', () => {
  const outdated = () => Promise.reject(new SchemaOutdatedException('Run the migration.'));

  it('does not start without the tables of the store if it expects tracked jobs', async () => {
    const { fixture, store } = await open();
    store.fault = outdated;
    expect(await fixture.worker().run()).toMatchObject({ exitCode: 64, error: { code: 'SCHEMA_OUTDATED' } });
  });

  it('requeues a tracked job if it has no state store', async () => {
    const { servers, push } = await open();
    await push();
    const storeless = new WorkerFixture(servers.jobs);
    await storeless.worker().processNext(1);
    expect([storeless.begun, (await storeless.queue.counts()).delayed]).toEqual([[], 1]);
    expect(storeless.logged('job.status-unavailable')).toHaveLength(1);
  });

  it('keeps trimming the history while jobs finish, and keeps removing expired records when it is idle', async () => {
    const { fixture } = await open({ history: { maxCount: 2, maxAgeSeconds: 30 } });
    const succeeded = async () => (await fixture.admin.history.counts('default')).succeeded;
    fixture.start();
    for (const label of 'abcde') await fixture.push(label);
    await eventually('the jobs', () => fixture.disposed === 5);
    await vi.advanceTimersByTimeAsync(6_000);
    expect(await succeeded()).toBe(2);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await succeeded()).toBe(0);
  });

  it("keeps the history of each queue by its own limits, and by the connection's for the rest", async () => {
    const queues = { few: { maxCount: 1 }, long: { maxAgeSeconds: 600 } };
    const { fixture } = await open({ history: { maxCount: 2, maxAgeSeconds: 30, queues } });
    const names = ['few', 'long', 'constructor'];
    const succeeded = () =>
      Promise.all(names.map(async (name) => (await fixture.admin.history.counts(name)).succeeded));
    fixture.start({ queues: names });
    for (const queue of names) for (const label of 'abc') await fixture.push(label, { queue });
    await eventually('the jobs', () => fixture.disposed === 9);
    await vi.advanceTimersByTimeAsync(6_000);
    expect(await succeeded()).toEqual([1, 2, 2]);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await succeeded()).toEqual([0, 2, 0]);
  });

  it('drops a cancelled job whose delay is longer than the retention', async () => {
    const { fixture, push } = await open({ history: { maxAgeSeconds: 1 } }, { browse: false });
    const { id } = await push({ delaySeconds: 90 * 24 * 3_600 });
    await fixture.queue.job(id).cancel();
    vi.setSystemTime(Date.now() + 91 * 24 * 3_600_000);
    await fixture.worker().processNext(1);
    expect([fixture.begun, fixture.logged('job.cancelled').length]).toEqual([[], 1]);
  });
});
