// @module-tag release
// @module-tag versions
// Each test moves jobs between real BullMQ queues and a server.
import { describe, expect, test } from 'vitest';
import { isTested } from '../../support/servers.js';
import { BROKERS, sqsStore } from '../support/brokers.js';
import { commandLine, jsonOf } from '../support/command-line.js';
import { sqliteStore } from '../support/sqlite-store.js';
import { STORES } from '../support/stores.js';
import { closing, HOUR, importFixture } from './fixture.js';

describe.runIf(isTested('redis')).each([5, 6] as const)('from BullMQ %i', (version) => {
  test('a backoff and a changed delay keep their due times', async () => {
    const { old, add, take, run, stored } = await importFixture({ version });
    const start = Date.now();
    await add(1, { attempts: 3, backoff: HOUR });
    await take('fail');
    await (await old.add('changed', {}, { delay: HOUR })).changeDelay(5 * HOUR);
    await (await old.add('promoted', {}, { delay: HOUR })).promote();
    await old.add('overdue', {}, { delay: HOUR, timestamp: start - 2 * HOUR });
    expect(await run()).toMatchObject({ code: 0, tally: { total: 4, imported: 4 } });
    const after = (ms: number) => expect.toSatisfy((at) => at >= start + ms && at <= Date.now() + ms);
    expect(await stored('delayed')).toMatchObject([
      { id: '1', attemptsMade: 1, dueAt: after(HOUR) },
      { id: '2', dueAt: after(5 * HOUR) },
    ]);
    expect(await stored()).toMatchObject([{ name: 'promoted' }, { name: 'overdue' }]);
    expect(await old.count()).toBe(0);
    expect(await old.getJob('1')).toBeUndefined();
  });

  test('a paused queue stays paused, and keeps its order and priorities', async () => {
    const { old, add, run, drain, queue, env } = await importFixture({ version });
    const [low, high, plain] = [await add(2, { priority: 9 }), await add(2, { priority: 2 }), await add(2)];
    const changed = await old.add('changed', {}, { priority: 50 });
    await changed.changePriority({ priority: 1 });
    const first = await add(1, { lifo: true });
    await old.pause();
    expect(await run()).toMatchObject({ code: 0, tally: { imported: 8, paused: true } });
    expect(await drain()).toEqual([]);
    await commandLine(['resume', `--queue=${queue}`], { env });
    low.push(...(await add(1, { priority: 9 })));
    expect(await run()).toMatchObject({ code: 0, tally: { total: 1, paused: false } });
    expect(await drain()).toEqual([...first, ...plain, changed.id, ...high, ...low]);
  });

  test('active jobs, failed jobs and flows stay, as a dry run predicts without a write', async () => {
    const { bullmq, options, old, add, take, run, snapshot, argv, env } = await importFixture({ version });
    const flows = closing(new bullmq.FlowProducer(options));
    const flow = () =>
      flows.add({ name: 'parent', queueName: old.name, children: [{ name: 'child', queueName: old.name }] });
    await add(2);
    await flow();
    for (const outcome of ['fail', 'abandon', 'complete'] as const) await take(outcome);
    await flow();
    await add(3);
    await old.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
    const before = await snapshot();
    const dry = await run(['--dry-run']);
    const { out } = await commandLine([...argv, '--dry-run'], { env });
    expect(await snapshot()).toEqual(before);
    expect(out.match(/^ +\d+/gm)?.reduce((sum, count) => sum + Number(count), 0)).toBe(9);
    expect(dry.tally).toMatchObject({
      total: 9,
      imported: 3,
      scheduled: 1,
      left: { active: 1, failed: 1, flow: 3 },
    });
    const real = await run([], { isTTY: true });
    expect(real).toMatchObject({ code: 0, tally: dry.tally, err: expect.stringContaining('100 %') });
    for (let left = 3; left > 0; left -= 1) await take('complete');
    expect(await old.getJobCounts()).toMatchObject({
      completed: 4,
      active: 1,
      failed: 1,
      waiting: 0,
      delayed: 0,
    });
  });

  test('a scheduler keeps its next run, and its overdue job is imported', async () => {
    const { old, take, run, stored, env } = await importFixture({ version });
    await old.upsertJobScheduler('a-ended', { every: HOUR, limit: 1 });
    await take('complete');
    await old.upsertJobScheduler('b-hourly', { every: HOUR, limit: 2 });
    await take('complete');
    await old.upsertJobScheduler('c-overdue', { every: HOUR }, { data: { n: 1 } });
    await old.upsertJobScheduler('d:cron', { pattern: '0 3 1 7 *', tz: 'Asia/Tokyo' }, { name: 'report' });
    await old.upsertJobScheduler('e-later', { every: HOUR, offset: 5_000, startDate: Date.now() + 9 * HOUR });
    const next = Object.fromEntries((await old.getJobSchedulers()).map((each) => [each.key[0], each.next!]));
    expect(await run()).toMatchObject({
      code: 0,
      tally: { imported: 1, scheduled: 3, schedulers: { imported: 5 } },
    });
    const at = (ms: number) => ({ nextRunAt: new Date(ms).toISOString() });
    expect((await jsonOf(['schedules', 'list'], { env })).json).toMatchObject({
      schedules: [
        { nextRunAt: null },
        at(next.b),
        at(next.c + HOUR),
        { ...at(next.d), job: 'report', timeZone: 'Asia/Tokyo' },
        at(next.e),
      ],
    });
    expect(await stored()).toMatchObject([{ name: 'c-overdue', data: { n: 1 } }]);
    expect([await old.count(), await old.getJobSchedulersCount()]).toEqual([0, 0]);
  });

  test.each([{}, { name: 'named' }])('it refuses while a worker %j is connected', async (named) => {
    const { bullmq, options, old, add, run } = await importFixture({ version });
    await add(1, { delay: HOUR });
    await closing(new bullmq.QueueEvents(old.name, options)).waitUntilReady();
    const worker = closing(new bullmq.Worker(old.name, async () => {}, { ...options, ...named }));
    await worker.waitUntilReady();
    expect(await run()).toMatchObject({ code: 1, out: '' });
    expect(await run(['--dry-run'])).toMatchObject({ code: 0 });
    await worker.close();
    expect(await run()).toMatchObject({ code: 0, tally: { imported: 1 } });
  });
});

describe.runIf(isTested('redis'))('import bullmq', () => {
  test('a repeatable job of BullMQ 5 becomes a schedule with its data', async () => {
    const { old, run, env, stored } = await importFixture({ version: 5 });
    await old.add('report', { n: 1 }, { attempts: 4, repeat: { pattern: '0 3 1 7 *' } } as never);
    expect(await run()).toMatchObject({ code: 0, tally: { scheduled: 1, schedulers: { repeatable: 1 } } });
    const { json } = await jsonOf(['schedules', 'list'], { env });
    await commandLine(['schedules', 'run', `--name=${json.schedules[0].name}`], { env });
    expect(await stored()).toMatchObject([{ name: 'report', data: { n: 1 }, opts: { attempts: 4 } }]);
  });

  test('a repeatable job of BullMQ 3 stays with its next job, and is reported', async () => {
    const { old, add, run, client } = await importFixture({ version: 5 });
    const key = 'poll:flow-1:::0 3 1 7 *';
    await client.zadd(old.toKey('repeat'), Date.now() + HOUR, key);
    await add(1, { delay: HOUR, repeatJobKey: key });
    const problems = [{ id: key, message: expect.stringContaining('removeRepeatableByKey') }];
    expect(await run()).toMatchObject({
      code: 1,
      tally: { left: { rejected: 1 }, schedulers: { left: 1 }, problems },
    });
  });

  test('a job stays if another job at the destination has its id', async () => {
    const { old, add, run, stored } = await importFixture();
    await add(1, { jobId: 'same' }, { n: 1 });
    await run();
    await add(1, { jobId: 'same' }, { n: 2 });
    for (const flags of [['--dry-run'], [], []])
      expect(await run(flags)).toMatchObject({ code: 1, tally: { total: 1, left: { idInUse: 1 } } });
    expect(await old.count()).toBe(1);
    expect(await stored()).toMatchObject([{ data: { n: 1 } }]);
  });

  test('what cannot be stored stays, and its data is not shown', async () => {
    const { old, add, run, client, drain } = await importFixture();
    await add(3);
    await client.hset(old.toKey('1'), 'data', 'secret');
    await client.del(old.toKey('2'));
    await old.upsertJobScheduler('large', { every: HOUR }, { data: 'secret'.repeat(200_000) });
    const result = await run();
    expect(result).toMatchObject({
      code: 1,
      tally: { total: 4, left: { rejected: 2, empty: 1 }, schedulers: { left: 1 } },
    });
    expect(result.out + result.err).not.toContain('secret');
    expect(await drain()).toEqual(['3']);
    expect(await old.count()).toBe(3);
  });

  test('order holds across pages, behind a large flow and within one due time', async () => {
    const { bullmq, options, old, add, run, drain, stored } = await importFixture();
    const children = Array.from({ length: 510 }, () => ({ name: 'child', queueName: old.name }));
    await closing(new bullmq.FlowProducer(options)).add({ name: 'parent', queueName: old.name, children });
    const ready = await add(510);
    const delayed = await add(510, { delay: HOUR, timestamp: Date.now() });
    expect(await run()).toMatchObject({ code: 0, tally: { imported: 1_020, left: { flow: 511 } } });
    expect(await drain()).toEqual(ready);
    expect((await stored('delayed')).map(({ id }) => id)).toEqual(delayed);
    expect((await old.getWaiting()).map(({ name }) => name)).toEqual(children.map(({ name }) => name));
  });

  test('it checks its flags and every queue first, and defaults to the server of the connection', async () => {
    const { add, run, argv, env } = await importFixture();
    await add(1);
    expect(await run(['--queue=missing'])).toMatchObject({ code: 1, out: '' });
    const withoutFrom = argv.slice(0, -1);
    const sqlite = { ...(await sqliteStore()).env, QUEUE_STATE_STORE: 'true' };
    expect(await commandLine(withoutFrom, { env: sqlite })).toMatchObject({ code: 64 });
    expect(await commandLine([...withoutFrom, '--from=user:secret@'], { env })).toMatchObject({
      code: 64,
      err: expect.not.stringContaining('secret'),
    });
    expect((await jsonOf(withoutFrom, { env })).json).toMatchObject({ queues: [{ imported: 1 }] });
  });

  test.each([...STORES, ...BROKERS])(
    '%s gets one copy of a job that is imported twice',
    async (name, openStore) => {
      const open = async (queue: string) => {
        const store = await (name === 'sqs' ? sqsStore(queue) : openStore());
        const state = {
          ...(await sqliteStore('state')).env,
          QUEUE_CONNECTIONS: 'default,state',
          QUEUE_STATE_STORE: 'state',
        };
        return store.backend.capabilities.unique ? store : { ...store, env: { ...state, ...store.env } };
      };
      const { old, add, run, drain, client } = await importFixture({ open });
      const ids = await add(9);
      const keys = [...ids, 'wait'].map((key) => old.toKey(key));
      const dumps = await Promise.all(keys.map((key) => client.dumpBuffer(key)));
      await add(1, { delay: HOUR });
      expect(await run()).toMatchObject({ code: 0, tally: { imported: 10 } });
      await Promise.all(keys.map((key, index) => client.restore(key, 0, dumps[index]!)));
      expect(await run()).toMatchObject({ code: 0, tally: { total: 9, alreadyImported: 9 } });
      const arrived = await drain();
      expect(name === 'sqs' ? arrived.toSorted() : arrived).toEqual(ids);
    },
  );
});
