import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { isTested } from '../support/servers.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../support/sql/servers.js';
import { fail } from './support/job-scenarios.js';
import { bulkOf } from './support/page-scenarios.js';
import { HOUR, useSite } from './support/program.js';

const dataOf = (jobs) => jobs.map(({ data }) => data);
const storeOf = (queue) => queue.withStore(async (store) => store);

for (const site of [
  'memory',
  'sqlite',
  'redis',
  'postgres',
  'mariadb',
  'mysql',
  'redis-cluster',
  'rabbitmq',
] as const) {
  describe.runIf(isTested(site) && (site !== 'rabbitmq' || isTested('redis')))(`on ${site}`, () => {
    const { run } = useSite(site);

    it('the retry of an earlier failure leaves a later one alone', () =>
      run(async (p) => {
        const job = await p.queue.add('a', {});
        const { connection, queue } = await storeOf(p.queue);
        await p.work(1, fail);
        const { header } = await connection.backend.findFailed(job.id, queue);
        await job.retry();
        await p.work(1, fail);
        expect(await connection.backend.retryFailed(job.id, queue, header.serial)).toBe('missing');
      }));
    if (site === 'rabbitmq') return;

    it.runIf(site === 'sqlite')(
      'large keep counts are applied once per 1% of them, without a count of the queue',
      () =>
        run(async (p) => {
          const { connection, statuses } = await storeOf(p.queue);
          const trim = vi.spyOn(statuses, 'trim');
          const count = vi.spyOn(connection.backend, 'count');
          await p.queue.addBulk(bulkOf(18, () => ({ removeOnComplete: 1_600, removeOnFail: 1 })));
          await p.work(18, async ({ data }) => data >= 2 || fail());
          expect([trim.mock.calls.length, count.mock.calls.length]).toEqual([1, 0]);
          expect(dataOf(await p.queue.getFailed())).toEqual([1]);
        }),
    );

    it('pages add up to the whole list, and do not read it', () =>
      run(async (p) => {
        await p.queue.addBulk(bulkOf(24));
        await p.work(24, async ({ data }) => data % 2 || fail(), { concurrency: 24 });
        await p.queue.addBulk(
          bulkOf(48, (n) => [{}, {}, { priority: 50 - n }, { delay: (50 - n) * HOUR }][n % 4]),
        );
        const { browser, queue } = await storeOf(p.queue);
        await browser.reserve([queue], 12);
        const parse = vi.spyOn(JSON, 'parse');
        onTestFinished(() => parse.mockRestore());
        for (const state of ['waiting', 'prioritized', 'delayed', 'active', 'completed', 'failed'] as const)
          for (const asc of [true, false]) {
            const all = dataOf(await p.queue.getJobs(state, 0, -1, asc));
            parse.mockClear();
            const pages = await Promise.all([0, 5, 10, 15].map((n) => p.queue.getJobs(state, n, n + 4, asc)));
            expect(dataOf(pages.flat()), state).toEqual(all);
            const bodies = parse.mock.calls.filter(([text]) => text.includes('"class":'));
            expect(bodies, state).toHaveLength(state === 'completed' ? 0 : 12);
          }
      }));

    it('a job is due at its timestamp plus its delay', () =>
      run(async (p) => {
        const timestamp = Date.now() - 500;
        await p.queue.addBulk(bulkOf(60, () => ({ timestamp, delay: HOUR })));
        const { browser, queue } = await storeOf(p.queue);
        const { jobs } = await browser.listJobs({ queue, state: 'delayed', limit: 60 });
        expect(new Set(jobs.map(({ dueAt }) => dueAt - timestamp))).toEqual(new Set([HOUR]));
      }));
    if (site === 'memory') return;

    it('a delay holds if the clock of the producer is far behind', () =>
      run(async (p) => {
        vi.setSystemTime(Date.now() - 2 * HOUR);
        await p.queue.add('a', {}, { delay: HOUR }).finally(() => vi.useRealTimers());
        expect(await p.queue.getDelayedCount()).toBe(1);
      }));
  });
}

describeOnEachServer('in a transaction', (driver) => {
  it('a job is due at its timestamp plus its delay', async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    const orm = await openServerOrm(driver, database);
    const queue = new Queue('mail', { connection: sql({ orm }) });
    onTestFinished(() => queue.close());
    const job = await orm.em
      .fork()
      .transactional((transaction) => queue.add('a', 1, { transaction, delay: HOUR }));
    for (const late of [0, 1]) expect(await queue.getDelayedCount(job.timestamp + HOUR + late)).toBe(late);
  });
});
