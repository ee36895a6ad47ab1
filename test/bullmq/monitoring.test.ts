import { once } from 'node:events';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ConnectionClosedError, Queue } from '../../lib/bullmq.js';
import { InvalidQueueArgumentException } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { plainClient } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { newPrefix, onBullMq, type Scenario, useSite } from './support/program.js';

const memory = useSite('memory');

test('a worker is listed as soon as it is ready, and not after it has closed', { tags: ['no-server'] }, () =>
  memory.run(async (p) => {
    const worker = p.worker(async () => 1);
    await worker.waitUntilReady();
    expect(await p.queue.getWorkersCount()).toBe(1);
    await worker.close();
    await p.worker(async () => 1).close();
    expect(await p.queue.getWorkers()).toEqual([]);
  }),
);

test('client rejects on another backend', { tags: ['no-server'] }, () =>
  memory.run(({ queue }) => expect(queue.client).rejects.toThrow(InvalidQueueArgumentException)),
);

describe.runIf(isTested('redis'))('on Redis', () => {
  const redis = useSite('redis');

  test('metrics have the same minutes as on BullMQ', async () => {
    const start = Math.floor(Date.now() / 60_000) * 60_000 + 50_000;
    const clock = vi.spyOn(Date, 'now');
    onTestFinished(() => clock.mockRestore());
    const scenario: Scenario = async (p) => {
      const worker = p.worker(async () => 1, { metrics: { maxDataPoints: 6 } }, 'failed');
      for (const times of [[0, 1], [16], [17, 67, 247, 307], [1_307], [1_367]]) {
        for (const seconds of times) {
          clock.mockReturnValue(start + seconds * 1_000);
          await Promise.all([once(worker, 'completed'), p.queue.add('job', {})]);
        }
        p.see(await p.queue.getMetrics('completed'), await p.queue.getMetrics('completed', 1, 2));
      }
    };
    expect(await redis.run(scenario)).toEqual(await onBullMq(scenario));
  });

  test('client is ready, and closes with its owner', () =>
    redis.run(async (p) => {
      for (const owner of [p.queue, p.worker(async () => 1), await p.events()]) {
        const client = await owner.client;
        expect([client.status, await client.ping()]).toEqual(['ready', 'PONG']);
        expect(await client.info()).toContain('redis_version');
        expect(await owner.client).toBe(client);
        await owner.close();
        await waitFor('the client to close', () => client.status === 'end');
      }
    }));

  test('a closed queue opens no client', () =>
    redis.run(async ({ queue }) => {
      await queue.close();
      await expect(queue.client).rejects.toThrow(ConnectionClosedError);
    }));

  test("a script on BullMQ's keys warns, and the application's client stays open", async () => {
    const connection = plainClient();
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => (warn.mockRestore(), connection.disconnect()));
    const queue = new Queue('mail', { connection, prefix: newPrefix() });
    const client = await queue.client;
    client.defineCommand('waiting', { numberOfKeys: 1, lua: 'return redis.call("llen", KEYS[1])' });
    await client.waiting(`${queue.qualifiedName}:wait`);
    await queue.close();
    expect(warn).toHaveBeenCalledWith(expect.stringContaining(queue.qualifiedName), 'KinetisQueueWarning');
    expect(await connection.ping()).toBe('PONG');
  });
});
