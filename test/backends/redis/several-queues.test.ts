import { describe, expect, it, onTestFinished } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import type { ReservedItem } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { freePorts } from '../../support/network/free-port.mjs';
import {
  clientOf,
  idOf,
  newJob,
  newPrefix,
  openRedis,
  privateRedis,
  privateCluster,
} from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { documentedPermissions } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const QUEUES = ['a', 'b', 'c'];

async function ack(backend: RedisBackend, items: readonly ReservedItem[]): Promise<string[]> {
  const outcomes = await backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
  return outcomes.map(({ status }) => status);
}

/** Drains three queues, with each reserve sent in the same tick as the acks of the one before. */
async function expectDrainedInOrder(backend: RedisBackend): Promise<void> {
  const jobs = QUEUES.flatMap((queue) => [1, 2, 3].map(() => newJob({ queue })));
  await backend.store(jobs.toSorted((x, y) => y.queue.localeCompare(x.queue)));
  const ids: string[] = [];
  let items: readonly ReservedItem[] = [];
  do {
    const [statuses, next] = await Promise.all([ack(backend, items), backend.reserve(QUEUES, 4)]);
    expect(statuses).toEqual(items.map(() => 'applied'));
    items = next;
    ids.push(...items.map(idOf));
  } while (items.length > 0);
  expect(ids).toEqual(jobs.map(({ id }) => id));
  expect(await backend.queues()).toEqual([]);
}

describe.runIf(isTested('redis'))('a reserve of several queues', () => {
  it('is one request for 100 queues, with the acks of each', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const queues = Array.from({ length: 100 }, (_, n) => `q${n}`);
    await backend.store(['q99', 'q99', 'q50', 'q3'].map((queue) => newJob({ queue })));
    const items = await backend.reserve(queues, 3);
    expect(items.map(({ queue }) => queue)).toEqual(['q3', 'q50', 'q99']);
    const ran = recordScripts();
    const [statuses, next] = await Promise.all([ack(backend, items), backend.reserve(queues, 3)]);
    expect(statuses).toEqual(['applied', 'applied', 'applied']);
    expect(next.map(({ queue }) => queue)).toEqual(['q99']);
    expect(ran()).toHaveLength(1);
  });

  it('works with the documented permissions on a full server', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'queue', ...documentedPermissions().rules);
    const backend = await openRedis({ url: server.url.replace('//', '//queue:hunter2@') });
    await expectDrainedInOrder(backend);
    await backend.store([newJob({ queue: 'b' }), { ...newJob({ queue: 'c' }), group: 'g' }]);
    await client.config('SET', 'maxmemory', '1');
    expect(await backend.reserve(QUEUES, 5)).toHaveLength(2);
    expect(await client.acl('LOG')).toEqual([]);
  });

  it('applies to each queue its own limits, groups and pause', async () => {
    const limits = { a: { concurrency: 1 }, c: { perGroup: { concurrency: 1 } } };
    const backend = await openRedis({ prefix: newPrefix().prefix, limits });
    const queues = [...QUEUES, 'paused', 'plain'];
    const jobs = queues.flatMap((queue) => [newJob({ queue }), newJob({ queue })]);
    await backend.store(jobs.map((job) => (['b', 'c'].includes(job.queue) ? { ...job, group: 'g' } : job)));
    await backend.pauseQueue('paused');
    const items = await backend.reserve(queues, 20);
    expect(items.map(({ queue }) => queue)).toEqual(['a', 'b', 'b', 'c', 'plain', 'plain']);
    const [, next] = await Promise.all([ack(backend, items), backend.reserve(queues, 20)]);
    expect(next.map(({ queue }) => queue)).toEqual(['a', 'c']);
  });

  it('lets a waiting worker wake for a delayed job or a rate of any queue, long before its next poll', async () => {
    const limits = { c: { rate: { max: 1, perSeconds: 0.05 } } };
    const backend = await openRedis({ prefix: newPrefix().prefix, limits, idlePollSeconds: 3_600 });
    const wait = { timeoutMs: 3_600_000, limit: 1, signal: new AbortController().signal };
    for (const jobs of [
      [newJob({ queue: 'b', delaySeconds: 0.2 })],
      [1, 2, 3].map(() => newJob({ queue: 'c' })),
    ]) {
      await backend.store(jobs);
      const ids: string[] = [];
      while (ids.length < jobs.length) {
        const items = await backend.reserve(QUEUES, 5);
        if (items.length === 0) await backend.waitForWork(QUEUES, wait);
        ids.push(...items.map(idOf));
      }
      expect(ids).toEqual(jobs.map(({ id }) => id));
    }
  });

  it('returns the jobs and applies the acks that precede a broken queue, and then reports it', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await backend.store(['a', 'a', 'b'].map((queue) => newJob({ queue })));
    const first = await backend.reserve(QUEUES, 1);
    await client.set(queueKey(prefix, 'b', 'running'), 'no hash');
    const [statuses, second] = await Promise.all([ack(backend, first), backend.reserve(QUEUES, 5)]);
    expect([statuses, second.map(({ queue }) => queue)]).toEqual([['applied'], ['a']]);
    await expect(backend.reserve(QUEUES, 5)).rejects.toThrow('WRONGTYPE');
    expect(await client.llen(queueKey(prefix, 'b', 'pending'))).toBe(1);
  });

  it('works on a sharded server behind an ordinary client', async () => {
    const server = await privateRedis([
      '--cluster-enabled',
      'yes',
      '--cluster-port',
      String((await freePorts(1))[0]),
    ]);
    const client = clientOf(server);
    await client.call('cluster', 'addslotsrange', 0, 16_383);
    await waitFor('the cluster', async () => (await client.cluster('INFO')).includes('cluster_state:ok'));
    await expectDrainedInOrder(await openRedis({ url: server.url }));
    expect(await client.info('errorstats')).toContain('CROSSSLOT:count=1\r');
  });
});

describe.runIf(isTested('redis-cluster'))('a reserve of several queues on a cluster', () => {
  it('keeps their order and applies their acks', async () => {
    const cluster = await privateCluster();
    await expectDrainedInOrder(await openRedis({ cluster: { nodes: cluster.nodes } }));
  });
});

describe.runIf(isTested('redis')).each([[['mail']], [['other', 'mail']]])('idle workers of %j', (queues) => {
  /** Starts three workers that have heard of a first job. They never poll without a reason. */
  async function idleWorkers() {
    const server = await privateRedis();
    const client = clientOf(server);
    const open = () => openRedis({ url: server.url, idlePollSeconds: 3_600 });
    const [pusher, ...workers] = [await open(), await open(), await open(), await open()] as const;
    const stop = new AbortController();
    onTestFinished(() => stop.abort());
    const wait = (worker: RedisBackend) =>
      worker.waitForWork(queues, { timeoutMs: 3_600_000, limit: 5, signal: stop.signal });
    // The subscription ends the first wait.
    for (const worker of workers) await wait(worker);
    const messages: string[] = [];
    await client.on('message', (_, message) => messages.push(message)).subscribe('kinetis_queue:hints');
    for (const worker of workers) await worker.reserve(queues, 5);
    await Promise.all([...workers.map(wait), pusher.store([newJob()])]);
    await waitFor('the notification', () => messages.at(-1) === 'mail');
    messages.length = 0;
    return { pusher, workers, wait, messages };
  }

  it('pick up the next job although the worker that announced the queue has died', async () => {
    const { pusher, workers, wait, messages } = await idleWorkers();
    const [announcer, other] = workers;
    expect(await announcer.reserve(queues, 5)).toHaveLength(1);
    await waitFor('the announcement', () => messages.length > 0);
    expect(messages[0]).toMatch(/^@/);
    await announcer.close();
    await other.reserve(queues, 5);
    await Promise.all([wait(other), pusher.store([newJob()])]);
    expect(await other.reserve(queues, 5)).toHaveLength(1);
  });

  it.each([
    ['ready', 0, 1],
    ['delayed', 0.05, 5],
  ])('pick up a %s job that another worker has left behind', async (_, delaySeconds, limit) => {
    const { pusher, workers, wait } = await idleWorkers();
    const [announcer, other] = workers;
    await pusher.store([newJob({ delaySeconds })]);
    let { length } = await announcer.reserve(queues, limit);
    while (length < 2) {
      await wait(other);
      length += (await other.reserve(queues, 5)).length;
    }
    expect(await pusher.count('mail')).toMatchObject({ reserved: 2 });
  });
});
