// @module-tag release
// @module-tag versions
// Each test moves jobs between real BullMQ queues and a server.
import { once } from 'node:events';
import { describe, expect, test } from 'vitest';
import { Worker } from '../../../lib/bullmq.js';
import { connectQueue, defineJob } from '../../../lib/index.js';
import { isTested } from '../../support/servers.js';
import { closing, fieldsOf, HOUR } from '../import/fixture.js';
import { commandLine } from '../support/command-line.js';
import { STORES } from '../support/stores.js';
import { exportFixture, idsOf, many } from './fixture.js';

const Native = defineJob('native');

describe.runIf(isTested('redis')).each([5, 6] as const)('to BullMQ %i', (version) => {
  test('jobs keep their fields, order, due time and deduplication, as a dry run predicts', async () => {
    const { ours, ourOptions, old, run, work, client, snapshot } = await exportFixture({ version });
    const retry = await ours.add('retry', {}, { attempts: 3, backoff: HOUR });
    const worker = new Worker(old.name, () => Promise.reject(new Error('no')), ourOptions);
    await once(worker, 'failed');
    await worker.close();
    const rules = [{ deduplication: { id: 'a' } }, { deduplication: { id: 'b', ttl: HOUR } }];
    const low = await ours.add('', null, { priority: 5_000, keepLogs: 2, ...rules[0] });
    const high = await ours.add(
      'a:b ü',
      { list: [], text: '😀\ud800\0' },
      { priority: 4_000, ...rules[0], jobId: 'x' },
    );
    await ours.removeDeduplicationKey('a');
    await ours.add(high.name, high.data, high.opts);
    const promoted = await ours.add('promoted', 1, { delay: HOUR, ...rules[1] });
    await promoted.promote();
    const ids = [promoted.id, 'x', low.id, retry.id];
    const expected = await Promise.all(ids.map(async (id) => fieldsOf(await ours.getJob(id))));

    const before = await snapshot();
    const dry = await run(['--dry-run']);
    expect(await snapshot()).toEqual(before);
    expect(dry).toMatchObject({ code: 0, tally: { total: 4, exported: 4 } });
    expect(await run()).toMatchObject({ code: 0, tally: dry.tally });
    expect(await ours.count()).toBe(0);
    for (const rule of rules) await old.add('duplicate', {}, rule);
    expect([...(await work()), ...(await old.getDelayed())].map(fieldsOf)).toEqual(expected);
    const failedAt = Number(await client.zscore(old.toKey('delayed'), retry.id)) / 4_096 - HOUR;
    expect(failedAt).toSatisfy((at) => at >= retry.timestamp && at <= Date.now());
    expect(await old.getDeduplicationJobId('a')).toBeNull();
    expect(await old.getDeduplicationJobId('b')).toBe(promoted.id);
  });

  test("an id with a colon moves, unless it would overwrite one of BullMQ's own keys", async () => {
    const { ours, run, work } = await exportFixture({ version });
    const reserved = ['wait', 'de:a', 'repeat:a', 'user:lock'];
    for (const jobId of ['user:42', ...reserved]) await ours.add('a', {}, { jobId });
    expect(await run()).toMatchObject({ code: 1, tally: { exported: 1, left: { rejected: 4 } } });
    expect(idsOf(await work())).toEqual(['user:42']);
    expect(idsOf(await ours.getWaiting())).toEqual(reserved);
  });

  test('integer ids, a pause and limits survive a round trip', async () => {
    const { ours, old, add, run, runImport } = await exportFixture({ version });
    await add(2);
    await old.pause();
    await runImport();
    await old.obliterate();
    await old.setGlobalConcurrency(9);
    await ours.setGlobalConcurrency(3);
    await ours.setGlobalRateLimit(10, 500);
    expect(await run()).toMatchObject({ code: 0, tally: { exported: 2, paused: true } });
    expect(await old.getMeta()).toMatchObject({ paused: true, concurrency: 3, max: 10, duration: 500 });
    expect(await old.getVersion()).toContain(`:${version}.`);
    const [later] = await add(1);
    await old.resume();
    expect(await run()).toMatchObject({ code: 0, tally: { paused: false } });
    await Promise.all([old.pause(), ours.resume()]);
    expect(await runImport()).toMatchObject({ code: 0, tally: { imported: 3, paused: true } });
    expect(idsOf(await ours.getWaiting())).toEqual(['1', '2', later]);
  });

  test('a trace context survives a round trip', async () => {
    const { ours, old, add, run, runImport } = await exportFixture({ version });
    const contexts = [{ metadata: '{"traceparent":"00-1-2-01"}' }, { omitContext: true }];
    for (const telemetry of contexts) await add(1, { telemetry });
    await runImport();
    expect((await ours.getWaiting()).map(({ opts }) => opts.telemetry)).toEqual(contexts);
    await run();
    expect((await old.getWaiting()).map(({ opts }) => opts.telemetry)).toEqual(contexts);
  });

  test('both commands warn of a pattern that has other days in BullMQ, also in a dry run', async () => {
    const { old, run, runImport } = await exportFixture({ version });
    await old.upsertJobScheduler('weekly', { pattern: '0 3 */1 * 1' });
    for (const command of [runImport, run]) {
      for (const flags of [['--dry-run'], []]) {
        const { code, err } = await command(flags);
        expect([code, err.includes('0 3 * * 1')]).toEqual([0, version === 5]);
      }
    }
  });

  test('a job replaces a completed one with its id, and stays for any other', async () => {
    const { ours, add, take, run, work } = await exportFixture({ version });
    for (const jobId of ['done', 'broken', 'queued']) {
      await add(1, { jobId });
      await ours.add('new', { n: 1 }, { jobId });
    }
    await take('complete');
    await take('fail');
    expect(await run()).toMatchObject({ code: 1, tally: { total: 3, exported: 1, left: { idInUse: 2 } } });
    expect(await work()).toMatchObject([{ id: 'queued' }, { id: 'done', name: 'new', attemptsMade: 0 }]);
    expect(idsOf(await ours.getWaiting())).toEqual(['broken', 'queued']);
  });

  test.each([{ every: HOUR }, { pattern: '0 3 1 7 *', tz: 'Asia/Tokyo' }])(
    'a scheduler %j goes on as if it had never left BullMQ',
    async (timing) => {
      const runs = async (moves: boolean) => {
        const { ours, old, run, runImport, work } = await exportFixture({ version });
        const repeat = { ...timing, limit: 3, startDate: Date.UTC(2100, 0, 1, 0, 7) };
        await old.upsertJobScheduler('a:b', repeat, {
          name: 'report',
          data: { n: 1 },
          opts: { attempts: 2 },
        });
        const seen = [];
        for (let round = 0; round < 4; round += 1) {
          await old.promoteJobs();
          for (const { id, name, data, opts } of await work()) seen.push([id, name, data, opts.attempts]);
          if (!moves) continue;
          await runImport();
          expect(await run()).toMatchObject({ code: 0 });
          expect([await ours.count(), await ours.getJobSchedulersCount()]).toEqual([0, 0]);
        }
        return seen;
      };
      expect(await runs(true)).toEqual(await runs(false));
    },
  );

  test.each(['ours', 'old'] as const)('a run that is due in the queue %s fires once', async (side) => {
    const { run, runImport, work, ...queues } = await exportFixture({ version });
    await queues[side].upsertJobScheduler('hourly', { every: HOUR });
    await runImport();
    const dry = await run(['--dry-run']);
    expect(await run()).toMatchObject({ code: 0, tally: dry.tally });
    expect(await work()).toMatchObject([{ name: 'hourly', repeatJobKey: 'hourly' }]);
    await queues.old.upsertJobScheduler('hourly', { every: HOUR });
    expect(await queues.old.getJobCounts()).toMatchObject({ waiting: 0, active: 0, delayed: 1 });
  });
});

describe.runIf(isTested('redis'))('export bullmq', () => {
  test('BullMQ 5 runs, updates and removes a repeatable job that has returned', async () => {
    const { old, run, runImport, work } = await exportFixture({ version: 5 });
    const repeat = { every: 9_000 * HOUR };
    const boot = (n: number) => old.add('report', { n }, { repeat, attempts: 4 });
    const nextRun = () => old.promoteJobs().then(work);
    await boot(1);
    await nextRun();
    const before = await old.getRepeatableJobs();
    await runImport();
    await run();
    expect(await old.getRepeatableJobs()).toEqual(before);
    expect(await nextRun()).toMatchObject([{ data: { n: 1 }, opts: { attempts: 4 } }]);
    await old.clean(0, 0);
    await boot(2);
    expect(await old.getDelayed()).toMatchObject([{ data: { n: 2 } }]);
    expect(await old.removeRepeatable('report', repeat)).toBe(true);
    expect(await old.count()).toBe(0);
  });

  test('a repeatable job keeps its jobId in both directions, also after a run', async () => {
    const { ours, old, run, runImport, work } = await exportFixture({ version: 5 });
    await old.add('poll', {}, { jobId: 'flow-1', repeat: { pattern: '0 3 1 7 *' } });
    for (let round = 0; round < 2; round += 1) {
      await runImport();
      expect(await ours.getRepeatableJobs()).toMatchObject([{ id: 'flow-1' }]);
      await run();
      await old.promoteJobs();
      expect(await work()).toMatchObject([{ opts: { repeat: { jobId: 'flow-1' } } }]);
    }
  });

  test('a paused schedule stays, and one that BullMQ has is not overwritten', async () => {
    const { ours, old, run, env, queue } = await exportFixture();
    for (const id of ['paused', 'both']) await ours.upsertJobScheduler(id, { pattern: '0 3 1 7 *' });
    const { id } = await old.upsertJobScheduler('both', { pattern: '0 4 1 7 *' });
    await commandLine(['schedules', 'pause', `--name=bullmq/${queue}/paused`], { env });
    expect(await run()).toMatchObject({ code: 1, tally: { schedulers: { alreadyThere: 1, left: 1 } } });
    expect(idsOf(await old.getDelayed())).toEqual([id]);
  });

  test('the next job of a scheduler moves once if it has an automatic id', async () => {
    const { ours, ourOptions, old, run } = await exportFixture();
    const upsert = (data: number) => ours.upsertJobScheduler('a', { pattern: '0 3 1 7 *' }, { data });
    const promoted = await upsert(1);
    await promoted.promote();
    const worker = closing(new Worker(old.name, async () => undefined, ourOptions));
    await once(worker, 'completed');
    await worker.close();
    await upsert(2);
    expect(await run()).toMatchObject({ code: 0, tally: { schedulers: { exported: 1 }, scheduled: 1 } });
    expect(await old.getDelayed()).toMatchObject([{ id: promoted.id, data: 2 }]);
    expect(await ours.count()).toBe(0);
  });

  test.each(STORES)('order holds across pages of %s, among jobs that stay', async (_, open) => {
    const { ours, ourOptions, old, run, backend, queue } = await exportFixture({ open: () => open() });
    const native = closing(await connectQueue(ourOptions.connection, { logger: false })).queue;
    await ours.add('active', {});
    await backend.reserve([queue], 1);
    await native.flow({ only: { job: new Native({}), queue } });
    const jobs = [];
    for (const opts of [{}, { removeOnComplete: true }, {}]) {
      jobs.push(...(await ours.addBulk(many(40, opts))));
      await native.pushMany(many(40).map(({ data }) => ({ job: new Native(data), queue })));
    }
    const tally = { total: 242, exported: 120, left: { native: 120, active: 1, flow: 1 } };
    for (const flags of [['--dry-run'], []]) expect(await run(flags)).toMatchObject({ code: 0, tally });
    expect(idsOf(await old.getWaiting())).toEqual(idsOf(jobs));
  });
});
