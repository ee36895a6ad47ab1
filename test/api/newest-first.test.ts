import { describe, expect, it, onTestFinished } from 'vitest';
import { countLists, searchNewest } from '../../lib/api/index.js';
import { connectQueue, defineJob } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { BACKENDS } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';

class Work extends defineJob<{ fails?: boolean }>('work') {}
class Tracked extends defineJob<{ fails?: boolean }>('tracked', { track: true }) {}

const queues = ['a', 'b'];
const many = (length: number) => Array.from({ length }, () => new Work({}));
const later = (undo) => onTestFinished(async () => void (await undo()));
const idsOf = ({ jobs }) => jobs.map(({ id }) => id);

async function open(name: keyof typeof BACKENDS) {
  const factory = await BACKENDS[name](later);
  const client = await connectQueue(
    async (context) => Object.assign(await factory(context), { featureOptions: { stateStore: true } }),
    { logger: false },
  );
  onTestFinished(() => client.close());
  const { queue } = client;
  const page = (options = {}) => searchNewest(queue.connection, { queues, ...options });
  /** Reads every page, and calls `between` after each. */
  const walk = async (limit: number, between: (ids: string[]) => Promise<unknown>) => {
    const ids: string[] = [];
    for (let cursor; cursor !== null;) {
      const found = await page({ limit, cursor });
      expect(found.withGaps).toEqual([]);
      ids.push(...idsOf(found));
      cursor = found.cursor;
      await between(ids);
    }
    return ids;
  };
  const counts = () => countLists(queue.connection, queues, (each) => queue.counts(each));
  return { client, queue, page, walk, counts };
}

function laterMillisecond() {
  const now = Date.now();
  return waitFor('the clock', () => Date.now() > now + 1);
}

describe.each((['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis'] as const).filter(isTested))(
  'on %s',
  (name) => {
    it('the jobs of all queues and states are counted and listed newest first, while others arrive', async () => {
      const { client, queue, page, walk, counts } = await open(name);
      for (const Job of [Work, Tracked])
        client.handle(Job, ({ data }) => data.fails && Promise.reject(new Error('no')));
      const ids: string[] = [];
      const push = async (job, options = {}) => {
        await laterMillisecond();
        ids.unshift(await queue.push(job, { queue: queues[ids.length % 2], ...options }));
      };
      const worker = await client.workers.start({ queues, name: 'w1' });
      for (let round = 0; round < 2; round += 1) {
        for (const job of [new Tracked({}), new Work({ fails: true })]) {
          await push(job);
          await waitFor('its end', async () =>
            (await page({ limit: 1 })).jobs.some(({ id, finishedAt }) => id === ids[0] && finishedAt),
          );
        }
        await push(new Work({}), { delaySeconds: 600 - round, ...(round > 0 && { group: 'g' }) });
      }
      await worker.stop();
      for (const options of [{}, { group: 'g' }]) await push(new Work({}), options);
      for (const each of queues) await queue.connection.backend.reserve([each], 1);
      for (const options of [{ priority: 5 }, { group: 'g' }, {}, { uniqueKey: 'k' }, { priority: -5 }])
        await push(new Work({}), options);

      const expected = { all: 13, ready: 5, running: 2, delayed: 2, failed: 2, succeeded: 2, parked: 0 };
      const counted = await counts();
      for (const [list, count] of Object.entries(expected))
        expect(counted[list], list).toEqual({ count, isExact: true });
      expect((await page({ worker: 'w1' })).jobs).toHaveLength(4);
      const arrive = async () => {
        await queue.push(new Work({}), { queue: 'a' });
        await client.admin.cancel(await queue.push(new Tracked({}), { queue: 'b' }));
      };
      expect(await walk(2, arrive)).toEqual(ids);
    });

    it.each([{}, { group: 'g' }, { priority: 3 }])(
      'a backlog with %j is paged whole, while listed jobs are removed',
      { tags: name === 'redis' ? [] : ['release'] },
      async (options) => {
        const { client, queue, walk, counts } = await open(name);
        const ids = await queue.pushMany(many(1_100), { queue: 'a', ...options });
        await laterMillisecond();
        ids.push(await queue.push(new Work({}), { queue: 'a', group: 'f' }));
        expect((await counts()).ready).toBeOneOf([
          { count: 1_101, isExact: true },
          { count: 1_000, isExact: false },
        ]);
        const remove = (listed: string[]) =>
          client.admin.browse.remove('a', listed.at(listed.length % 2 ? -1 : -3));
        expect(await walk(201, remove)).toEqual(ids.toReversed());
      },
    );

    it('a group of records is paged in both directions', async () => {
      const store = (await open(name)).queue.connection.backend.stateStore();
      const places = [
        [-1, 'd'],
        [5, 'a'],
        [5, 'b'],
        [6, 'c'],
      ];
      await store.write(
        places.map(([position, id]) => ({
          kind: 'k',
          name: id,
          ifVersion: null,
          put: { version: '1', value: '', listed: { group: 'g', position } },
        })),
      );
      for (const isReversed of [false, true]) {
        const first = await store.listPlaced('k', 'g', { limit: 2 }, isReversed);
        const second = await store.listPlaced('k', 'g', { limit: 3, after: first.next }, isReversed);
        expect([...first.items, ...second.items].map(({ place }) => place)).toEqual(
          isReversed ? places.toReversed() : places,
        );
      }
    });
  },
);

it.runIf(isTested('redis'))('Redis reports that it cannot sort a long list of delayed jobs', async () => {
  const { queue, page } = await open('redis');
  await queue.pushMany(many(1_100), { queue: 'a', delaySeconds: 600 });
  await laterMillisecond();
  const id = await queue.push(new Work({}), { queue: 'a', delaySeconds: 60 });
  const found = await page({ limit: 1 });
  expect([idsOf(found), found.withGaps.length]).toEqual([[id], 1]);
});

it.each((['rabbitmq', 'sqs'] as const).filter(isTested))(
  '%s lists its tracked jobs newest first',
  async (name) => {
    const factory = await BACKENDS[name](later);
    const broker = async (context) =>
      Object.assign(await factory(context), { featureOptions: { stateStore: 'state' } });
    const client = await connectQueue(
      { default: broker, state: await BACKENDS.sqlite(later) },
      { logger: false },
    );
    onTestFinished(() => client.close());
    const older = await client.queue.push(new Tracked({}));
    await laterMillisecond();
    const newer = await client.queue.push(new Tracked({}));
    const query = { queues: ['default'], limit: 1 };
    const first = await searchNewest(client.queue.connection, query);
    const second = await searchNewest(client.queue.connection, { ...query, cursor: first.cursor });
    expect([idsOf(first), idsOf(second), second.cursor]).toEqual([[newer], [older], null]);
  },
);
