// @module-tag release
// @module-tag versions
// The tests depend on how soon the broker delivers.
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ServerRefused } from '../../lib/contract/index.js';
import type { Feature } from '../../lib/queue/index.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { consumersOf, openRabbitMq, openWire, plainConnection, useVhost } from '../support/rabbitmq/queue.js';
import { isTested } from '../support/servers.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const QUEUES = ['high', 'mid', 'low'];

const labels = (queue: string, length: number): string[] =>
  Array.from({ length }, (_, index) => `${queue} ${index}`);

describe.runIf(isTested('rabbitmq')).each(['classic', 'quorum'] as const)(
  'a worker of several %s queues of RabbitMQ',
  (queueType) => {
    const vhost = useVhost();
    // RabbitMQ reports a quorum queue as empty if that queue takes more than 250 ms to count its messages.
    const needsPromptCounts = { tags: queueType === 'quorum' ? ['release'] : [] };

    /** The producer has its own backend, so only the broker can wake the worker. */
    async function open(features: readonly Feature[] = [], url = vhost.url) {
      const queuePrefix = `${randomBytes(4).toString('hex')}-`;
      const backend = await openRabbitMq(url, { queuePrefix, queueType });
      const producer = new WorkerFixture(await openRabbitMq(vhost.url, { queuePrefix, queueType }));
      const fixture = new WorkerFixture(backend, undefined, null, features);
      const plain = await plainConnection(vhost.url);
      const consumers = (...wanted: number[]) =>
        waitFor(`the consumers ${wanted.join()}`, async () => {
          const counts = await Promise.all(QUEUES.map((queue) => consumersOf(plain, queuePrefix + queue)));
          return counts.join() === wanted.join();
        });
      const fill = (queue: string, count: number) =>
        Promise.all(labels(queue, count).map((label) => producer.push(label, { queue })));
      const ready = (count: number) =>
        waitFor(`${count} ready jobs`, async () => {
          const counts = await Promise.all(
            QUEUES.map((queue) =>
              plain.createChannel().then(async (channel) => {
                const { messageCount } = await channel.checkQueue(queuePrefix + queue);
                await channel.close();
                return messageCount;
              }),
            ),
          );
          return counts.reduce((sum, each) => sum + each) === count;
        });
      const start = (options: Partial<WorkerOptions> = {}) => {
        const worker = fixture.worker({ queues: QUEUES, ...options });
        onTestFinished(() => worker.forceStop());
        return { worker, run: worker.run() };
      };
      const begun = (count: number) => eventually(`${count} jobs`, () => fixture.begun.length >= count);
      return { backend, producer, fixture, consumers, fill, ready, start, begun };
    }

    it('gets a job on its last queue without polling', async () => {
      const { backend, consumers, fill, start, begun } = await open();
      start({ concurrency: 2 });
      await consumers(1, 1, 1);
      const reserve = vi.spyOn(backend, 'reserve');
      await fill('low', 1);
      await begun(1);
      expect(reserve).not.toHaveBeenCalled();
    });

    it.each([1, 10])(
      'drains backlogs in the order of its list, at concurrency %i',
      needsPromptCounts,
      async (concurrency) => {
        const { fixture, fill, start, begun } = await open();
        await Promise.all(QUEUES.map((queue) => fill(queue, 50)));
        start({ concurrency });
        await begun(150);
        for (const [rank, queue] of QUEUES.entries()) {
          expect(fixture.begun.filter((label) => label.startsWith(queue))).toEqual(labels(queue, 50));
          // Only the jobs that the broker has already sent can be overtaken.
          expect(fixture.begun.indexOf(`${queue} 0`)).toBeGreaterThanOrEqual(rank * 50 - concurrency);
        }
      },
    );

    it(
      'starts no job that it holds while an earlier queue has a backlog, even if a delivery is slow',
      needsPromptCounts,
      async () => {
        const { backend, fixture, consumers, fill, start, begun } = await open();
        const consume = backend.consume.bind(backend);
        let deliveries = 0;
        vi.spyOn(backend, 'consume').mockImplementation((queue, options) =>
          consume(queue, {
            ...options,
            onItem(...item) {
              if (queue === 'high' && (deliveries += 1) === 3) setTimeout(options.onItem, 400, ...item);
              else options.onItem(...item);
            },
          }),
        );
        const gate = deferred();
        fixture.handler = () => gate.promise;
        start();
        await consumers(1, 1, 1);
        // A confirmed job may not have reached the worker yet. This one shows it that the queue is in use.
        await fill('high', 1);
        await begun(1);
        await Promise.all([fill('low', 3), fill('high', 20)]);
        gate.resolve();
        await begun(24);
        // The backlog ends when the broker sends its last job, which a quorum queue may report before the job arrives.
        expect(fixture.begun.slice(1, 20).filter((label) => !label.startsWith('high'))).toEqual([]);
      },
    );

    it('lets the queues take turns if it has no list', async () => {
      const { fixture, fill, start, begun } = await open();
      fixture.handler = () => sleep(1);
      await Promise.all(QUEUES.map((queue) => fill(queue, 150)));
      start({ concurrency: 4, queuesTakeTurns: true });
      await begun(150);
      for (const queue of QUEUES) {
        expect(fixture.begun.filter((label) => label.startsWith(queue)).length).toBeGreaterThan(10);
      }
    });

    it('leaves jobs to other workers while it is busy, and they lose no attempt', async () => {
      const { fixture, producer, consumers, fill, ready, start, begun } = await open();
      const gate = deferred();
      fixture.handler = () => gate.promise;
      start();
      await consumers(1, 1, 1);
      await Promise.all(QUEUES.map((queue) => fill(queue, 2)));
      await begun(1);
      await ready(5);
      const attempts: number[] = [];
      producer.handler = (delivery) => void attempts.push(delivery.attempts);
      await producer.worker({ queues: QUEUES, maxJobs: 5 }).run();
      expect(attempts).toEqual([1, 1, 1, 1, 1]);
      gate.resolve();
      await consumers(1, 1, 1);
    });

    it('requeues the jobs without a slot when it stops', async () => {
      const { fixture, consumers, fill, ready, start, begun } = await open();
      const gate = deferred();
      fixture.handler = () => gate.promise;
      const { worker, run } = start({ concurrency: 2 });
      await consumers(1, 1, 1);
      await Promise.all(QUEUES.map((queue) => fill(queue, 3)));
      await begun(2);
      worker.stop();
      await ready(7);
      gate.resolve();
      expect(await run).toMatchObject({ exitCode: 0 });
      expect(fixture.begun.length).toBe(2);
    });

    it.each([
      [23, { maxJobs: 23 }],
      [1, { once: true }],
    ])('runs exactly %i jobs with %o', async (count, options) => {
      const { fixture, fill, ready, start } = await open();
      await Promise.all(QUEUES.map((queue) => fill(queue, 20)));
      const { run } = start({ concurrency: 4, queuesTakeTurns: true, ...options });
      expect(await run).toMatchObject({ exitCode: 0 });
      expect(fixture.begun.length).toBe(count);
      await ready(60 - count);
    });

    it.each([false, true])(
      'prefetches, and runs every job after a lost connection (queues take turns: %s)',
      async (queuesTakeTurns) => {
        const wire = await openWire(vhost.url);
        const { fixture, fill, ready, start } = await open([], new URL(wire.through(vhost.url)));
        const consume = vi.spyOn(fixture.backend, 'consume');
        const isPrefetching = (): boolean => consume.mock.calls.some(([, { prefetch }]) => prefetch > 2);
        let running = 0;
        let most = 0;
        fixture.handler = async () => {
          most = Math.max(most, (running += 1));
          if (fixture.begun.length === 200) wire.cut();
          await sleep(1);
          running -= 1;
        };
        await Promise.all(QUEUES.map((queue) => fill(queue, 100)));
        const { worker, run } = start({ concurrency: 2, prefetch: 60, queuesTakeTurns });
        await eventually('every job', () => new Set(fixture.begun).size === 300);
        await ready(0);
        worker.stop();
        expect(await run).toMatchObject({ exitCode: 0 });
        expect([most, isPrefetching()]).toEqual([2, true]);
      },
    );

    it('keeps the concurrency of a queue, and goes on with the others', async () => {
      const { fixture, consumers, fill, start, begun } = await open();
      const gate = deferred();
      fixture.handler = (_, { label }) => (label.startsWith('high') ? gate.promise : undefined);
      start({ concurrency: 5, concurrencyByQueue: new Map([['high', 2]]) });
      await consumers(1, 1, 1);
      await fill('high', 5);
      await fill('low', 30);
      await begun(32);
      expect(fixture.begun.filter((label) => label.startsWith('high'))).toEqual(labels('high', 2));
      gate.resolve();
      await begun(35);
    });

    it('polls a queue with limits, and consumes from the others', async () => {
      let permits = 0;
      let wake = (): void => undefined;
      const limits: Feature = {
        fetchLimit(queue, onPermits) {
          if (queue !== 'high') return undefined;
          wake = onPermits;
          return {
            idlePollMs: 50,
            acquire(wanted) {
              const granted = Math.min(wanted, permits);
              permits -= granted;
              return granted;
            },
            release: (count, reason) => void (permits += reason === 'unused' ? count : 0),
          };
        },
      };
      const { fixture, consumers, fill, ready, start, begun } = await open([limits]);
      await fill('high', 5);
      start({ concurrency: 4 });
      await consumers(0, 1, 1);
      await fill('low', 1);
      await begun(1);
      permits = 2;
      wake();
      await begun(3);
      await ready(3);
      expect(fixture.begun).toEqual(['low 0', ...labels('high', 2)]);
    });

    it('reports one outage while a later queue keeps failing', async () => {
      const { backend, fixture, consumers, start } = await open();
      const reserve = backend.reserve.bind(backend);
      let failures = 0;
      vi.spyOn(backend, 'reserve').mockImplementation((queues, limit) =>
        queues.includes('low') && (failures += 1) <= 2
          ? Promise.reject(new ServerRefused('The node of the queue is down.'))
          : reserve(queues, limit),
      );
      start();
      await consumers(1, 1, 1);
      expect(fixture.logged('worker.connection-lost').length).toBe(1);
    });

    it('reports a lost connection once, and consumes again', async () => {
      const wire = await openWire(vhost.url);
      const { fixture, consumers, fill, start, begun } = await open([], new URL(wire.through(vhost.url)));
      start();
      await consumers(1, 1, 1);
      wire.cut();
      await eventually('the reconnect', () => fixture.logged('worker.connection-restored').length > 0);
      await consumers(1, 1, 1);
      await fill('low', 1);
      await begun(1);
      expect(fixture.logged('worker.connection-lost').length).toBe(1);
    });
  },
);
