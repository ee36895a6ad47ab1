import type { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import { type NewJob, type ReservedItem, ServerRefused } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { passTime } from '../../support/conformance/redis-time.js';
import { waitFor } from '../../support/eventually.js';
import { clientOf, idOf, newJob, newPrefix, openRedis, privateRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { documentedPermissions, keysOf } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { withTimersStopped } from '../../support/time.js';

const RATE = { max: 1_000, perSeconds: 1 };
const EVERY_LIMIT = {
  mail: { concurrency: 10, rate: RATE, perGroup: { concurrency: 1, rate: RATE, ordered: true } },
};
const ONE_PER_GROUP = { mail: { perGroup: { concurrency: 1 } } };
const LONG_WAIT = { timeoutMs: 60_000, limit: 1, signal: new AbortController().signal };

function inGroup(group: string, shape?: Parameters<typeof newJob>[0]): NewJob {
  return { ...newJob(shape), group };
}

function ack(backend: RedisBackend, items: readonly ReservedItem[]) {
  return backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
}

/** The keys of the queue, except the counter of places and the limits that a worker applied. */
async function keysLeft(client: Redis, prefix = 'kinetis_queue'): Promise<string[]> {
  return (await keysOf(client, `${prefix}:{mail}`)).filter((key) => !/:(place|limits|failed)$/.test(key));
}

/** Completes every job, however long its delay or lease is, and returns their ids. */
async function drain(backend: RedisBackend, client: Redis, prefix = 'kinetis_queue'): Promise<string[]> {
  const ids: string[] = [];
  await backend.retryAllFailed();
  for (;;) {
    await passTime(client, prefix, 600);
    const items = await backend.reserve(['mail'], 100);
    if (items.length === 0) return ids;
    ids.push(...items.map(idOf));
    await ack(backend, items);
  }
}

/** Takes grouped jobs through every operation. */
async function useEverything(backend: RedisBackend, [delayed, removed]: readonly NewJob[]): Promise<void> {
  const [a, b, c, d, plain] = (await backend.reserve(['mail'], 5)).map(({ receipt }) => receipt);
  const outcomes = await backend.settle([
    SETTLEMENTS.extend(a),
    SETTLEMENTS.release(a),
    SETTLEMENTS.defer(b),
    SETTLEMENTS.fail(c),
    { operation: 'ack', receipt: d, followUps: [inGroup('next')] },
    { operation: 'release', receipt: plain, changes: {}, delaySeconds: 0, group: 'regrouped' },
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual(Array(6).fill('applied'));
  await backend.pauseFor('mail', 'a', 60);
  expect(await backend.promoteJob('mail', String(delayed?.id))).toBe(true);
  expect(await backend.removeJob('mail', String(removed?.id))).toBe(true);
  const groups = (await backend.reserve(['mail'], 5)).map(({ group }) => group);
  expect(groups).toEqual(['next', 'regrouped', 'late']);
  expect((await backend.limitStatus('mail', 2)).largestGroups).toEqual(
    expect.arrayContaining([
      { group: 'a', waiting: 1, running: 0, heldBy: 'paused' },
      { group: 'b', waiting: 1, running: 0, heldBy: 'order' },
    ]),
  );
  expect(await backend.count('mail')).toMatchObject({ ready: 1, delayed: 1, reserved: 3, failed: 1 });
  expect((await backend.listJobs({ queue: 'mail', state: 'reserved', limit: 9 })).jobs).toHaveLength(3);
  expect(await backend.clear('mail')).toBe(2);
}

function jobsForEverything(): NewJob[] {
  const large = { args: { text: 'x'.repeat(5_000) }, uniqueKey: 'a'.repeat(64) };
  return [
    inGroup('late', { delaySeconds: 600 }),
    inGroup('late', { delaySeconds: 600 }),
    inGroup('a', large),
    ...['b', 'c', 'd'].map((group) => inGroup(group)),
    newJob(),
  ];
}

describe.runIf(isTested('redis'))('groups and limits on Redis', () => {
  it('need only the permissions of a plain queue', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'queue', ...documentedPermissions().rules);
    const backend = await openRedis({
      url: server.url.replace('//', '//queue:hunter2@'),
      limits: EVERY_LIMIT,
    });
    const jobs = jobsForEverything();
    await backend.store(jobs);
    await useEverything(backend, jobs);
    expect(await drain(backend, client)).toHaveLength(4);
    expect(await keysLeft(client)).toEqual([]);
    expect(await client.acl('LOG')).toEqual([]);
  });

  it('keep working on a full server, which rejects a grouped push', async () => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url, limits: EVERY_LIMIT });
    const jobs = jobsForEverything();
    await backend.store(jobs);
    await clientOf(server).config('SET', 'maxmemory', '1');
    const outcomes = await backend.store([inGroup('rejected')]);
    expect(outcomes).toEqual([{ status: 'refused', error: expect.any(ServerRefused) }]);
    await useEverything(backend, jobs);
  });

  it('use the same keys for any number of groups, and remove them with the last job', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await backend.store([inGroup('first')]);
    const keys = await keysOf(client, prefix);
    await backend.store(Array.from({ length: 300 }, (_, n) => inGroup(`group ${n}`)));
    expect((await keysOf(client, prefix)).sort()).toEqual(keys.sort());
    await backend.pauseFor('mail', 'empty', 5);
    expect(await drain(backend, client, prefix)).toHaveLength(301);
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([`${prefix}:{mail}:place`]);
  });

  it('cost a worker one extra request when it first finds a group, and none before', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const requests: number[] = [];
    for (const job of [newJob(), inGroup('a'), inGroup('b')]) {
      await backend.store([job]);
      const ran = recordScripts();
      expect((await backend.reserve(['mail'], 5)).map(idOf)).toEqual([job.id]);
      requests.push(ran().length);
    }
    expect(requests).toEqual([1, 2, 1]);
  });

  it('free the permit of an ack for the reserve that carries it', async () => {
    const { prefix } = newPrefix();
    const backend = await openRedis({ prefix, limits: { mail: { concurrency: 1, ...ONE_PER_GROUP.mail } } });
    const jobs = [inGroup('a'), inGroup('a')];
    await backend.store(jobs);
    const first = await backend.reserve(['mail'], 5);
    const [outcomes, second] = await Promise.all([ack(backend, first), backend.reserve(['mail'], 5)]);
    expect(outcomes).toEqual([{ status: 'applied' }]);
    expect([...first, ...second].map(idOf)).toEqual(jobs.map(({ id }) => id));
  });

  it('fill a large reserve from a few groups and the plain jobs, in turns', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const many = (count: number, job: () => NewJob) => Array.from({ length: count }, job);
    await backend.store([
      ...many(1_200, () => inGroup('a')),
      ...many(3, () => inGroup('b')),
      ...many(2, newJob),
    ]);
    const groups = (await backend.reserve(['mail'], 1_100)).map(({ group }) => group ?? '-');
    expect(groups.join('')).toBe('ab-ab-ab'.padEnd(1_100, 'a'));
  });

  it('keep groups apart whose names begin alike or contain the separators of a member', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix, limits: ONE_PER_GROUP });
    const groups = ['a', 'a ', 'a|q1|', 'ah', '[a', '(a', '+', '-', '%d.*', 'ä', '😀'];
    await backend.store([...groups, ...groups].map((group) => inGroup(group)));
    for (let round = 0; round < 2; round += 1) {
      const items = await backend.reserve(['mail'], 100);
      expect(items.map(({ group }) => group)).toEqual(groups);
      await ack(backend, items);
    }
  });

  it.each([
    ['group-delayed', 'a stranger'],
    ['group-delayed', '\twithout a group, but long enough'],
    ['group-delayed', 'a\tshort'],
    ['group-ready', 'a\tshort'],
  ])('serve a queue whose %s has the malformed entry %j', async (key, entry) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await backend.store([inGroup('a'), newJob()]);
    await client.zadd(`${prefix}:{mail}:${key}`, 0, entry);
    expect((await backend.listJobs({ queue: 'mail', state: 'ready', limit: 9 })).jobs).toHaveLength(3);
    const items = await backend.reserve(['mail'], 9);
    expect(items.map(({ header }) => header === null).toSorted()).toEqual([false, false, true]);
    await ack(backend, items);
    expect(await keysLeft(client, prefix)).toEqual([]);
  });

  it('report the limits that a worker applied last to a connection without limits', async () => {
    const { prefix } = newPrefix();
    const [worker, tool] = [
      await openRedis({ prefix, limits: { mail: { concurrency: 1 } } }),
      await openRedis({ prefix }),
    ];
    await worker.store([newJob(), newJob()]);
    await worker.reserve(['mail'], 5);
    expect(await tool.limitStatus('mail', 0)).toMatchObject({
      limits: { concurrency: 1 },
      heldBy: 'concurrency',
    });
    await tool.reserve(['mail'], 5);
    expect(await tool.limitStatus('mail', 0)).toMatchObject({ limits: null, heldBy: null });
  });

  it.each([ONE_PER_GROUP, { mail: { concurrency: 1 } }])(
    'wake a waiting worker when another process frees a permit: %j',
    async (limits) => {
      const server = await privateRedis();
      const options = { url: server.url, limits };
      const [first, second] = [await openRedis(options), await openRedis(options)];
      await first.store([inGroup('a'), inGroup('a')]);
      const running = await first.reserve(['mail'], 1);
      await second.waitForWork(['mail'], { ...LONG_WAIT, timeoutMs: 1 });
      const client = clientOf(server);
      await waitFor('the subscriber', async () => (await client.pubsub('CHANNELS')).length === 1);
      onTestFinished(() => void vi.useRealTimers());
      // Timers stand still, so the worker cannot find the job by polling.
      await withTimersStopped(async () => {
        expect(await second.reserve(['mail'], 1)).toEqual([]);
        await Promise.all([second.waitForWork(['mail'], LONG_WAIT), ack(first, running)]);
      });
      expect(await second.reserve(['mail'], 1)).toHaveLength(1);
    },
  );

  it.each(['hset', 'hdel', 'zadd', 'zrem'])(
    'lose no job and block no group if a script ends midway, at %s',
    async (lacking) => {
      const server = await privateRedis();
      const client = clientOf(server);
      await client.acl('SETUSER', 'queue', ...documentedPermissions().rules, `-${lacking}`);
      const whole = await openRedis({ url: server.url, limits: EVERY_LIMIT });
      const lame = await openRedis({
        url: server.url.replace('//', '//queue:hunter2@'),
        limits: EVERY_LIMIT,
      });
      for (const [operation, settlementOf] of Object.entries(SETTLEMENTS)) {
        const jobs = [inGroup('a'), inGroup('a'), inGroup('b', { delaySeconds: 1 })];
        await whole.store(jobs);
        const [item] = await whole.reserve(['mail'], 1);
        await lame.settle([settlementOf(item?.receipt)]);
        await passTime(client, 'kinetis_queue', 600);
        await lame.reserve(['mail'], 5).catch(() => []);
        const expected = jobs.slice(operation === 'ack' ? 1 : 0).map(({ id }) => id);
        expect(await drain(whole, client), operation).toEqual(expect.arrayContaining(expected));
        expect(await keysLeft(client), operation).toEqual([]);
      }
    },
  );
});
