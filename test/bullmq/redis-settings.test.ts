// @module-tag release
import { once } from 'node:events';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { FlowProducer, Queue, QueueEvents, Worker } from '../../lib/bullmq.js';
import { ConnectionFailed } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { waitFor } from '../support/eventually.js';
import { TcpProxy } from '../support/network/tcp-proxy.js';
import { PrivateRedis } from '../support/redis/private-server.js';
import { isTested } from '../support/servers.js';
import { blockEventLoop, msUntil } from '../support/time.js';

function opened(each) {
  onTestFinished(() => each.close(true));
  return each.on('error', () => undefined);
}

async function behindProxy(settings = {}) {
  const server = await PrivateRedis.start();
  const direct = { host: '127.0.0.1', port: server.port };
  const sent = { commands: 0 };
  const reader = () => (chunk) => {
    sent.commands += String(chunk).match(/^\*\d+\r$/gm)?.length ?? 0;
    return { writes: false, commits: false };
  };
  const proxy = await TcpProxy.open({ ...direct, reader });
  onTestFinished(() => proxy.close().then(() => server.remove()));
  const options = () => ({ connection: { ...direct, port: proxy.port, ...settings } });
  return { proxy, direct, sent, options };
}

describe.runIf(isTested('redis'))('with Redis settings', () => {
  test('twenty idle workers share two sockets and their polls, and find a job without a notification', async () => {
    const { proxy, direct, sent, options } = await behindProxy();
    const processor = vi.fn();
    const workers = Array.from({ length: 20 }, (_, n) => opened(new Worker(`q${n}`, processor, options())));
    await Promise.all(workers.map((worker) => worker.waitUntilReady()));
    await sleep(1_000);
    sent.commands = 0;
    await sleep(5_000);
    expect(sent.commands / 5).toBeLessThan(16);
    expect(proxy.connections).toBe(2);
    await opened(new Queue('q7', { connection: direct })).add('a', {}, { delay: 1_200 });
    expect(await msUntil(waitFor('the job', () => processor.mock.calls.length > 0))).toBeLessThan(2_000);
    await Promise.all(workers.map((worker) => worker.close()));
    await waitFor('the sockets to close', () => proxy.connections === 0);
  });

  test('idle QueueEvents share their polls, and hear another process', async () => {
    const { direct, sent, options } = await behindProxy();
    const all = Array.from({ length: 20 }, (_, n) => opened(new QueueEvents(`q${n}`, options())));
    await Promise.all(all.map((events) => events.waitUntilReady()));
    sent.commands = 0;
    await sleep(2_000);
    expect(sent.commands / 2).toBeLessThan(100);
    const heard = once(all[7], 'added');
    await opened(new Queue('q7', { connection: direct })).add('a', {});
    expect(await msUntil(heard)).toBeLessThan(1_500);
  });

  test('an idle worker notices a global rate and its rateLimit()', async () => {
    const { direct, options } = await behindProxy();
    const [queue, processor] = [opened(new Queue('a', { connection: direct })), vi.fn()];
    await opened(new Worker('a', processor, options())).waitUntilReady();
    await sleep(300);
    await queue.setGlobalRateLimit(100, 1_000);
    await sleep(2_500);
    await queue.rateLimit(1_000);
    await queue.add('a', {});
    expect(await msUntil(waitFor('the job', () => processor.mock.calls.length > 0))).toBeGreaterThan(500);
  });

  test.for([{ commandTimeout: 200 }, { enableOfflineQueue: false }])(
    'adds reject and store nothing during a reconnect, with %j',
    async (settings) => {
      const { proxy, options } = await behindProxy(settings);
      const [queue, flows] = [opened(new Queue('a', options())), opened(new FlowProducer(options()))];
      await queue.add('a', {});
      proxy.stall();
      proxy.cut();
      await waitFor('a reconnect', () => proxy.connections > 0);
      const calls = [
        queue.add('a', {}),
        queue.add('a', {}, { jobId: 'one' }),
        flows.add({ name: 'a', queueName: 'a' }),
      ];
      expect(await msUntil(Promise.allSettled(calls))).toBeLessThan(2_000);
      for (const call of calls) await expect(call).rejects.toThrow(ConnectionFailed);
      proxy.heal();
      expect(await waitFor('a call that works', () => queue.count().catch(() => undefined))).toBe(1);
    },
  );

  test.for([
    [{ commandTimeout: 200 }, 'stall'],
    [{ commandTimeout: 200 }, 'down'],
    [{ enableOfflineQueue: false }, 'down'],
  ])('a worker with %j finishes the jobs that end in an outage (%s)', async ([settings, fault]) => {
    const { proxy, direct, options } = await behindProxy(settings);
    const queue = opened(new Queue('a', { connection: direct }));
    await queue.addBulk(
      ['ok', 'retried', 'failed'].map((name) => ({ name, opts: { attempts: name === 'retried' ? 2 : 1 } })),
    );
    const runs: string[] = [];
    const processor = async ({ name }) => {
      if (runs.push(name) > 3) return;
      if (runs.length === 3) proxy[fault]();
      await sleep(100);
      if (name !== 'ok') throw new Error('No.');
    };
    opened(new Worker('a', processor, { ...options(), concurrency: 4 }));
    await waitFor('three jobs', () => runs.length >= 3);
    await sleep(1_200);
    await queue.add('later', {});
    proxy.heal();
    await waitFor(
      'the outcomes',
      async () => (await queue.getJobCountByTypes('completed', 'failed')) === 4,
      15_000,
    );
    expect(runs.toSorted()).toEqual(['failed', 'later', 'ok', 'retried', 'retried']);
    expect(await queue.getFailed()).toMatchObject([{ name: 'failed', failedReason: 'No.', attemptsMade: 1 }]);
    expect((await queue.getCompleted()).find(({ name }) => name === 'retried')).toMatchObject({
      attemptsMade: 2,
      stalledCounter: 0,
    });
  });

  test('commandTimeout counts neither a slow reply that keeps arriving nor a blocked event loop', async () => {
    const { proxy, options } = await behindProxy({ commandTimeout: 400 });
    const queue = opened(new Queue('a', options()));
    const adding = queue.add('a', 'x'.repeat(100_000));
    setImmediate(() => blockEventLoop(600));
    await adding;
    proxy.slow({ delayMs: 0, bytesPerSecond: 80_000, pieceBytes: 2_000 });
    expect(await msUntil(queue.getWaiting())).toBeGreaterThan(400);
  });

  test('connectTimeout ends a handshake that gets no response', async () => {
    const { proxy, options } = await behindProxy({ tls: {}, connectTimeout: 200, maxRetriesPerRequest: 0 });
    proxy.stall();
    const adding = opened(new Queue('a', options())).add('a', {});
    expect(await msUntil(Promise.allSettled([adding]))).toBeLessThan(2_000);
    await expect(adding).rejects.toThrow(ConnectionFailed);
  });
});
