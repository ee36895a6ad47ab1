import { expect, it, onTestFinished, vi } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import type { FailedJobsOption, NewJob } from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { backendContext, newJob, openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { openServerOrm, type ServerDriver } from '../../support/sql/servers.js';
import { describeOnEachDatabase } from '../../support/sql/state.js';
import { withTimersStopped } from '../../support/time.js';

const FORBID_DELETES = {
  sqlite: `create trigger keep before delete on kinetis_queue_failed_jobs begin select raise(abort, 'kept'); end`,
  postgres: `
    create function keep() returns trigger language plpgsql as 'begin raise query_canceled; end';
    create trigger keep before delete on kinetis_queue_failed_jobs for each row execute function keep()`,
  mariadb: `create trigger keep before delete on kinetis_queue_failed_jobs for each row signal sqlstate '45000'`,
};

async function openDatabase(driver: ServerDriver | null) {
  if (driver !== null) return openServerOrm(driver, (await newQueueDatabase(driver)).database ?? '');
  const orm = await openOrm(await temporaryFile());
  await migrateSqlQueue(orm);
  return orm;
}

async function failAll(backend: SqlBackend, jobs: readonly NewJob[]): Promise<readonly string[]> {
  await backend.store(jobs);
  const items = await backend.reserve([jobs[0]?.queue ?? ''], jobs.length);
  const outcomes = await backend.settle(items.map(({ receipt }) => SETTLEMENTS.fail(receipt)));
  return outcomes.map(({ status }) => status);
}

const jobsOf = (length: number, queue = 'mail'): NewJob[] => Array.from({ length }, () => newJob({ queue }));
const bodiesOf = (jobs: readonly { readonly body: unknown }[]): unknown[] => jobs.map(({ body }) => body);

describeOnEachDatabase('failed jobs', (driver) => {
  async function open(failedJobs: FailedJobsOption = {}) {
    const orm = await openDatabase(driver);
    const warnings: string[] = [];
    const backend = await openBackend({ orm, failedJobs }, backendContext(new Map(), warnings));
    const execute = (sql: string): Promise<unknown> => orm.em.getConnection().execute(sql);
    return { orm, backend, warnings, execute };
  }

  it('are recorded when pruning fails, which is warned about once', async () => {
    const { backend, warnings, execute } = await open({ maxCount: 1 });
    await execute(FORBID_DELETES[driver?.backend ?? 'sqlite']);
    expect(await failAll(backend, jobsOf(2))).toEqual(['applied', 'applied']);
    expect(await failAll(backend, jobsOf(1))).toEqual(['applied']);
    expect(await backend.count('mail')).toMatchObject({ reserved: 0, failed: 3 });
    await waitFor('the warning', () => warnings.length > 0);
    expect(warnings).toHaveLength(1);
  });

  it('that retention deletes are counted in a warning for each queue', async () => {
    const { backend, warnings, execute } = await open({ maxCount: 7, maxAgeSeconds: 3_600 });
    await failAll(backend, jobsOf(5, 'old'));
    await execute('update kinetis_queue_failed_jobs set failed_at = 0');
    await failAll(backend, jobsOf(1, 'old'));
    await failAll(backend, jobsOf(10));
    await waitFor('both warnings', () => warnings.length >= 2);
    expect(warnings).toEqual([expect.stringMatching(/\b5\b.*"old"/), expect.stringMatching(/\b3\b.*"mail"/)]);
  });

  it.runIf(driver?.backend === 'postgres')('that stay are not locked by the pruning', async () => {
    const { backend, execute } = await open({ maxCount: 5 });
    await failAll(backend, jobsOf(8));
    await waitFor('five failed jobs', async () => (await backend.count('mail')).failed === 5);
    // A lock leaves its transaction's id in the row.
    expect(await execute(`select id from kinetis_queue_failed_jobs where xmax <> '0'`)).toEqual([]);
  });

  it('are pruned in as many steps as it takes', async () => {
    const { backend } = await open({ maxCount: 1 });
    await failAll(backend, jobsOf(250));
    await waitFor('one failed job', async () => (await backend.count('mail')).failed === 1);
  });

  it('are counted after 1% of the limit in failures, and by the worker of the last failure', async () => {
    const random = vi.spyOn(Math, 'random').mockReturnValue(0);
    onTestFinished(() => random.mockRestore());
    const failedJobs = { maxCount: 400 };
    const { orm, backend } = await open(failedJobs);
    const [early, late] = [await openBackend({ orm, failedJobs }), await openBackend({ orm, failedJobs })];
    const kept = async () => (await backend.count('mail')).failed;
    await failAll(backend, jobsOf(400));
    await withTimersStopped(async () => {
      await failAll(early, jobsOf(3));
      expect(await kept()).toBe(403);
      await failAll(early, jobsOf(1));
      expect(await kept()).toBe(400);
      for (const worker of [early, late]) await failAll(worker, jobsOf(1));
      await early.close();
      expect(await kept()).toBe(402);
      await late.close();
      expect(await kept()).toBe(400);
      await failAll(backend, jobsOf(1));
      vi.advanceTimersByTime(400);
    });
    await waitFor('the count after the last failure', async () => (await kept()) === 400);
  });

  it('are kept under infinite, huge and fractional limits', async () => {
    const { orm, backend } = await open();
    const limits = [
      { maxAgeSeconds: Infinity, maxCount: Infinity },
      { maxAgeSeconds: 1e300, maxCount: Number.MAX_SAFE_INTEGER - 1 },
      { maxAgeSeconds: 3_600.000_123, maxCount: 2 ** 32 },
    ];
    const warnings: string[] = [];
    for (const failedJobs of limits) {
      const limited = await openBackend({ orm, failedJobs }, backendContext(new Map(), warnings));
      expect(await failAll(limited, jobsOf(1))).toEqual(['applied']);
      await limited.close();
    }
    expect(warnings).toEqual([]);
    expect(await backend.count('mail')).toMatchObject({ failed: 3 });
  });

  it('are retried oldest first, and the oldest of a unique key wins', async () => {
    const { backend } = await open();
    const [twice, held] = ['a'.repeat(64), 'b'.repeat(64)];
    const oldest = newJob({ uniqueKey: twice });
    const elsewhere = newJob({ uniqueKey: twice, queue: 'other' });
    const losers = [newJob({ uniqueKey: twice }), newJob({ uniqueKey: held })];
    const [many, late] = [jobsOf(230), newJob({ uniqueKey: twice })];
    for (const jobs of [[oldest], [elsewhere], losers, many, [late]]) await failAll(backend, jobs);
    await backend.store([newJob({ uniqueKey: held, delaySeconds: 3_600 })]);

    expect(await backend.retryAllFailed()).toEqual({ retried: 232, duplicates: 3 });
    expect(bodiesOf(await backend.reserve(['mail', 'other'], 500))).toEqual(
      bodiesOf([oldest, ...many, elsewhere]),
    );
    expect(bodiesOf((await backend.listFailed({ limit: 10 })).jobs)).toEqual(
      bodiesOf([...losers, late]).toReversed(),
    );
  });

  it('are retried once, even if they fail again while the rest are retried', async () => {
    const { backend } = await open();
    await failAll(backend, jobsOf(350));
    const retrying = { hasEnded: false };
    const result = backend.retryAllFailed('mail').finally(() => (retrying.hasEnded = true));
    while (!retrying.hasEnded) {
      const items = await backend.reserve(['mail'], 350);
      await backend.settle(items.map(({ receipt }) => SETTLEMENTS.fail(receipt)));
    }
    expect(await result).toEqual({ retried: 350, duplicates: 0 });
  });
});
