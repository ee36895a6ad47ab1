import { once } from 'node:events';
import { expect, test } from 'vitest';
import {
  FlowProducer,
  isNotConnectionError,
  isRedisCluster,
  isRedisInstance,
  Queue,
  RedisConnection,
} from '../../lib/bullmq.js';
import { ConnectionFailed } from '../../lib/index.js';
import { redisTestUrl } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { HOUR, useSite } from './support/program.js';
import { openServer } from './support/server.js';

const { run } = useSite('memory');
const pattern = '0 0 29 2 *';

test.for([{ pattern }, { pattern, utc: true }, { every: HOUR, endDate: '2999-01-01' }])(
  'a job that repeats with %j is removed by the fields that are listed',
  { tags: ['no-server'] },
  (repeat) =>
    run(async ({ queue }) => {
      for (const jobId of ['a', 'b']) await queue.add('poll', {}, { jobId, repeat });
      const {
        key: _key,
        name,
        id,
        ...timing
      } = (await queue.getRepeatableJobs()).find(({ id }) => id === 'a');
      expect(await queue.removeRepeatable(name, timing, id)).toBe(true);
      expect(await queue.getRepeatableJobs()).toMatchObject([{ id: 'b' }]);
    }),
);

test(
  'a repeatable job that is stored under an earlier kind of key is not added twice',
  { tags: ['no-server'] },
  () =>
    run(async (p) => {
      await p.queue.upsertJobScheduler(`poll:a:::${pattern}`, { pattern }, { name: 'poll' });
      expect(await p.queue.getRepeatableJobs()).toMatchObject([{ id: 'a' }]);
      await p.queue.add('poll', {}, { jobId: 'b', repeat: { pattern } });
      const settings = { repeatKeyHashAlgorithm: 'sha256' };
      const queue = p.closeLater(new Queue(p.queue.name, { ...p.options, settings }));
      for (const jobId of ['a', 'b']) {
        await queue.add('poll', {}, { jobId, repeat: { pattern } });
        await queue.removeRepeatable('poll', { pattern }, jobId);
      }
      expect(await queue.getRepeatableJobs()).toEqual([]);
    }),
);

test('an outage emits ioredis:close and a connection error', { tags: ['no-server'] }, async () => {
  let isDown = false;
  const app = (await openServer())((_name, call) =>
    isDown ? Promise.reject(new ConnectionFailed('down')) : call(),
  );
  const queue = app.queue();
  await queue.waitUntilReady();
  queue.on('ioredis:close', () => (isDown = false));
  isDown = true;
  const [[error]] = await Promise.all([once(queue, 'error'), queue.add('a', {})]);
  expect([error, new Error('other')].map(isNotConnectionError)).toEqual([false, true]);
});

test.runIf(isTested('redis'))(
  'a RedisConnection has a client, and closes the producers that use it',
  async () => {
    const connection = new RedisConnection({ url: redisTestUrl().href });
    const client = await connection.client;
    expect(await client.ping()).toBe('PONG');
    expect([isRedisInstance(client), isRedisInstance(client.options), isRedisCluster(client)]).toEqual([
      true,
      false,
      false,
    ]);
    const flows = new FlowProducer({ connection: client });
    await connection.close();
    await expect(flows.closing).resolves.toBeUndefined();
  },
);
