import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import type { Settlement } from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend, openDatabase } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { driverNamed, newDatabase, openServerOrm, type ServerOrm } from '../../support/sql/servers.js';

/** Executions behind which PostgreSQL keeps a plan for good, or until the table's statistics change. */
const UNTIL_KEPT = 12;
const BACKLOG = 20_000;
const FAILURE = { cause: 'fatal', error: 'Error', message: '', stack: null } as const;

/** Every way to end a delivery, and the acks that a reserve carries out by the way. */
async function everyStatement(backend: SqlBackend): Promise<void> {
  await backend.store(Array.from({ length: 6 }, (_, n) => newJob({ delaySeconds: n === 5 ? 3_600 : 0 })));
  const [acked, byTheWay, ...rest] = (await backend.reserve(['mail'], 5)).map(({ receipt }) => receipt);
  const [released, failed, extended] = rest;
  const ways: Settlement[] = [
    { operation: 'release', receipt: released, changes: {}, delaySeconds: 3_600 },
    { operation: 'fail', receipt: failed, failure: FAILURE },
    { operation: 'extend', receipt: extended, seconds: 60 },
    { operation: 'ack', receipt: acked, followUps: [] },
  ];
  for (const settlement of ways) {
    expect(await backend.settle([settlement])).toEqual([{ status: 'applied' }]);
  }
  const settled = backend.settle([{ operation: 'ack', receipt: byTheWay, followUps: [] }]);
  await backend.reserve(['mail'], 1);
  expect(await settled).toEqual([{ status: 'applied' }]);
}

/** A session reports its statistics only now and then. With this trigger it does so after each write to the jobs. */
const REPORT_AFTER_WRITES = `
  create function report() returns trigger language plpgsql
    as 'begin perform pg_stat_force_next_flush(); return null; end';
  create trigger report after insert or update or delete on kinetis_queue_jobs execute function report()`;

/** Rows of the queue's tables that the server has read in sequential scans. */
async function rowsWalked(orm: ServerOrm): Promise<number> {
  const [row] = await orm.em
    .getConnection()
    .execute(
      "select sum(seq_tup_read) as walked from pg_stat_user_tables where relname like 'kinetis_queue%'",
    );
  return Number(row?.['walked']);
}

describe.runIf(isTested('postgres'))('a worker that began on empty tables of PostgreSQL', () => {
  it('soon reads no table from end to end when there is a backlog of which the server has no statistics yet', async () => {
    const driver = driverNamed('postgresql');
    const database = await newDatabase(driver);
    const orm = await openServerOrm(driver, database);
    await migrateSqlQueue(orm);
    await orm.em.getConnection().execute('alter table kinetis_queue_jobs set (autovacuum_enabled = off)');
    await orm.em.getConnection().execute(REPORT_AFTER_WRITES);
    const backend = await openBackend({ orm, poolSize: 1 });
    for (let times = 0; times < UNTIL_KEPT; times += 1) await everyStatement(backend);

    await backend.store(Array.from({ length: BACKLOG }, () => newJob()));
    const walkedBy = async (work: () => Promise<void>): Promise<number> => {
      const before = await rowsWalked(orm);
      await work();
      return (await rowsWalked(orm)) - before;
    };
    await waitFor('new plans', async () => (await walkedBy(() => everyStatement(backend))) < BACKLOG / 10);
    expect(await walkedBy(() => everyStatement(backend))).toBeLessThan(BACKLOG / 10);
  });
});

describe.runIf(isTested('postgres'))('a connection to PostgreSQL', () => {
  // Changes to roles and much activity in other databases also make the server plan again.
  it('keeps its plans until a table has grown', { tags: ['release', 'alone'] }, async () => {
    const connection = await newQueueDatabase(driverNamed('postgresql'));
    vi.useFakeTimers({ toFake: ['performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const { executor } = await openDatabase({ connection, poolSize: 1 });
    const query = (sql: string) => executor.session({ acquireTimeoutMs: 45_000 }, ({ all }) => all(sql));
    // The planner calls an immutable function, and the plan keeps the result.
    await query(`
      create function plan_id() returns float immutable language plpgsql as 'begin return random(); end';
      prepare plan_id as select plan_id()`);
    async function planAfterTenSeconds() {
      for (let second = 0; second < 10; second++) {
        vi.advanceTimersByTime(1_000);
        await query('select 1');
      }
      return query('execute plan_id');
    }

    const plan = await planAfterTenSeconds();
    expect(await planAfterTenSeconds()).toEqual(plan);

    await (await openBackend({ connection })).store([newJob()]);
    expect(await planAfterTenSeconds()).not.toEqual(plan);
  });
});
