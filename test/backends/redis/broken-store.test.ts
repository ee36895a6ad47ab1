import { describe, expect, it } from 'vitest';
import { queueKey, type QueueKey } from '../../../lib/backends/redis/keyspace.js';
import {
  type NewJob,
  OutcomeUnknown,
  type QueuedJob,
  ServerRefused,
  type Settlement,
} from '../../../lib/contract/index.js';
import { createConnection } from '../../../lib/module/features.js';
import { waitFor } from '../../support/eventually.js';
import { clientOf, idOf, newJob, newPrefix, openRedis, privateRedis } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';

/** The keys that each transition writes to, which can therefore break it. */
const inTheWay: readonly QueueKey[] = [
  'pending',
  'delayed',
  'leased',
  'running',
  'prioritized',
  'place',
  'bodies',
];

describe.runIf(isTested('redis'))('a key of the wrong type', () => {
  it.each(inTheWay)(
    '%s: nothing moves while it is there, and everything continues when it is fixed',
    async (key) => {
      const { prefix, client } = newPrefix();
      const backend = await openRedis({ prefix });
      const broken = queueKey(prefix, 'mail', key);
      const aside = queueKey(prefix, 'mail', 'aside' as QueueKey);
      const jobs = [newJob(), newJob({ priority: 5 }), newJob({ args: { text: 'x'.repeat(5_000) } })];
      await backend.store(jobs);
      const isThere = (await client.exists(broken)) === 1;
      if (isThere) await client.rename(broken, aside);
      // None of the keys is a set.
      await client.sadd(broken, 'a stranger');
      await expect(backend.reserve(['mail'], 10)).rejects.toBeInstanceOf(ServerRefused);
      const [outcome] = await backend.store([newJob()]);
      // A plain push writes nothing else.
      const isOfStore = key === 'pending';
      expect(outcome?.status).toBe(isOfStore ? 'refused' : 'applied');
      const [prioritized] = await backend.store([newJob({ priority: 5 })]);
      const isOfBoth = key !== 'leased' && key !== 'running';
      expect(prioritized?.status).toBe(isOfBoth ? 'refused' : 'applied');
      await client.del(broken);
      if (isThere) await client.rename(aside, broken);
      const items = await backend.reserve(['mail'], 10);
      expect(items).toHaveLength(3 + (isOfStore ? 0 : 1) + (isOfBoth ? 0 : 1));
      expect(items.map(idOf)).toEqual(expect.arrayContaining(jobs.map(({ id }) => id)));
    },
  );

  it.each(['failed', 'failed-index', 'unique', 'delayed'] as const)(
    '%s: a settlement is refused, its delivery stays current and can be settled when it is fixed',
    async (key) => {
      const { prefix, client } = newPrefix();
      const backend = await openRedis({ prefix });
      await backend.store([newJob()]);
      const [item] = await backend.reserve(['mail'], 1);
      const broken = queueKey(prefix, 'mail', key);
      await client.sadd(broken, 'a stranger');
      const failure = { cause: 'fatal', error: 'Error', message: 'no', stack: null } as const;
      const settlement = { operation: 'fail', receipt: item?.receipt, failure } as const;
      expect((await backend.settle([settlement]))[0]?.status).toBe('refused');
      await client.del(broken);
      expect((await backend.settle([settlement]))[0]?.status).toBe('applied');
      expect((await backend.count('mail')).failed).toBe(1);
    },
  );

  it.each(['leased', 'running'] as const)(
    '%s: an ack is refused, and its delivery can be settled when it is fixed',
    async (key) => {
      const { prefix, client } = newPrefix();
      const backend = await openRedis({ prefix });
      await backend.store([newJob()]);
      const [item] = await backend.reserve(['mail'], 1);
      const broken = queueKey(prefix, 'mail', key);
      const aside = queueKey(prefix, 'mail', 'aside' as QueueKey);
      await client.rename(broken, aside);
      await client.sadd(broken, 'a stranger');
      const ack = { operation: 'ack', receipt: item?.receipt, followUps: [] } as const;
      expect((await backend.settle([ack]))[0]?.status).toBe('refused');
      await client.rename(aside, broken);
      expect((await backend.settle([ack]))[0]?.status).toBe('applied');
    },
  );

  it('is named in the error', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await client.set(queueKey(prefix, 'mail', 'pending'), 'a stranger');
    await expect(backend.reserve(['mail'], 1)).rejects.toThrow(/WRONGTYPE.*prefix/s);
  });
});

describe.runIf(isTested('redis'))('a server at its memory limit', () => {
  const failure = { cause: 'fatal', error: 'Error', message: 'no', stack: null } as const;

  /** Stores the jobs, fills the server, and returns a backend that has not used it yet. */
  async function fullWith(jobs: readonly NewJob[]) {
    const server = await privateRedis();
    await (await openRedis({ url: server.url })).store(jobs);
    await clientOf(server).config('SET', 'maxmemory', '1');
    const backend = await openRedis({ url: server.url });
    await backend.connect();
    return backend;
  }

  it('rejects every kind of push', async () => {
    const backend = await fullWith([]);
    const large = { args: { text: 'x'.repeat(5_000) } };
    for (const shape of [{}, { priority: 1 }, { delaySeconds: 1 }, { uniqueKey: 'a'.repeat(64) }, large]) {
      const [outcome] = await backend.store([newJob(shape)]);
      expect(outcome).toMatchObject({ status: 'refused', error: expect.any(ServerRefused) });
      expect(outcome).toHaveProperty('error.message', expect.stringContaining('OOM'));
    }
    expect(await backend.queues()).toEqual([]);
  });

  it('lets a worker reserve jobs, settle them in every way and recover a lost lease', async () => {
    const backend = await fullWith(Array.from({ length: 5 }, () => newJob()));
    const [a, b, c, d, e] = (await backend.reserve(['mail'], 5)).map(({ receipt }) => receipt);
    const settlements: readonly Settlement[] = [
      { operation: 'extend', receipt: a, seconds: 0.001 },
      { operation: 'release', receipt: b, changes: {}, delaySeconds: 0 },
      { operation: 'defer', receipt: c, changes: { rank: 1_000 }, delaySeconds: 0.001 },
      { operation: 'fail', receipt: d, failure },
      { operation: 'ack', receipt: e, followUps: [newJob()] },
    ];
    for (const settlement of settlements) {
      expect(await backend.settle([settlement]), settlement.operation).toEqual([{ status: 'applied' }]);
    }
    await waitFor('four ready jobs', async () => (await backend.count('mail')).ready === 4);
    expect(await backend.reserve(['mail'], 5)).toHaveLength(4);
  });

  it('continues a chain on a queue that is new', async () => {
    const backend = await fullWith([newJob()]);
    const connection = createConnection({ name: 'default', backend, reporter: console });
    const [job] = await connection.reserve(['mail'], 1);
    await connection.settler.ack(job as QueuedJob, [newJob({ queue: 'next' })]);
    expect(await backend.queues()).toEqual(['next']);
  });

  it('lets an operator pause, promote, retry, flush and clear', async () => {
    const delayed = newJob({ delaySeconds: 600 });
    const first = newJob();
    const backend = await fullWith([first, newJob(), delayed]);
    const items = await backend.reserve(['mail'], 2);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'fail', receipt, failure })));
    await backend.pauseQueue('mail');
    expect(await backend.promoteJob('mail', delayed.id)).toBe(true);
    expect(await backend.retryFailed(first.id)).toBe('retried');
    expect(await backend.count('mail')).toMatchObject({ ready: 2, failed: 1, paused: true });
    await backend.resumeQueue('mail');
    expect(await backend.flushFailed()).toBe(1);
    expect(await backend.clear('mail')).toBe(2);
  });
});

describe.runIf(isTested('redis'))('an error inside a script', () => {
  it('is an error of the server, which does not stop a worker', async () => {
    const server = await privateRedis(['--rename-command', 'LTRIM', '']);
    const backend = await openRedis({ url: server.url });
    await backend.store([newJob()]);
    await expect(backend.reserve(['mail'], 1)).rejects.toBeInstanceOf(OutcomeUnknown);
  });

  it('keeps a settlement from being repeated, which would copy the job each time', async () => {
    const server = await privateRedis(['--rename-command', 'HDEL', '']);
    const backend = await openRedis({ url: server.url });
    await backend.store([newJob()]);
    const [item] = await backend.reserve(['mail'], 1);
    const outcomes = await backend.settle([
      { operation: 'release', receipt: item?.receipt, changes: {}, delaySeconds: 0 },
    ]);
    expect(outcomes).toMatchObject([{ status: 'unknown', safeToRepeat: false }]);
  });
});
