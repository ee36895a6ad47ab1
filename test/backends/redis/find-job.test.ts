import { describe, expect, it, onTestFinished } from 'vitest';
import { findJob } from '../../../lib/backends/redis/job-browser.js';
import { type Keyspace, queueKey } from '../../../lib/backends/redis/keyspace.js';
import { SCRIPTS } from '../../../lib/backends/redis/scripts.generated.js';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { isQueued } from '../../../lib/queue/index.js';
import { FeatureFixture, wrap } from '../../support/feature-fixture.js';
import { newJob, newPrefix, openRedis } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';

const uniqueKey = 'a'.repeat(64);

describe.runIf(isTested('redis'))('the search for a job', () => {
  it('finds a waiting job while workers take the jobs before it', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = Array.from({ length: 2_100 }, () => newJob());
    await backend.store(jobs.map((job) => ({ ...job, header: { ...job.header, priority: 1, rank: 1 } })));
    const keys = SCRIPTS.findJob.keys.map((key) => queueKey(prefix, 'mail', key));
    const keyspace = {
      async run(_script: string, _queue: string, args: string[]) {
        const reply = await client.callBuffer('eval', SCRIPTS.findJob.source, keys.length, ...keys, ...args);
        if (args[0] === 'prioritized') await client.zpopmin(queueKey(prefix, 'mail', 'prioritized'), 100);
        return reply;
      },
    };
    const id = jobs[1_050]?.id as string;
    expect(await findJob(keyspace as unknown as Keyspace, 'mail', id)).toMatchObject({ job: { id } });
  });

  it('gives up after the newest jobs of a backlog if it is asked to', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const jobs = Array.from({ length: 2_100 }, () => newJob());
    await backend.store(jobs);
    const [oldest = '', newest = ''] = [jobs[0]?.id, jobs.at(-1)?.id];
    expect([
      await backend.removeJob('mail', oldest, 'newest'),
      await backend.removeJob('mail', newest, 'newest'),
    ]).toEqual([false, true]);
    expect(await backend.removeJob('mail', oldest)).toBe(true);
  });

  it('is not needed to tell whether a job holds its unique key', async () => {
    const backend = wrap(await openRedis({ prefix: newPrefix().prefix }), { findJob: async () => null });
    const [holder, other] = [newJob({ uniqueKey }), newJob({ uniqueKey })];
    await backend.store([holder]);
    expect([await isQueued(backend, holder), await isQueued(backend, other)]).toEqual([true, false]);
  });

  it('does not make a repeated push a duplicate of a job that has just finished', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const servers = { jobs: backend, state: backend };
    const worker = new FeatureFixture(servers);
    const producer = new FeatureFixture(servers, {
      async intercept(name, call) {
        const result = await call();
        if (name === 'store') await worker.worker().processNext(30);
        return result;
      },
    });
    onTestFinished(() => Promise.all([worker.stop(), producer.stop()]).then(() => undefined));
    const id = (await worker.push('a', { track: true, uniqueKey: 'k' })) as string;
    const { header, body } = (await backend.findJob('default', id))!;
    const job = {
      id,
      queue: 'default',
      header: header as never,
      body: Buffer.from(body).toString(),
      delaySeconds: 0,
    };
    expect(await producer.connection.feature(Tracker).push([job])).toEqual([{ status: 'applied' }]);
  });
});
