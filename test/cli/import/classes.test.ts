import { describe, expect, test } from 'vitest';
import { type Job, Queue, Worker } from '../../../lib/bullmq.js';
import { redis } from '../../../lib/redis.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { closing, fieldsOf, HOUR, importFixture } from './fixture.js';

describe.runIf(isTested('redis')).each([5, 6] as const)('after an import from BullMQ %i', (version) => {
  async function setUp() {
    const fixture = await importFixture({ version });
    const { env, old } = fixture;
    delete env['QUEUE_STATE_STORE'];
    const connection = redis({ url: env['REDIS_URL'], prefix: env['QUEUE_PREFIX'] });
    const options = { connection, prefix: fixture.options.prefix };
    return { ...fixture, options, ours: closing(new Queue(old.name, options)) };
  }

  test('jobs run with the same fields and their remaining attempts', async () => {
    const { old, ours, options, add, take, run } = await setUp();
    await add(1, { attempts: 3 });
    await take('fail');
    await old.add('a:b ü', { $type: 'Date', list: [], text: '😀\ud800\0' }, { jobId: 'own', keepLogs: 2 });
    await old.add('', null, { priority: 5_000, backoff: { type: 'custom' }, removeOnComplete: { count: 9 } });
    const ids = ['1', 'own', '3'];
    const read = (queue: Queue) => Promise.all(ids.map(async (id) => fieldsOf((await queue.getJob(id))!)));
    const before = await read(old as never);
    expect(await run()).toMatchObject({ code: 0 });
    expect(await read(ours)).toEqual(before);

    const seen: unknown[] = [];
    const process = async (job: Job): Promise<void> => {
      seen.push(fieldsOf(job));
      if (job.id === '1') throw new Error('again');
    };
    closing(new Worker(old.name, process, options));
    await waitFor('the jobs', async () => (await ours.getJobCountByTypes('completed', 'failed')) === 3);
    expect(seen).toHaveLength(4);
    expect(seen).toEqual(expect.arrayContaining([...before, { ...before[0], attemptsMade: 2 }]));
  });

  test('a due time has one job, although a promotion and an upsert have made a completed job delayed again', async () => {
    const { old, ours, take, run } = await setUp();
    const upsert = (queue) => queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
    await (await upsert(old)).promote();
    await take('complete');
    await upsert(old);
    expect(await run()).toMatchObject({ code: 0 });
    await upsert(ours);
    expect([await old.count(), await ours.count()]).toEqual([0, 1]);
  });

  test('job ids, deduplication ids and global limits still apply', async () => {
    const { old, ours, add, run } = await setUp();
    const rules = [
      { jobId: 'own' },
      { deduplication: { id: 'a' } },
      { deduplication: { id: 'b', ttl: HOUR } },
    ];
    for (const rule of rules) await add(1, rule);
    await old.setGlobalConcurrency(3);
    await old.setGlobalRateLimit(10, 500);
    await run();
    for (const rule of rules) await ours.add('welcome', {}, rule);
    expect(await ours.count()).toBe(3);
    expect(await ours.getGlobalConcurrency()).toBe(3);
    expect(await ours.getGlobalRateLimit()).toEqual({ max: 10, duration: 500 });
    await ours.setGlobalConcurrency(4);
    await run();
    expect(await ours.getGlobalConcurrency()).toBe(4);
  });

  test('the upsert at the next boot neither moves a scheduler nor adds a run', async () => {
    const { old, ours, take, run } = await setUp();
    const template = { name: 'report', data: { n: 1 }, opts: { attempts: 2 } };
    const boot = async (queue: Queue): Promise<void> => {
      await queue.upsertJobScheduler('ran', { every: HOUR, limit: 5 }, template);
      await queue.upsertJobScheduler('due', { every: HOUR });
    };
    await boot(old as never);
    await take('complete');
    const { next } = (await old.getJobScheduler('ran'))!;
    await run();
    expect(await ours.getJobScheduler('ran')).toMatchObject({
      next,
      limit: 5,
      template: { data: template.data, opts: template.opts },
    });
    await boot(ours);
    expect(await ours.getJobScheduler('ran')).toMatchObject({ next });
    expect(await ours.getWaiting()).toMatchObject([{ repeatJobKey: 'due' }]);
  });
});
