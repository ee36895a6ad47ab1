import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import type { NewJob, ReservedItem } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { idOf, newJob, newPrefix, openRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { keysOf } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

type Shape = Parameters<typeof newJob>[0];

const LARGE = { args: { text: 'x'.repeat(5_000) } };

function keyed(shape: Shape = {}): NewJob {
  const job = newJob(shape);
  return { ...job, header: { ...job.header, uniqueKey: createHash('sha256').update(job.id).digest('hex') } };
}

function tracked(shape: Shape = {}): NewJob {
  const job = newJob(shape);
  const body = JSON.stringify({ ...JSON.parse(job.body), track: {}, requires: ['track'] });
  return { ...job, body, header: { ...job.header, v: 2 } };
}

function many(length: number, create: (index: number) => NewJob): NewJob[] {
  return Array.from({ length }, (_, index) => create(index));
}

async function drain(backend: RedisBackend, batch: number): Promise<string[]> {
  const ids: string[] = [];
  for (let items; (items = await backend.reserve(['mail'], batch)).length > 0;) {
    ids.push(...items.map(idOf));
    await backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
  }
  return ids;
}

async function browse(backend: RedisBackend, limit: number): Promise<string[]> {
  const ids: string[] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await backend.listJobs({ queue: 'mail', state: 'ready', limit, ...(cursor && { cursor }) });
    ids.push(...page.jobs.map(({ id }) => id));
    ({ cursor } = page);
  }
  return ids;
}

describe.runIf(isTested('redis'))('a keyed or tracked job in a long queue', () => {
  it.each([{}, { group: 'a' }])(
    'is found after the ack of an earlier message with its id (%o)',
    async (place) => {
      const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
      for (const job of [tracked(), tracked(LARGE)].map((each) => ({ ...each, ...place }))) {
        await backend.store([job, ...many(1_100, () => newJob({ delaySeconds: 7_200 }))]);
        const [{ receipt }] = await backend.reserve(['mail'], 1);
        await backend.store([{ ...job, delaySeconds: 60 }]);
        await backend.settle([SETTLEMENTS.ack(receipt)]);
        const ran = recordScripts();
        expect(await backend.findJob('mail', job.id)).toMatchObject({ state: 'delayed' });
        expect(ran()).toHaveLength(1);
      }
    },
  );

  it.each<[string, () => NewJob]>([
    ['keyed', () => keyed()],
    ['tracked', () => tracked()],
    ['tracked, with a large body', () => tracked(LARGE)],
    ['keyed, with a priority', () => keyed({ priority: 5 })],
    ['keyed, in a group', () => ({ ...keyed(), group: 'a b' })],
    ['tracked, in a group, with a large body', () => ({ ...tracked(LARGE), group: 'a b' })],
  ])('needs no scan in any state: %s', async (_, create) => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const job = create();
    const { id, header } = job;
    await backend.store([job]);
    await backend.store(many(1_100, () => newJob({ delaySeconds: 7_200 })));
    async function inOneScript<T>(call: () => Promise<T>): Promise<T> {
      const ran = recordScripts();
      const result = await call();
      expect(ran()).toHaveLength(1);
      return result;
    }
    async function expectState(state: string | null): Promise<void> {
      const expected = state && expect.objectContaining({ id, state, body: job.body });
      expect(await inOneScript(() => backend.findJob('mail', id))).toEqual(expected);
      const { uniqueKey } = header;
      if (uniqueKey) expect(await inOneScript(() => backend.findByKey('mail', uniqueKey))).toEqual(expected);
    }
    const reserve = async () => ((await backend.reserve(['other', 'mail'], 1))[0] as ReservedItem).receipt;

    await expectState('ready');
    expect(await inOneScript(() => backend.rescheduleJob('mail', id, { delaySeconds: 60 }))).toBe(true);
    await expectState('delayed');
    expect(await inOneScript(() => backend.promoteJob('mail', id))).toBe(true);
    await expectState('ready');
    const receipt = await reserve();
    await expectState('reserved');
    expect(await inOneScript(() => backend.removeJob('mail', id))).toBe(false);
    await backend.settle([SETTLEMENTS.defer(receipt)]);
    await expectState('delayed');
    await backend.promoteJob('mail', id);
    await backend.settle([SETTLEMENTS.release(await reserve())]);
    await expectState('ready');
    await backend.settle([SETTLEMENTS.fail(await reserve())]);
    await expectState(null);
    await backend.retryFailed(id, 'mail');
    await expectState('ready');
    await backend.settle([SETTLEMENTS.ack(await reserve())]);
    await expectState(null);
    await backend.store([{ ...job, delaySeconds: 60 }]);
    await expectState('delayed');
    expect(await inOneScript(() => backend.removeJob('mail', id))).toBe(true);
    await expectState(null);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, delayed: 1_100, reserved: 0 });
  });

  it('needs no scan among jobs with exactly its due time', async () => {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    const jobs = many(20, () => keyed({ delaySeconds: 60 }));
    await backend.store(jobs);
    const delayed = queueKey(prefix, 'mail', 'delayed');
    const scores = (await client.zrange(delayed, 0, -1, 'WITHSCORES')).filter((_, index) => index % 2 === 1);
    const others = many(2_000, () => keyed()).map(
      ({ id, header }) => `q1|1|0|0|0|0||0|0|${header.uniqueKey}|${id}|0|||{}`,
    );
    await client.zadd(delayed, ...others.flatMap((member, index) => [scores[index % 2] as string, member]));
    const ran = recordScripts();
    for (const { id } of jobs) expect(await backend.removeJob('mail', id)).toBe(true);
    expect(ran()).toHaveLength(jobs.length);
  });
});

describe.runIf(isTested('redis'))('keyed, tracked and plain jobs in one queue', () => {
  it.each([1, 7, 100])(
    'are listed and delivered in the order of their pushes, %i at a time',
    async (batch) => {
      const { prefix, client } = newPrefix();
      const backend = await openRedis({ prefix });
      const jobs = many(60, (index) =>
        ([keyed, newJob, newJob, tracked, keyed][(index * index) % 7] ?? newJob)(),
      );
      const [first, last] = [keyed({ priority: 1 }), newJob({ priority: -1 })];
      await backend.store([last, ...jobs.slice(0, 30)]);
      for (const job of [...jobs.slice(30), first]) await backend.store([job]);
      const ids = [first, ...jobs, last].map(({ id }) => id);
      expect(await browse(backend, batch)).toEqual(ids);
      expect(await drain(backend, batch)).toEqual(ids);
      expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([queueKey(prefix, 'mail', 'place')]);
    },
  );

  it('keep their order when a filter clears thousands of jobs between them', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const aged = (job: NewJob): NewJob => ({
      ...job,
      body: job.body.replace(/"pushedAt":"\d+/, '"pushedAt":"2001'),
    });
    const isOld = (index: number): boolean => index % 3 === 1 && index < 2_500;
    const jobs = many(4_000, (index) => (index % 2 === 0 && index > 1_200 ? keyed() : newJob()));
    const stored = jobs.map((job, index) => (isOld(index) ? aged(job) : job));
    for (const from of [0, 1_000, 2_000, 3_000]) await backend.store(stored.slice(from, from + 1_000));
    const kept = jobs.filter((_, index) => !isOld(index)).map(({ id }) => id);
    expect(await backend.clearMatching('mail', { pushedBefore: new Date('2002-01-01') })).toBe(
      4_000 - kept.length,
    );
    expect(await browse(backend, 500)).toEqual(kept);
    expect(await drain(backend, 500)).toEqual(kept);
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
  });
});

describe.runIf(isTested('redis'))('in the data of a version that knew no locators', () => {
  it.each(['missing', 'stale'])('a job whose locator is %s is found by a scan', async (kind) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const job = keyed({ delaySeconds: 60 });
    await backend.store([job, ...many(1_100, () => newJob({ delaySeconds: 60 }))]);
    const [member] = await client.zpopmin(queueKey(prefix, 'mail', 'delayed'));
    await client.lpush(queueKey(prefix, 'mail', 'pending'), member as string);
    if (kind === 'missing') await client.del(queueKey(prefix, 'mail', 'locators'));
    expect(await backend.findByKey('mail', job.header.uniqueKey as string)).toMatchObject({
      id: job.id,
      state: 'ready',
    });
    expect(await backend.rescheduleJob('mail', job.id, { delaySeconds: 0.001 })).toBe(true);
    expect(idOf(await waitFor('the job', async () => (await backend.reserve(['mail'], 9))[0]))).toBe(job.id);
  });
});

describe.runIf(isTested('redis'))('the ack of a tracked job that is sent with a reserve', () => {
  it.each([[['mail']], [['other', 'mail']]])(
    'of %j ends the job without a scan or a leftover',
    async (queues) => {
      const { prefix, client } = newPrefix();
      const { backend, recordScripts } = await openRecordedRedis(prefix);
      const jobs = many(1_100, () => tracked());
      await backend.store([...jobs, ...many(400, () => tracked())]);
      async function ackWithReserve(items: readonly ReservedItem[]): Promise<readonly ReservedItem[]> {
        const acks = items.map(({ receipt }) => SETTLEMENTS.ack(receipt));
        return (await Promise.all([backend.settle(acks), backend.reserve(queues, 400)]))[1];
      }
      const first = await backend.reserve(queues, 1);
      const ran = recordScripts();
      let items = await ackWithReserve(first);
      expect(await backend.findJob('mail', jobs[0]?.id as string)).toBeNull();
      expect(ran()).toHaveLength(2);
      while (items.length > 0) items = await ackWithReserve(items);
      expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
    },
  );
});

describe.runIf(isTested('redis'))('the ack of a keyed job', () => {
  it('frees the key although a reserve is sent in the same tick', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const job = keyed();
    await backend.store([job]);
    const acks = (await backend.reserve(['mail'], 1)).map(({ receipt }) => SETTLEMENTS.ack(receipt));
    await Promise.all([backend.settle(acks), backend.reserve(['mail'], 1)]);
    expect(await backend.store([{ ...newJob(), header: job.header }])).toEqual([{ status: 'applied' }]);
  });
});

describe.runIf(isTested('redis'))('locators', () => {
  it('are not stored for other jobs', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const grouped = newJob();
    await backend.store([
      newJob({ args: { track: 1 }, priority: 1 }),
      newJob({ args: { ...LARGE.args, track: 1 } }),
      newJob({ delaySeconds: 60 }),
      { ...grouped, group: 'a', header: { ...grouped.header, v: 2 } },
    ]);
    const items = await backend.reserve(['mail'], 9);
    await backend.settle(items.map(({ receipt }) => SETTLEMENTS.release(receipt)));
    expect(await client.exists(queueKey(prefix, 'mail', 'locators'))).toBe(0);
  });

  it('stop no job if their key has the wrong type', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await client.sadd(queueKey(prefix, 'mail', 'locators'), 'a stranger');
    const job = keyed({ delaySeconds: 60 });
    await backend.store([job]);
    expect(await backend.promoteJob('mail', job.id)).toBe(true);
    expect(await drain(backend, 1)).toEqual([job.id]);
  });
});
