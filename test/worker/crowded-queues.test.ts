// @module-tag no-server
// A backlog that a worker keeps putting back must not keep it from its own jobs. The time is virtual.
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { memory } from '../../lib/backends/memory/memory.js';
import { DeferJobException, type Settlement } from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import type { QueueWorker, WorkerOptions } from '../../lib/worker/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { fakePromiseTimer } from '../support/promise-timer.js';
import { Random } from '../support/random.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const ROUND_TRIP_MS = 50;
/** One at a time, a worker needs 50 seconds for these. */
const BACKLOG = 500;

@Job({ args: ['label'] })
class OtherJob {
  constructor(readonly label: string) {}

  handle(): void {}
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

class DistantBackend extends ScriptedBackend {
  override async reserve(queues: readonly string[], limit: number) {
    await pause(ROUND_TRIP_MS);
    return super.reserve(queues, limit);
  }

  override async settle(settlements: readonly Settlement[]) {
    await pause(ROUND_TRIP_MS);
    return super.settle(settlements);
  }
}

const workers: QueueWorker[] = [];

// With real iterations of the event loop, the fake clock would run ahead of the worker.
beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] });
  vi.spyOn(timers, 'setTimeout').mockImplementation(fakePromiseTimer);
  vi.spyOn(timers, 'setImmediate').mockResolvedValue(undefined);
  const jitter = new Random(1);
  vi.spyOn(Math, 'random').mockImplementation(() => jitter.next());
  syncBuiltinESMExports();
});

afterEach(async () => {
  for (const worker of workers.splice(0)) worker.stop();
  await vi.advanceTimersByTimeAsync(30_000);
  vi.restoreAllMocks();
  vi.useRealTimers();
  syncBuiltinESMExports();
});

function start(fixture: WorkerFixture, options: Partial<WorkerOptions> = {}) {
  const worker = fixture.worker({ queues: ['high', 'low'], maxAttempts: 1, ...options });
  workers.push(worker);
  void worker.run();
  return worker;
}

async function within(seconds: number, isDone: () => boolean) {
  for (let passed = 0; passed < seconds && !isDone(); passed += 0.25) await vi.advanceTimersByTimeAsync(250);
  return isDone();
}

async function crowded(kind: 'unknown' | 'newer' | 'deferring', count = BACKLOG) {
  const fixture = new WorkerFixture(new DistantBackend());
  const { inner } = fixture.backend;
  const store = inner.store.bind(inner);
  if (kind === 'newer')
    vi.spyOn(inner, 'store').mockImplementationOnce((jobs) =>
      store(jobs.map((job) => ({ ...job, header: { ...job.header, v: 99 } }))),
    );
  const jobs = Array.from({ length: count }, () =>
    kind === 'deferring' ? new LabelledJob('deferring') : new OtherJob('other'),
  );
  await fixture.queue.pushMany(jobs, { queue: 'high', priority: 5 });
  fixture.handler = (_, { label }) => {
    if (label === 'deferring') throw new DeferJobException(1);
  };
  return fixture;
}

test.each([
  ['unknown', 'high'],
  ['unknown', 'low'],
  ['newer', 'high'],
  ['newer', 'low'],
] as const)('a worker soon gets through %s jobs to its own job on the queue %s', async (kind, queue) => {
  const fixture = await crowded(kind);
  await fixture.push('own', { queue });
  start(fixture);
  expect(await within(15, () => fixture.begun.includes('own'))).toBe(true);
  await vi.advanceTimersByTimeAsync(20_000);
  await fixture.push('later', { queue });
  expect(await within(5, () => fixture.begun.includes('later'))).toBe(true);
});

test.each(['unknown', 'newer', 'deferring'] as const)(
  'a worker that must fetch one job at a time gets through %s jobs too',
  { tags: ['release'] },
  async (kind) => {
    const fixture = await crowded(kind);
    await fixture.push('own', { queue: 'low' });
    start(fixture, { renewLeases: false });
    expect(await within(200, () => fixture.begun.includes('own'))).toBe(true);
  },
);

test.each(['unknown', 'deferring'])(
  'a worker gets through the %s jobs of a queue whose limit keeps its polls short',
  { tags: ['release'] },
  async (kind) => {
    const backend = memory({ limits: { high: { concurrency: 1 } } })({ warn() {} });
    // The next poll overtakes the settlement, finds the queue at its limit, and waits.
    for (const [name, ms] of Object.entries({ reserve: ROUND_TRIP_MS / 2, settle: ROUND_TRIP_MS * 1.5 })) {
      const call = backend[name].bind(backend);
      backend[name] = (...args) => pause(ms).then(() => call(...args));
    }
    const fixture = new WorkerFixture(backend);
    fixture.handler = (_, { label }) => {
      if (label === 'deferring') throw new DeferJobException(1);
    };
    const others = Array.from(
      { length: BACKLOG },
      () => new (kind === 'unknown' ? OtherJob : LabelledJob)(kind),
    );
    await fixture.queue.pushMany([...others, new LabelledJob('own')], { queue: 'high' });
    start(fixture, { queues: ['high'], concurrency: 10 });
    expect(await within(400, () => fixture.begun.includes('own'))).toBe(true);
  },
);

test('an ordered queue next to the backlog neither slows the worker down nor loses its order', async () => {
  const backend = memory({ limits: { low: { perGroup: { concurrency: 1, ordered: true } } } })({ warn() {} });
  for (const name of ['reserve', 'settle']) {
    const call = backend[name].bind(backend);
    backend[name] = (...args) => pause(ROUND_TRIP_MS).then(() => call(...args));
  }
  const fixture = new WorkerFixture(backend);
  const others = Array.from({ length: BACKLOG }, () => new OtherJob('other'));
  await fixture.queue.pushMany(others, { queue: 'high' });
  for (const label of ['a1', 'b1', 'a2', 'b2']) await fixture.push(label, { queue: 'low', group: label[0] });
  fixture.handler = () => pause(1_000);
  start(fixture);
  expect(await within(15, () => fixture.begun.length > 0)).toBe(true);
  expect(await within(60, () => fixture.begun.length === 4)).toBe(true);
  expect(Object.groupBy(fixture.begun, ([group]) => group)).toEqual({ a: ['a1', 'a2'], b: ['b1', 'b2'] });
});

test('the owner of a backlog gets all its jobs soon after its return, and none has failed', async () => {
  const fixture = await crowded('unknown');
  start(fixture);
  await vi.advanceTimersByTimeAsync(40_000);
  const owner = new WorkerFixture(fixture.backend, [OtherJob]);
  start(owner, { concurrency: 50 });
  expect(await within(90, () => owner.begun.length === BACKLOG)).toBe(true);
});

test('a worker does not keep the jobs of its own that it has fetched with a backlog', async () => {
  const fixture = await crowded('unknown', 300);
  const own = Array.from({ length: 50 }, () => new LabelledJob('own'));
  await fixture.queue.pushMany(own, { queue: 'low' });
  fixture.handler = () => pause(10_000);
  start(fixture);
  expect(await within(15, () => fixture.begun.length > 0)).toBe(true);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await fixture.backend.count('low')).toMatchObject({ ready: 49, reserved: 1 });
});

test('a deferred job keeps its delay while the worker keeps up', async () => {
  const fixture = await crowded('deferring', 5);
  start(fixture);
  await vi.advanceTimersByTimeAsync(30_000);
  const delays = fixture.backend.settlements.map(({ settlement }) => settlement.delaySeconds);
  expect(new Set(delays)).toEqual(new Set([1]));
});

test('a deferred job keeps its delay in a queue that is far from its limit', async () => {
  const limits = { high: { rate: { max: 1_000, perSeconds: 1 } } };
  const fixture = new WorkerFixture(memory({ limits })({ warn() {} }));
  fixture.handler = () => pause(200).then(() => Promise.reject(new DeferJobException(5)));
  start(fixture, { queues: ['high'], concurrency: 20 });
  for (let pushed = 0; pushed < 30; pushed += 1) {
    await fixture.push('polling', { queue: 'high' });
    await vi.advanceTimersByTimeAsync(170);
  }
  await vi.advanceTimersByTimeAsync(52_000);
  expect(fixture.begun.length).toBeGreaterThanOrEqual(30 * 10);
});

test('a worker with several slots gets through deferring jobs', { tags: ['release'] }, async () => {
  const fixture = await crowded('deferring');
  await fixture.push('own', { queue: 'low' });
  start(fixture, { concurrency: 10 });
  expect(await within(60, () => fixture.begun.includes('own'))).toBe(true);
});
