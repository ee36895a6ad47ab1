import type { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import { notificationChannel } from '../../../lib/backends/redis/keyspace.js';
import type { ReservedItem } from '../../../lib/contract/index.js';
import type { RedisOptions } from '../../../lib/redis.js';
import {
  clientOf,
  idOf,
  newJob,
  openRedis,
  privateRedis,
  privateCluster,
} from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { withTimersStopped } from '../../support/time.js';

const LONG = { timeoutMs: 60_000, limit: 1, signal: new AbortController().signal };

/** Polls and waits, as an idle worker does, until it gets a job. */
async function next(backend: RedisBackend): Promise<ReservedItem> {
  for (;;) {
    const [item] = await backend.reserve(['mail'], 1);
    if (item !== undefined) return item;
    await backend.waitForWork(['mail'], LONG);
  }
}

/** Starts the subscription of a worker. */
async function listen(worker: RedisBackend): Promise<void> {
  await worker.waitForWork(['mail'], { ...LONG, timeoutMs: 1 });
}

/** A push of another process ends the wait of a worker. Timers stand still, so the worker cannot find the job by polling. */
async function expectWoken(worker: RedisBackend, options: RedisOptions): Promise<void> {
  const pusher = await openRedis(options);
  await pusher.connect();
  const job = newJob();
  onTestFinished(() => void vi.useRealTimers());
  await withTimersStopped(async () => {
    expect(await worker.reserve(['mail'], 1)).toEqual([]);
    await Promise.all([worker.waitForWork(['mail'], LONG), pusher.store([job])]);
  });
  expect((await worker.reserve(['mail'], 1)).map(idOf)).toEqual([job.id]);
}

/** The number of subscribers to notifications. */
async function listenersOn(client: Redis): Promise<number> {
  const channel = notificationChannel('kinetis_queue');
  return Number(((await client.pubsub('NUMSUB', channel)) as unknown[])[1]);
}

async function setUp() {
  const server = await privateRedis();
  const client = clientOf(server);
  const [pusher, worker] = [await openRedis({ url: server.url }), await openRedis({ url: server.url })];
  return { url: server.url, client, pusher, worker, listeners: () => listenersOn(client) };
}

describe.runIf(isTested('redis'))('an idle worker', () => {
  it('is notified of a push by another process', async () => {
    const { url, worker, listeners } = await setUp();
    await listen(worker);
    await waitFor('the worker to listen', async () => (await listeners()) === 1);
    await expectWoken(worker, { url });
  });

  it('runs a delayed job when it is due, with nothing else pushed', async () => {
    const { pusher, worker, listeners } = await setUp();
    const coming = next(worker);
    await waitFor('the worker to listen', async () => (await listeners()) === 1);
    const job = newJob({ delaySeconds: 0.3 });
    const pushedAt = Date.now();
    await pusher.store([job]);
    expect(idOf(await coming)).toBe(job.id);
    expect(Date.now() - pushedAt).toBeGreaterThanOrEqual(299);
  });

  it('continues when its subscriber is killed, and subscribes again', async () => {
    const { url, client, pusher, worker, listeners } = await setUp();
    const coming = next(worker);
    await waitFor('the worker to listen', async () => (await listeners()) === 1);
    await client.call('client', 'KILL', 'TYPE', 'pubsub');
    const job = newJob();
    await pusher.store([job]);
    expect(idOf(await coming)).toBe(job.id);
    await waitFor('the worker to listen again', async () => (await listeners()) === 1);
    await expectWoken(worker, { url });
  });

  it.each(['request', 'answer'] as const)(
    'subscribes again when its new subscription is lost too: the %s',
    async (part) => {
      const server = await privateRedis();
      const client = clientOf(server);
      const reader = () => (chunk: Buffer) => {
        const writes = /subscribe/i.test(chunk.toString('latin1'));
        return { writes, commits: writes };
      };
      const wire = await TcpProxy.open({ host: '127.0.0.1', port: server.port, reader });
      onTestFinished(() => wire.close());
      const worker = await openRedis({ url: `redis://127.0.0.1:${wire.port}` });
      const listens = async (): Promise<boolean> => (await listenersOn(client)) === 1;
      await listen(worker);
      await waitFor('the worker to listen', listens);
      const lost = wire.lose(part);
      wire.cut();
      await lost;
      await waitFor('the worker to listen again', listens);
      await expectWoken(worker, { url: server.url });
    },
  );

  it('renews its subscription regularly, because it can be lost unnoticed', async () => {
    const { client, worker } = await setUp();
    const subscriptions = async (): Promise<number> =>
      Number(/cmdstat_subscribe:calls=(\d+)/.exec(await client.info('commandstats'))?.[1] ?? 0);
    await listen(worker);
    await waitFor('the worker to listen', async () => (await subscriptions()) === 1);
    const later = performance.now() + 60_000;
    vi.spyOn(performance, 'now').mockImplementation(() => later);
    onTestFinished(() => void vi.restoreAllMocks());
    await waitFor('another subscription', async () => {
      await listen(worker);
      return (await subscriptions()) >= 2;
    });
  });

  it('gets few notifications for one queue, however many jobs are pushed, and none for a delayed job', async () => {
    const { client, pusher } = await setUp();
    const heard: string[] = [];
    const listener = client.duplicate();
    listener.on('message', (_channel, queue: string) => heard.push(queue));
    await listener.subscribe(notificationChannel('kinetis_queue'));
    await pusher.store([newJob({ queue: 'later', delaySeconds: 60 })]);
    await withTimersStopped(async () => {
      for (let count = 0; count < 200; count += 1) await pusher.store([newJob()]);
    });
    await pusher.store([newJob({ queue: 'last' })]);
    await waitFor('the last hint', () => heard.includes('last'));
    listener.disconnect();
    expect(heard).toEqual(['mail', 'last']);
  });
});

describe.runIf(isTested('redis-cluster'))('an idle worker of a cluster', () => {
  it('subscribes again when its subscriber is killed', async () => {
    const cluster = await privateCluster();
    const masters = cluster.client.nodes('master');
    const worker = await openRedis({ cluster: { nodes: cluster.nodes } });
    await listen(worker);
    const listening = async (): Promise<boolean> =>
      (await Promise.all(masters.map(listenersOn))).reduce((sum, count) => sum + count) === 1;
    await waitFor('the worker to listen', listening);
    for (const master of masters) await master.call('client', 'KILL', 'TYPE', 'pubsub');
    await waitFor('the worker to listen again', listening);
    await expectWoken(worker, { cluster: { nodes: cluster.nodes } });
  });
});
