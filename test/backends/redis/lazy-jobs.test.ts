import { describe, expect, it } from 'vitest';
import { tagOfQueue } from '../../../lib/contract/index.js';
import { LazyQueue, PlainJob } from '../../support/lazy-jobs.js';
import { newPrefix, openRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { keysOf, redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

describe.runIf(isTested('redis'))('tracked jobs without a record on Redis', () => {
  it('are looked for only in the queues that have the tag of their id', async (context) => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const queue = new LazyQueue(backend, context);
    const others = Array.from({ length: 50 }, (_, index) => `other-${index}`).filter(
      (name) => tagOfQueue(name) !== tagOfQueue(queue.name),
    );
    await queue.producer.queue.pushMany(others.map((name) => ({ job: new PlainJob(name), queue: name })));
    const job = await queue.push();
    const scripts = recordScripts();
    expect(await job.status()).toMatchObject({ state: 'waiting' });
    expect(await queue.producer.queue.job(job.id.replace(/.{8}$/, '0'.repeat(8))).status()).toBeNull();
    const keys = scripts().flatMap((call) => call.keys);
    expect(keys.filter((key) => key.includes('other-'))).toEqual([]);
    expect(keys.some((key) => key.includes(queue.name))).toBe(true);
  });

  it('leave no key of their queue behind once the history is cleared', async (context) => {
    const { prefix, client } = newPrefix();
    const queue = new LazyQueue(await openRedis({ url: redisTestUrl().href, prefix }), context);
    await queue.pushMany(3, { maxAttempts: 2 });
    await queue.expireLease((await queue.begin()).process);
    const worker = queue.start();
    await queue.drained();
    await worker.stop();
    expect(await queue.admin.history.clear({ queue: queue.name })).toBe(3);
    expect((await keysOf(client, prefix)).filter((key) => key.includes(queue.name))).toEqual([]);
  });

  it('keep their statuses while a queue is cleared around them', async (context) => {
    const queue = new LazyQueue(
      await openRedis({ url: redisTestUrl().href, prefix: newPrefix().prefix }),
      context,
    );
    const [done, running] = [await queue.push(), await queue.push()];
    await queue.runNext();
    const { finish } = await queue.begin();
    await queue.pushMany(3, { track: false });
    expect(await queue.backend.clear(queue.name)).toBe(3);
    expect(await running.status()).toMatchObject({ state: 'running' });
    await finish();
    expect(await queue.homesOf([done.id, running.id])).toEqual(['outcome', 'outcome']);
  });
});
