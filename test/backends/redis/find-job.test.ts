import type { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { findJob, locateJob, runOnJob } from '../../../lib/backends/redis/job-browser.js';
import { Keyspace, queueKey } from '../../../lib/backends/redis/keyspace.js';
import { Tracker } from '../../../lib/features/tracking/index.js';
import { isInBackend } from '../../../lib/queue/index.js';
import { FeatureFixture, wrap } from '../../support/feature-fixture.js';
import { newJob, newPrefix, openRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { isTested } from '../../support/servers.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

const uniqueKey = 'a'.repeat(64);

/** A keyspace that calls `between` after each script. */
function keyspaceWith(client: Redis, prefix: string, between: () => Promise<unknown>): Keyspace {
  async function send(command: string, args: string[]): Promise<unknown> {
    const reply = await client.callBuffer(command, ...args);
    await between();
    return reply;
  }
  return new Keyspace({ send } as never, prefix);
}

describe.runIf(isTested('redis'))('the search for a job', () => {
  it('finds a waiting job while workers take the jobs before it', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = Array.from({ length: 2_100 }, () => newJob());
    await backend.store(jobs.map((job) => ({ ...job, header: { ...job.header, priority: 1, rank: 1 } })));
    const keyspace = keyspaceWith(client, prefix, () =>
      client.zpopmin(queueKey(prefix, 'mail', 'prioritized'), 100),
    );
    const id = jobs[1_050]?.id as string;
    expect(await findJob(keyspace, { queue: 'mail', id })).toMatchObject({ id });
  });

  it('shares its scan with concurrent searches', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const jobs = Array.from({ length: 9_000 }, () => newJob());
    const grouped = { ...newJob(), group: 'tenant' };
    await backend.store(jobs);
    await backend.reserve(['mail'], 1);
    await backend.store([grouped]);
    const stored = [jobs[0], jobs[500], jobs[5_000], grouped].map(({ id }) => id);
    const ids = [...stored, ...Array.from({ length: 20 }, () => newJob().id)];
    const calls = recordScripts();
    const found = await Promise.all(ids.map((id) => backend.findJob('mail', id)));
    expect(found.flatMap((job) => job?.id ?? [])).toEqual(stored);
    expect(calls().length).toBeLessThan(5 * ids.length);
  });

  it.each([
    ['removeJob', []],
    ['rescheduleJob', [60_000]],
    ['rescheduleJob', ['']],
  ] as const)('lets %s %j change a job that becomes ready meanwhile', async (script, args) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = Array.from({ length: 1_100 }, () => newJob({ delaySeconds: 3_600 }));
    await backend.store(jobs);
    const id = jobs[0]?.id as string;
    const keyspace = keyspaceWith(client, prefix, () => backend.promoteJob('mail', id));
    expect(await runOnJob(keyspace, script, { queue: 'mail', id }, args)).toBe(1);
  });

  it('locates a job beyond the depth of its scan, and tells a missing job from one that it may have missed', async () => {
    const { prefix, client } = newPrefix();
    const fixture = new WorkerFixture(await openRedis({ prefix }));
    const keyspace = keyspaceWith(client, prefix, async () => undefined);
    const locate = (id: string | null) =>
      locateJob(keyspace, 'default', String(id), { depth: 100, neighbours: 3_000 });
    const delayed = await fixture.push('a', { delaySeconds: 600 });
    expect(await locate('0'.repeat(32))).toBeNull();
    const ids = await Promise.all(Array.from({ length: 8_000 }, () => fixture.push('a')));
    for (const id of [delayed, ...[0, 199, 4_000, 7_800, 7_999].map((index) => ids[index]!)])
      expect(await locate(id)).toMatchObject({ id });
    expect(await locate('0'.repeat(32))).toBeUndefined();
  });

  it('locates a job among many of the same millisecond', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const jobs = Array.from({ length: 3_000 }, (_, n) => ({
      ...newJob(),
      id: String(9_999 - n).padStart(32, '0'),
    }));
    await backend.store(jobs);
    expect(await backend.locateJob('mail', jobs[1_400].id, true)).toMatchObject({ id: jobs[1_400].id });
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
    expect([await isInBackend(backend, holder), await isInBackend(backend, other)]).toEqual([true, false]);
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
