// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { ConnectionFailed, ServerRefused } from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import type { Feature } from '../../lib/queue/index.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { sleep } from '../../lib/internal/time.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { deferred, eventually } from '../support/eventually.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

async function fill(fixture: WorkerFixture, counts: Record<string, number>): Promise<WorkerFixture> {
  for (const [queue, count] of Object.entries(counts)) {
    for (let n = 0; n < count; n += 1) await fixture.push(queue, { queue });
  }
  return fixture;
}

function start(fixture: WorkerFixture, limits: Record<string, number>, options: Partial<WorkerOptions> = {}) {
  const worker = fixture.worker({
    queues: Object.keys(limits),
    concurrencyByQueue: new Map(Object.entries(limits)),
    concurrency: Object.values(limits).reduce((a, b) => a + b),
    ...options,
  });
  const ended = worker.run();
  return { worker, ended, stop: () => (worker.stop(), ended) };
}

const acked = ({ backend }: WorkerFixture, count: number) =>
  eventually(`${count} acks`, () => backend.applied.length >= count);

describe('concurrency per queue', () => {
  test.each([12, 11, 5, 3])('holds with a total of %i, and no job is requeued', async (concurrency) => {
    const fixture = await fill(new WorkerFixture(), { reports: 20, mail: 100 });
    const running: string[] = [];
    const most = { reports: 0, mail: 0, total: 0 };
    fixture.handler = async (_, { label }) => {
      running.push(label);
      const queue = label as 'mail' | 'reports';
      most[queue] = Math.max(most[queue], running.filter((each) => each === label).length);
      most.total = Math.max(most.total, running.length);
      await sleep(10 + (fixture.begun.length % 7));
      running.splice(running.indexOf(label), 1);
    };
    const { stop } = start(fixture, { reports: 2, mail: 10 }, { concurrency });
    await acked(fixture, 120);
    await stop();
    expect(most).toMatchObject({ reports: 2, total: concurrency });
    expect(most.mail).toBeLessThanOrEqual(10);
    expect(new Set(fixture.backend.applied)).toEqual(new Set(['ack']));
  });

  test('a queue of fast jobs does not keep a later queue from its own slots', async () => {
    const fixture = await fill(new WorkerFixture(), { mail: 500, reports: 2 });
    const { stop } = start(fixture, { mail: 10, reports: 2 });
    await acked(fixture, 100);
    await stop();
    expect(fixture.begun.slice(0, 100)).toContain('reports');
  });

  test('queues that compete for the total keep their order', async () => {
    const fixture = await fill(new WorkerFixture(), { low: 5, high: 30, last: 1 });
    fixture.handler = () => sleep(1 + (fixture.begun.length % 5));
    const { stop } = start(fixture, { high: 3, low: 2, last: 1 }, { concurrency: 3 });
    await acked(fixture, 36);
    await stop();
    expect(fixture.begun.slice(0, 30)).toEqual(Array(30).fill('high'));
  });

  test('a full queue is not polled, and a job of another queue starts at once', async () => {
    const fixture = await fill(new WorkerFixture(), { reports: 5 });
    const gate = deferred();
    fixture.handler = (_, { label }) => (label === 'reports' ? gate.promise : undefined);
    const { stop } = start(fixture, { reports: 2, mail: 3 });
    await sleep(500);
    expect(fixture.backend.reserveLimits).toEqual([2, 3]);
    await fixture.push('mail', { queue: 'mail' });
    expect(await msUntil(acked(fixture, 1))).toBeLessThan(50);
    gate.resolve();
    expect(await msUntil(acked(fixture, 6))).toBeLessThan(50);
    await stop();
  });

  test.each([
    [{ once: true }, 1],
    [{ maxJobs: 7 }, 7],
  ])('%j ends the run after %i jobs', async (options, count) => {
    const fixture = await fill(new WorkerFixture(), { b: 5, c: 5 });
    expect(await start(fixture, { a: 2, b: 2, c: 2 }, options).ended).toMatchObject({ exitCode: 0 });
    expect(fixture.backend.applied).toEqual(Array(count).fill('ack'));
  });

  test.each([{ once: true, pollTimeoutSeconds: 0.1 }, { maxTimeSeconds: 0.1 }])(
    '%j ends an idle run',
    async (options) => {
      const ms = await msUntil(start(new WorkerFixture(), { a: 2, b: 2 }, options).ended);
      expect(ms).toBeGreaterThanOrEqual(100);
      expect(ms).toBeLessThan(300);
    },
  );

  test('a malformed item does not use up a slot of its queue', async () => {
    const fixture = await fill(new WorkerFixture(), { a: 1 });
    fixture.backend.extraItems.push(ScriptedBackend.malformedItem('a'));
    const { stop } = start(fixture, { a: 1, b: 1 });
    await eventually('the job', () => fixture.begun.length === 1);
    expect(await stop()).toMatchObject({ exitCode: 0 });
  });

  test('an outage is reported once, and costs no slot', async () => {
    const fixture = await fill(new WorkerFixture(), { a: 2, b: 2 });
    const gate = deferred();
    fixture.handler = () => gate.promise;
    fixture.backend.serverDown = new ConnectionFailed('down');
    const { worker, stop } = start(fixture, { a: 2, b: 2 });
    await sleep(3_000);
    expect(worker.status.reached).toBe(false);
    fixture.backend.serverDown = null;
    await eventually('all jobs to run', () => fixture.begun.length === 4);
    expect(fixture.logged('worker.connection-lost')).toHaveLength(1);
    expect(fixture.logged('worker.connection-restored')).toHaveLength(1);
    gate.resolve();
    await stop();
  });

  test('a queue that the server rejects is reported, and does not hold up the others', async () => {
    const fixture = await fill(new WorkerFixture(), { b: 50 });
    const reserve = fixture.backend.reserve.bind(fixture.backend);
    fixture.backend.reserve = (queues, limit) =>
      queues.includes('a') ? Promise.reject(new ServerRefused('missing')) : reserve(queues, limit);
    const { stop } = start(fixture, { a: 2, b: 2 });
    expect(await msUntil(acked(fixture, 50))).toBeLessThan(500);
    await sleep(3_000);
    expect(fixture.logged('worker.queues-unavailable')).toMatchObject([{ queues: ['a'] }]);
    expect(await stop()).toMatchObject({ exitCode: 0 });
  });

  test('an internal error of one poll stops the worker', async () => {
    const fixture = new WorkerFixture();
    fixture.backend.serverDown = new RangeError('a bug');
    expect(await start(fixture, { a: 2, b: 2 }).ended).toMatchObject({ exitCode: 70 });
  });

  test('the worker ends when abandoned handlers hold all slots of a queue', async () => {
    @Job({ args: [], timeoutSeconds: 0.01, queue: 'a' })
    class Hangs {
      handle(): void {}
    }
    const fixture = new WorkerFixture(new ScriptedBackend(), [Hangs]);
    fixture.handler = () => deferred().promise;
    await fixture.queue.push(new Hangs());
    const { ended } = start(fixture, { a: 1, b: 1 }, { timeoutGraceSeconds: 0, shutdownTimeoutSeconds: 0.1 });
    expect(await ended).toMatchObject({ exitCode: 1 });
  });
});

describe('a job that a long poll receives when the slots are taken', () => {
  /** Two jobs of `b` hold the slots, and a job of `a` has arrived, which cannot be resent. The lease is 0.3 seconds. */
  async function arrive() {
    const fixture = new WorkerFixture(new ScriptedBackend(0.3));
    const { inner } = fixture.backend;
    const gate = deferred();
    Object.defineProperty(fixture.backend, 'capabilities', {
      value: { ...inner.capabilities, freeDeferral: false },
    });
    fixture.backend.waitForWork = async (queues, options) => {
      await inner.waitForWork(queues, options);
      return options.signal.aborted ? [] : inner.reserve(queues, options.limit);
    };
    fixture.handler = () => gate.promise;
    const started = start(fixture, { a: 1, b: 2 }, { concurrency: 2 });
    await fill(fixture, { b: 2 });
    await eventually('both slots to be taken', () => fixture.begun.length === 2);
    await fill(fixture, { a: 1 });
    fixture.backend.store = () => Promise.reject(new Error('The worker may not send.'));
    await sleep(1_000);
    return { fixture, gate, ...started };
  }

  test('keeps its lease, and runs when a slot is free, also during a graceful shutdown', async () => {
    const { fixture, gate, stop } = await arrive();
    expect(fixture.begun).toEqual(['b', 'b']);
    expect(await fixture.backend.count('a')).toMatchObject({ ready: 0, reserved: 1 });
    const ended = stop();
    gate.resolve();
    expect(await ended).toMatchObject({ exitCode: 0 });
    expect(fixture.begun).toEqual(['b', 'b', 'a']);
  });

  test('is requeued by a forced shutdown', async () => {
    const { fixture, worker } = await arrive();
    await worker.forceStop();
    expect(fixture.begun).toEqual(['b', 'b']);
    expect(await fixture.backend.count('a')).toMatchObject({ ready: 1, reserved: 0 });
  });
});

describe("a feature's fetch limit", () => {
  /** Shared permits for the queue `limited`, which take 5 ms to acquire. */
  function withPermits(total: number) {
    const permits = { total, held: 0, acquires: 0, heldAtClose: -1, wake: (): void => undefined };
    const feature: Feature = {
      fetchLimit(queue, wake) {
        if (queue !== 'limited') return undefined;
        permits.wake = wake;
        return {
          idlePollMs: 200,
          async acquire(wanted) {
            permits.acquires += 1;
            await sleep(5);
            const granted = Math.min(wanted, permits.total - permits.held);
            permits.held += granted;
            return granted;
          },
          release: (count) => void (permits.held -= count),
          close: async () => void (permits.heldAtClose = permits.held),
        };
      },
    };
    return { permits, fixture: new WorkerFixture(new ScriptedBackend(), [LabelledJob], null, [feature]) };
  }

  test('blocks only its queue, without polling, until it wakes the worker', async () => {
    const { permits, fixture } = withPermits(0);
    await fill(fixture, { limited: 3, other: 3 });
    const { stop } = start(fixture, { limited: 1, other: 1 }, { concurrency: 1 });
    await sleep(1_000);
    expect(fixture.begun).toEqual(['other', 'other', 'other']);
    expect(permits.acquires).toBe(1);
    permits.total = 1;
    permits.wake();
    expect(await msUntil(acked(fixture, 6))).toBeLessThan(100);
    await stop();
    expect(permits.heldAtClose).toBe(0);
  });

  test('has no permit out while its queue is empty, and the queue is still polled', async () => {
    const { permits, fixture } = withPermits(2);
    const { stop } = start(fixture, { limited: 5 });
    await sleep(100);
    expect(permits.held).toBe(0);
    await fill(fixture, { limited: 1 });
    expect(await msUntil(acked(fixture, 1))).toBeLessThan(200);
    await stop();
  });

  test.each([
    [2, 3],
    [3, 2],
  ])('of %i and a queue concurrency of %i both hold', async (total, own) => {
    const { permits, fixture } = withPermits(total);
    await fill(fixture, { limited: 20 });
    let [running, most] = [0, 0];
    fixture.handler = async () => {
      most = Math.max(most, (running += 1));
      await sleep(20);
      running -= 1;
    };
    const { stop } = start(fixture, { limited: own, other: 5 });
    await acked(fixture, 20);
    await stop();
    expect([most, permits.heldAtClose]).toEqual([2, 0]);
  });

  test('lets its queue take turns with the others if the queues have no order', async () => {
    const { fixture } = withPermits(5);
    await fill(fixture, { limited: 20, other: 20 });
    const { stop } = start(fixture, { limited: 1, other: 1 }, { concurrency: 1, queuesTakeTurns: true });
    await acked(fixture, 10);
    await stop();
    expect(fixture.begun.slice(0, 10).filter((label) => label === 'other')).toHaveLength(5);
  });
});
