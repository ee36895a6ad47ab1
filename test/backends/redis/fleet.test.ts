// @module-tag release
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { clientOf, newJob, openRedis, privateRedis } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';

const [WORKERS, JOBS] = [30, 40];
const rate = { max: 30, perSeconds: 1 };

describe.runIf(isTested('redis')).each([
  { queues: ['mail'], limit: 1 },
  { queues: ['other', 'mail'], limit: 5 },
])('many workers of $queues with $limit slots', ({ queues, limit }) => {
  it.each([
    ['a rate', { rate }, () => newJob()],
    ['a concurrency', { concurrency: 1 }, () => newJob()],
    ['the rate of its group', { perGroup: { rate } }, () => ({ ...newJob(), group: 'a' })],
    ['its delay', undefined, (index: number) => newJob({ delaySeconds: index * 0.03 })],
  ])('do not all poll for a job that waits for %s, even if some stop', async (_, mail, jobOf) => {
    const server = await privateRedis();
    const client = clientOf(server);
    const open = () => openRedis({ url: server.url, idlePollSeconds: 3_600, limits: mail && { mail } });
    const stop = new AbortController();
    const wait = (worker: RedisBackend) =>
      worker.waitForWork(queues, { timeoutMs: 3_600_000, limit, signal: AbortSignal.any([stop.signal]) });
    let done = 0;
    async function work(worker: RedisBackend): Promise<void> {
      while (!stop.signal.aborted) {
        const items = await worker.reserve(queues, limit);
        await (items.length === 0 ? wait(worker) : sleep(10));
        await worker.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
        done += items.length;
        if (items.length > 0 && done % 10 === 0) return;
      }
    }
    const workers = await Promise.all(Array.from({ length: WORKERS }, open));
    // The subscription ends the first wait.
    await Promise.all(workers.map(wait));
    for (const worker of workers) await worker.reserve(queues, limit);
    await client.config('RESETSTAT');
    const working = workers.map(work);
    await (await open()).store(Array.from({ length: JOBS }, (_job, index) => jobOf(index)));
    await waitFor('every job', () => done === JOBS).finally(() => stop.abort());
    await Promise.all(working);
    const scripts = Number(/cmdstat_evalsha:calls=(\d+)/.exec(await client.info('commandstats'))?.[1]);
    expect(scripts / JOBS).toBeLessThan(10);
  });
});
