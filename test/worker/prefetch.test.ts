// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { ConnectionFailed, type ReservedItem } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { SendingBackend } from '../support/backends/sending-backend.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const PREFETCH = 20;

const polling = (leaseSeconds?: number) => new ScriptedBackend(leaseSeconds);
const fetchingAhead = (leaseSeconds?: number) =>
  Object.assign(polling(leaseSeconds), { settlesBeforeReserve: true, settlesBeforeReserveOfAnyQueue: true });
const POLLED = [
  ['polling', polling],
  ['fetching ahead', fetchingAhead],
] as const;

/** Pushes jobs labelled from 0. Each takes a millisecond. */
async function filled(backend: ScriptedBackend, length: number): Promise<WorkerFixture> {
  const fixture = new WorkerFixture(backend);
  await fixture.queue.pushMany(Array.from({ length }, (_, n) => new LabelledJob(String(n))));
  fixture.handler = () => sleep(1);
  return fixture;
}

function start(fixture: WorkerFixture, options: Partial<WorkerOptions> = {}) {
  const worker = fixture.worker({ prefetch: PREFETCH, ...options });
  const ended = worker.run();
  return { worker, ended, stop: () => (worker.stop(), ended) };
}

const reserved = async ({ backend }: WorkerFixture) => (await backend.count('default')).reserved ?? 0;
const acks = ({ backend }: WorkerFixture) =>
  backend.applied.filter((operation) => operation === 'ack').length;

/** Starts a worker whose only slot is held by job 100, with prefetched jobs behind it. */
async function stuck(backend: ScriptedBackend, options: Partial<WorkerOptions> = {}) {
  const fixture = await filled(backend, 200);
  const gate = deferred();
  const attempts = new Set<number>();
  fixture.handler = (delivery, { label }) => {
    attempts.add(delivery.attempts);
    return label === '100' ? gate.promise : sleep(1);
  };
  const started = start(fixture, options);
  await eventually('job 100', () => fixture.begun.includes('100'));
  await sleep(20);
  const ready = async () => (await backend.count('default')).ready;
  return { fixture, gate, attempts, ready, ...started };
}

describe.each([...POLLED, ['consuming', () => new SendingBackend()] as const])(
  'prefetch (%s)',
  (_, backendOf) => {
    test('is off by default', async () => {
      const { gate, ready, stop } = await stuck(backendOf(), { prefetch: 0 });
      expect(await ready()).toBe(99);
      gate.resolve();
      await stop();
    });

    test('holds jobs beyond the slots up to its limit, and runs them in order without more slots', async () => {
      const { fixture, gate, ready, stop } = await stuck(backendOf());
      expect(await ready()).toBeLessThan(95);
      expect(await ready()).toBeGreaterThanOrEqual(99 - PREFETCH);
      expect(fixture.begun).toHaveLength(101);
      gate.resolve();
      await eventually('all acks', () => acks(fixture) === 200);
      await stop();
      expect(fixture.begun).toEqual(Array.from({ length: 200 }, (_, n) => String(n)));
      expect(fixture.backend.applied).toHaveLength(200);
    });

    test('requeues its jobs at a stop, without waiting for the running job', async () => {
      const { fixture, gate, attempts, ready, stop } = await stuck(backendOf());
      const ended = stop();
      await sleep(50);
      expect(await ready()).toBe(99);
      gate.resolve();
      expect(await ended).toMatchObject({ exitCode: 0 });
      expect(fixture.begun).toHaveLength(101);
      await start(fixture, { maxJobs: 99 }).ended;
      expect([...attempts]).toEqual([1]);
    });

    test('requeues its jobs after a short wait, and then prefetches no more', async () => {
      const { fixture, gate, attempts, ready, stop } = await stuck(backendOf());
      await sleep(5_100);
      // A broker replaces the requeued jobs until its consumer has been made smaller.
      await waitFor('the jobs to be back', async () => (await ready()) >= 98, 6_000);
      const settlements = fixture.backend.applied.length;
      await sleep(1_000);
      expect(fixture.backend.applied).toHaveLength(settlements);
      gate.resolve();
      await eventually('all acks', () => acks(fixture) === 200);
      await stop();
      expect([...attempts]).toEqual([1]);
    });

    test('requeues its jobs at a forced stop', async () => {
      const { fixture, gate, ready, worker, ended } = await stuck(backendOf());
      await worker.forceStop();
      expect(await ended).toMatchObject({ exitCode: 1 });
      expect([await ready(), fixture.begun.length]).toEqual([100, 101]);
      gate.resolve();
    });

    test('takes nothing for slow handlers', async () => {
      const fixture = await filled(backendOf(), 50);
      fixture.handler = () => sleep(1_100);
      const { stop } = start(fixture, { concurrency: 3 });
      await sleep(2_500);
      expect((await fixture.backend.count('default')).ready).toBe(50 - fixture.begun.length);
      await stop();
    });

    test('runs exactly maxJobs', async () => {
      const fixture = await filled(backendOf(), 200);
      await start(fixture, { maxJobs: 150, concurrency: 2 }).ended;
      expect([fixture.begun.length, acks(fixture)]).toEqual([150, 150]);
      expect(await fixture.backend.count('default')).toMatchObject({ ready: 50 });
    });

    test('starts a redelivered job only while few of them are held', async () => {
      const backend = backendOf();
      Object.defineProperty(backend, 'capabilities', {
        value: { ...backend.capabilities, countsCrashes: true },
      });
      const fixture = await filled(backend, 300);
      const items = await backend.inner.reserve(['default'], 30);
      const held = new Set<unknown>();
      const note = (item: ReservedItem): void => void (item.header?.attempts === 1 && held.add(item.receipt));
      const [reserve, settle] = [backend.reserve.bind(backend), backend.settle.bind(backend)];
      backend.reserve = async (queues, limit) => {
        const found = await reserve(queues, limit);
        found.forEach(note);
        await sleep(3);
        return found;
      };
      backend.settle = async (settlements) => {
        await sleep(2);
        for (const { receipt } of settlements) held.delete(receipt);
        return settle(settlements);
      };
      if (backend instanceof SendingBackend) {
        const consume = backend.consume.bind(backend);
        backend.consume = (queue, options) =>
          consume(queue, { ...options, onItem: (item) => (note(item), options.onItem(item)) });
      }
      let most = 0;
      fixture.handler = ({ attempts }) => {
        if (attempts > 1) most = Math.max(most, held.size);
        return sleep(1);
      };
      const { stop } = start(fixture, { concurrency: 2, maxAttempts: 2 });
      await eventually('a fast pace', () => fixture.begun.length > 100);
      const changes = { attempts: 1 };
      await settle(items.map(({ receipt }) => ({ operation: 'release', receipt, changes, delaySeconds: 0 })));
      await eventually('all acks', () => acks(fixture) === 300);
      await stop();
      expect(most).toBeGreaterThan(0);
      // A new consumer does not count the jobs of the old one that are still running.
      expect(most).toBeLessThanOrEqual(backend instanceof SendingBackend ? 4 : 2);
    });
  },
);

test.each(POLLED)('prefetched leases are renewed (%s)', async (_, backendOf) => {
  const { fixture, gate, attempts, stop } = await stuck(backendOf(0.3));
  const before = await reserved(fixture);
  await sleep(1_000);
  expect(await reserved(fixture)).toBe(before);
  gate.resolve();
  await eventually('all acks', () => acks(fixture) === 200);
  await stop();
  expect([...attempts]).toEqual([1]);
});

test.each(POLLED)('a job whose lease expired in an outage does not start (%s)', async (_, backendOf) => {
  const { fixture, gate, stop } = await stuck(backendOf(0.3));
  const { backend } = fixture;
  const settle = backend.settle.bind(backend);
  backend.serverDown = new ConnectionFailed('down');
  backend.settle = async (all) => all.map(() => ({ status: 'unknown', error: new ConnectionFailed('down') }));
  await sleep(500);
  gate.resolve();
  await sleep(500);
  expect(fixture.begun).toHaveLength(101);
  backend.serverDown = null;
  backend.settle = settle;
  await eventually('all acks', () => acks(fixture) === 200);
  await stop();
});

test.each(POLLED)('reserves are large, and a slot does not wait for its ack (%s)', async (_, backendOf) => {
  const fixture = await filled(backendOf(), 500);
  const { backend } = fixture;
  const { stop } = start(fixture);
  await eventually('a fast pace', () => fixture.begun.length > 100);
  const [begun, reserves, gate] = [fixture.begun.length, backend.reserveLimits.length, deferred()];
  backend.nextSettlements.push(...Array.from({ length: 100 }, () => gate.promise));
  await sleep(300);
  // Unconfirmed acks are bounded, because their jobs would run again after a crash.
  expect(fixture.begun.length - begun).toBeGreaterThanOrEqual(PREFETCH);
  expect(fixture.begun.length - begun).toBeLessThanOrEqual(PREFETCH + 2);
  gate.resolve();
  await eventually('all acks', () => acks(fixture) === 500);
  await stop();
  expect(backend.reserveLimits.length - reserves).toBeLessThan(400 / 8);
});

test.each(POLLED)(
  'a job that keeps crashing its worker costs the prefetched jobs one attempt (%s)',
  async (_, backendOf) => {
    const backend = backendOf(0.1);
    const [{ queue }, never] = [await filled(backend, 1_000), deferred().promise];
    const attempts: number[] = [];
    const fixtures: WorkerFixture[] = [];
    const startProcess = (): void => {
      let isDead = false;
      const own = new Proxy(backend, {
        get(target, name) {
          const value: unknown = Reflect.get(target, name);
          if (typeof value !== 'function') return value;
          return (...args: unknown[]) => (isDead ? never : value.apply(target, args));
        },
      });
      const fixture = new WorkerFixture(own);
      fixture.handler = (delivery, { label }) => {
        if (label !== '100') return sleep(1).then(() => attempts.push(delivery.attempts));
        isDead = true;
        startProcess();
        return never;
      };
      fixtures.push(fixture);
      start(fixture, { crashAllowance: 3 });
    };
    startProcess();
    await waitFor('an empty queue', async () => {
      const counts = await backend.count('default');
      return (await queue.size()) === 0 && counts.reserved === 0;
    });
    expect(fixtures).toHaveLength(5);
    expect(await backend.count('default')).toMatchObject({ failed: 1 });
    expect(Math.max(...attempts)).toBe(2);
  },
);

test('a job of an earlier queue goes before the prefetched jobs of a later one', async () => {
  const fixture = await filled(fetchingAhead(), 300);
  const { stop } = start(fixture, { queues: ['urgent', 'default'], prefetch: 100 });
  await eventually('a fast pace', () => fixture.begun.length > 120);
  let begunAtArrival = 0;
  const reserve = fixture.backend.reserve.bind(fixture.backend);
  fixture.backend.reserve = async (queues, limit) => {
    const items = await reserve(queues, limit);
    if (items[0]?.queue === 'urgent') begunAtArrival = fixture.begun.length;
    return items;
  };
  await fixture.push('urgent', { queue: 'urgent' });
  await eventually('the urgent job', () => fixture.begun.includes('urgent'));
  await stop();
  expect(fixture.begun.indexOf('urgent')).toBe(begunAtArrival);
});

test.each([
  [
    'a backend on which a requeue spends an attempt',
    { capabilities: { ...polling().capabilities, freeDeferral: false } },
    {},
  ],
  ['leases that are not renewed', {}, { renewLeases: false }],
  ['a queue with a limit', { featureOptions: { limits: { default: { concurrency: 50 } } } }, {}],
  [
    'a queue with a limit per group',
    { featureOptions: { limits: { default: { perGroup: { concurrency: 1 } } } } },
    {},
  ],
  [
    'a queue with its own concurrency',
    {},
    { queues: ['default', 'b'], concurrency: 2, concurrencyByQueue: new Map([['default', 1]]) },
  ],
])('a worker warns and does not prefetch for %s', async (_, members, options) => {
  const backend = Object.assign(polling(), { limitStatus: () => undefined });
  for (const [name, value] of Object.entries(members)) Object.defineProperty(backend, name, { value });
  const { fixture, gate, stop } = await stuck(backend, options);
  expect(await reserved(fixture)).toBe(1);
  expect(fixture.logged('worker.prefetch-off')).toHaveLength(1);
  gate.resolve();
  await stop();
});
