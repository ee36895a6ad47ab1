// @module-tag no-server
import { describe, expect, it, onTestFinished } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { sync } from '../../../lib/backends/sync/sync.js';
import { UnserializableJobException } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, eventually } from '../../support/eventually.js';
import {
  FeatureFixture,
  type FeatureFixtureOptions,
  firedBy,
  memoryServers,
} from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';

const debounce = { key: 'doc', seconds: 1 };

/** A process whose store has a clock that the test moves. */
async function open(options: FeatureFixtureOptions = {}) {
  const clock = { ms: Date.now(), now: () => clock.ms };
  const servers = await memoryServers({ clock, leaseSeconds: 10 });
  const fixture = new FeatureFixture(servers, options);
  const fireAfter = (seconds: number, by = fixture): Promise<string[]> => {
    clock.ms += seconds * 1_000;
    return firedBy(by.connection);
  };
  const push = (label: string, more: PushOptions = {}) =>
    fixture.push(label, { debounce, ...more }) as Promise<string>;
  const drain = async (): Promise<void> => {
    while ((await fixture.queue.counts()).ready > 0) await fixture.worker().processNext(1);
  };
  onTestFinished(() => fixture.stop());
  return { servers, fixture, fireAfter, push, drain };
}

it('loses no push and repeats no finished run after a crash between any two calls', async () => {
  const crashes = await forEachCrashPoint(async (crash) => {
    const { servers, fixture, fireAfter, push, drain } = await open();
    const doomed = new FeatureFixture(servers, { intercept: crash.intercept });
    const accepted: (string | null)[] = [];
    doomed.handler = async (_, { label }) =>
      label === 'b' && accepted.push(await doomed.push('c', { debounce }));
    await crash.run(async () => {
      for (const label of ['a', 'b']) accepted.push(await doomed.push(label, { debounce }));
      for (let run = 0; run < 2; run += 1) {
        await fireAfter(1, doomed);
        await doomed.worker().processNext(1);
      }
    });
    void doomed.connection.closeFeatures();
    const recover = async (): Promise<void> => {
      for (let round = 0; round < 3; round += 1) await fireAfter(11).then(drain);
    };
    await recover();

    const states = await Promise.all(
      accepted.map(async (id) => (await fixture.queue.job(id as string).status())?.state),
    );
    for (const state of states) expect(['succeeded', 'cancelled']).toContain(state);
    if (accepted.length > 0) expect(states.at(-1)).toBe('succeeded');
    const runs = [...doomed.begun, ...fixture.begun];
    expect(runs).toEqual(runs.toSorted());
    expect('abc'.indexOf(runs.at(-1) ?? '?')).toBeGreaterThanOrEqual(accepted.length - 1);
    expect(new Set(fixture.begun).size).toBe(fixture.begun.length);
    expect(fixture.begun.length).toBeLessThanOrEqual(2 - doomed.logged('job.succeeded').length);

    await push('later');
    await recover();
    expect(fixture.begun.at(-1)).toBe('later');
    expect(await fixture.queue.counts()).toMatchObject({ ready: 0, delayed: 0, reserved: 0, failed: 0 });
  });
  expect(crashes).toBeGreaterThan(20);
});

it('keeps only the oldest and the newest job of a key in a backlog', async () => {
  const { fixture, fireAfter, push, drain } = await open();
  for (const label of 'abcde') await push(label).then(() => fireAfter(1));
  expect(await fixture.queue.size()).toBe(2);
  await drain();
  expect(fixture.begun).toEqual(['a', 'e']);
});

it('lets a job keep its place in a backlog although the oldest one was cleared', async () => {
  const { servers, fixture, fireAfter, push, drain } = await open();
  await push('cleared').then(() => fireAfter(1));
  await (servers.jobs as any).clear('default');
  for (let index = 1; index <= 40; index += 1) await push(`${index}`).then(() => fireAfter(1));
  await drain();
  expect(fixture.begun).toEqual(['16', '40']);
});

it('never runs two queued jobs of a key at once, and spends no attempt on the wait', async () => {
  const { fixture, fireAfter, push, drain } = await open();
  await push('a').then(() => fireAfter(1));
  const id = await push('b');
  await fireAfter(1);
  const mayEnd = deferred();
  fixture.handler = () => mayEnd.promise;
  const running = fixture.worker().processNext(1);
  await eventually('the first run', () => fixture.begun.length === 1);
  await drain();
  expect(fixture.begun).toEqual(['a']);
  mayEnd.resolve();
  await running;
  await fireAfter(60).then(drain);
  expect(await fixture.queue.job(id).status()).toMatchObject({ state: 'succeeded', attempts: 1 });
});

it('runs the next job after one that failed permanently, with its own options', async () => {
  const { fixture, fireAfter, push, drain } = await open();
  fixture.handler = ({ metadata, group }, { label }) =>
    label === 'a' ? Promise.reject(new Error('no')) : { metadata, group };
  await push('a').then(() => fireAfter(1).then(drain));
  await push('b', { metadata: { from: 'b' } });
  const id = await push('c', { metadata: { from: 'c' }, group: 'tenant' });
  await fireAfter(1).then(drain);
  expect(await fixture.queue.job(id).result()).toEqual({ metadata: { from: 'c' }, group: 'tenant' });
});

it('keeps keys and queues apart', async () => {
  const { push } = await open();
  const ids = await Promise.all([
    push('a'),
    push('b', { queue: 'other' }),
    push('c', { debounce: { key: 'Doc', seconds: 1 } }),
  ]);
  expect(new Set(ids).size).toBe(3);
});

it('fails a job that the backend will never accept, and frees its key', async () => {
  const error = new UnserializableJobException('too large');
  const { fixture, fireAfter, push, drain } = await open({
    intercept: async (name, call, [jobs]) =>
      name === 'store' && JSON.stringify(jobs).includes('huge') ? [{ status: 'refused', error }] : call(),
  });
  const id = await push('huge');
  await fireAfter(1);
  await expect(fixture.queue.job(id).result()).rejects.toMatchObject({ name: 'JobFailedException' });
  await push('small').then(() => fireAfter(1).then(drain));
  expect(fixture.begun).toEqual(['small']);
});

it.each<[string, object]>([
  ['a unique key', { uniqueKey: 'a' }],
  ['a delay', { delaySeconds: 1 }],
  ['runAt', { runAt: new Date() }],
  ['a transaction', { transaction: {} }],
  ['an empty key', { debounce: { key: '', seconds: 1 } }],
  ['no wait', { debounce: { key: 'a' } }],
  ['a maximum below the wait', { debounce: { key: 'a', seconds: 2, maxWaitSeconds: 1 } }],
  ['an unknown option', { debounce: { key: 'a', seconds: 2, maxWait: 3 } }],
])('rejects %s', async (_, options) => {
  const { push, fireAfter } = await open();
  await expect(push('a', options)).rejects.toMatchObject({ name: 'InvalidQueueArgumentException' });
  expect(await fireAfter(10)).toEqual([]);
});

it.each(['pushMany', 'chain', 'batch'] as const)('is rejected by %s()', async (method) => {
  const { queue } = (await open()).fixture;
  const job = new LabelledJob('a');
  for (const pushing of [
    queue[method]([job], { debounce } as {}),
    queue[method]([{ job, debounce } as never]),
  ])
    await expect(pushing).rejects.toMatchObject({ name: 'InvalidQueueArgumentException' });
  expect(await queue.size()).toBe(0);
});

it('needs a state store, except on sync(), which runs the job at once', async () => {
  const plain = new WorkerFixture(await memory()(testBackendContext()));
  await expect(plain.push('a', { debounce })).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
  const ran: unknown[] = [];
  const context = { ...testBackendContext(), runInline: async (job: unknown) => void ran.push(job) };
  await new WorkerFixture(await sync()(context)).push('a', { debounce });
  expect(ran).toHaveLength(1);
});

describe('in a running worker', () => {
  useVirtualTime();

  it('keeps the maximum wait, and serves a distant producer, while other producers push without a pause', async () => {
    const servers = await memoryServers({ clock: { now: () => Date.now() } });
    const atDistance = (ms: number) =>
      new FeatureFixture(servers, { intercept: (_, call) => sleep(ms).then(call) });
    const worker = atDistance(20);
    const producers = [atDistance(2), atDistance(3), atDistance(20)];
    const end = Date.now() + 7_000;
    worker.start();
    const counts = await Promise.all(
      producers.map(async (producer) => {
        let count = 0;
        for (; Date.now() < end; count += 1)
          await producer.push('a', { debounce: { ...debounce, maxWaitSeconds: 1 } });
        return count;
      }),
    );
    const runs = worker.begun.length;
    await worker.stop();
    expect(runs).toBeGreaterThanOrEqual(2);
    expect(Math.min(...counts)).toBeGreaterThan(30);
  });

  it('starts each job when it is due, and the next one within a second of a run', async () => {
    const fixture = new FeatureFixture(await memoryServers({ clock: { now: () => Date.now() } }));
    const start = Date.now();
    const runs: number[] = [];
    fixture.handler = async () => {
      runs.push(Math.floor((Date.now() - start) / 1_000));
      if (runs.length === 1) await fixture.push('during', { debounce }).then(() => sleep(2_500));
    };
    fixture.start({ concurrency: 2 });
    for (const label of 'abc')
      await fixture.push(label, { debounce: { key: 'doc', seconds: 5 } }).then(() => sleep(1_000));
    await eventually('two runs', () => runs.length === 2);
    await fixture.stop();
    expect(fixture.begun).toEqual(['c', 'during']);
    expect([runs[0], [9, 10].includes(runs[1] ?? 0)]).toEqual([7, true]);
  });
});
