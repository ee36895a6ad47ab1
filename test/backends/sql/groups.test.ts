import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { GroupTable } from '../../../lib/backends/sql/groups/group-table.js';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import {
  type NewJob,
  type QueueLimits,
  type ReservedItem,
  SchemaOutdatedException,
} from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { newJob, type NewJobFields, openBackend, queryOnce } from '../../support/sql/files.js';
import { openServerOrm, type ServerDriver } from '../../support/sql/servers.js';
import {
  databaseAt,
  describeOnEachDatabase,
  insertOfOldJob,
  migratedDatabase,
} from '../../support/sql/state.js';

const ONE_AT_A_TIME: QueueLimits = { perGroup: { concurrency: 1 } };

function jobOf(group: string, fields?: NewJobFields): NewJob {
  return { ...newJob(fields), group };
}

async function ack(backend: SqlBackend, items: readonly ReservedItem[]): Promise<void> {
  const outcomes = await backend.settle(
    items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })),
  );
  expect(outcomes).toEqual(items.map(() => ({ status: 'applied' })));
}

async function groupsOf(backend: SqlBackend, limit = 10): Promise<unknown[]> {
  return (await backend.reserve(['mail'], limit)).map(({ group }) => group);
}

async function setUp(driver: ServerDriver | null, limits?: QueueLimits, version?: number) {
  const { connection, database, execute } = await (version
    ? databaseAt(version, driver)
    : migratedDatabase(driver));
  const open = (more = {}) => openBackend({ connection, limits: limits ? { mail: limits } : {}, ...more });
  const leftovers = () =>
    queryOnce(
      { connection },
      "select queue from kinetis_queue_groups where group_name <> '' and queue <> '' union all select queue from kinetis_queue_group_arrivals",
    );
  return { connection, database, execute, open, leftovers, backend: await open() };
}

/** Races each group's last ack, and the reserves that remove the group, against the next push to that group. */
async function racePushesAgainstLastAcks(driver: ServerDriver | null, rounds: number): Promise<void> {
  const { backend, open, leftovers } = await setUp(driver, ONE_AT_A_TIME);
  const [producer, other] = [await open(), await open()];
  const groups = Array.from({ length: 20 }, (_, index) => `g${index}`);
  let running: readonly ReservedItem[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const [, , ...reserved] = await Promise.all([
      ack(backend, running),
      Promise.all(
        groups.map((group, index) => sleep((round + index) % 4).then(() => producer.store([jobOf(group)]))),
      ),
      backend.reserve(['mail'], 50),
      sleep(round % 3).then(() => other.reserve(['mail'], 50)),
    ]);
    running = [...reserved.flat(), ...(await backend.reserve(['mail'], 50))];
    expect(running.map(({ group }) => group).sort()).toEqual(groups.toSorted());
  }
  await ack(backend, running);
  expect(await groupsOf(backend)).toEqual([]);
  expect(await leftovers()).toEqual([]);
}

describeOnEachDatabase('groups on SQL', (driver) => {
  it.each([1, 2])('need a migration from version %i, which keeps the jobs', async (version) => {
    const { backend, open, connection, execute } = await setUp(driver, undefined, version);
    const limited = await open({ limits: { mail: ONE_AT_A_TIME } });
    await execute(insertOfOldJob(driver));
    await expect(backend.connect()).rejects.toBeInstanceOf(SchemaOutdatedException);
    await expect(backend.store([jobOf('a')])).rejects.toBeInstanceOf(SchemaOutdatedException);
    await expect(backend.pauseFor('mail', 'a', 1)).rejects.toBeInstanceOf(SchemaOutdatedException);
    expect(await backend.schemaState()).toMatchObject({ present: version, needed: 6 });
    expect(await backend.diagnose()).toMatchObject([{ topic: 'schema', level: 'problem' }]);

    // A connection that was opened before the migration finds the groups without a restart.
    await migrateSqlQueue(connection);
    await limited.connect();
    await limited.store([jobOf('a')]);
    expect(await groupsOf(backend)).toEqual([undefined, 'a']);
  });

  it.runIf(driver !== null)('let pushes through while their migration waits for a transaction', async () => {
    if (driver === null) return;
    const { connection, execute } = await setUp(driver, undefined, 2);
    const { em } = await openServerOrm(driver, 'database' in connection ? (connection.database ?? '') : '');
    const waiting =
      driver.server === 'postgres'
        ? "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
        : "select 1 from information_schema.processlist where db = database() and state like '%metadata lock'";
    const { migrated } = await em.transactional(async (transaction) => {
      await transaction.execute(insertOfOldJob(driver));
      const migration = migrateSqlQueue(connection);
      await waitFor('the migration', async () => (await queryOnce({ connection }, waiting)).length > 0);
      expect(await execute(insertOfOldJob(driver))).toBe(1);
      return { migrated: migration };
    });
    expect(await migrated).toBe(6);
  });

  it('are found again by a migration after a schema diff has dropped their tables', async () => {
    const { backend, open, connection, execute } = await setUp(driver);
    await backend.store([jobOf('a'), jobOf('a'), jobOf('a')]);
    expect(await groupsOf(backend, 1)).toEqual(['a']);
    for (const table of ['groups', 'group_arrivals']) await execute(`drop table kinetis_queue_${table}`);
    const restarted = await open();
    await expect(restarted.connect()).rejects.toBeInstanceOf(SchemaOutdatedException);
    await expect(groupsOf(restarted)).rejects.toBeInstanceOf(SchemaOutdatedException);
    expect(await restarted.schemaState()).toMatchObject({ present: 2 });
    await migrateSqlQueue(connection);
    expect(await groupsOf(restarted)).toEqual(['a', 'a']);
  });

  it('strand no job when pushes race with the last acks', () => racePushesAgainstLastAcks(driver, 15));

  it('strand no job in thousands of those races', { tags: ['release'], timeout: 300_000 }, () =>
    racePushesAgainstLastAcks(driver, 250),
  );

  it('serve a new group at once behind thousands of separate pushes to a blocked one', async () => {
    const { backend, execute } = await setUp(driver, ONE_AT_A_TIME);
    await backend.store([jobOf('a'), jobOf('a')]);
    expect(await groupsOf(backend)).toEqual(['a']);
    const arrivals = Array.from({ length: 2_500 }, () => "('mail', 'a')").join();
    await execute(`insert into kinetis_queue_group_arrivals (queue, group_name) values ${arrivals}`);
    await backend.store([jobOf('b')]);
    expect(await groupsOf(backend)).toEqual(['b']);
  });

  it.runIf(driver !== null)('are reserved while acks keep coming', async () => {
    const { backend } = await setUp(driver, { concurrency: 10 });
    await backend.store([jobOf('a'), jobOf('b')]);
    const [item] = (await backend.reserve(['mail'], 1)) as [ReservedItem];
    const acks: Promise<unknown>[] = [];
    const reserve = { isDone: false };
    const ackAgain = () =>
      acks.push(backend.settle([{ operation: 'ack', receipt: item.receipt, followUps: [] }]));
    ackAgain();
    const reserved = groupsOf(backend).finally(() => (reserve.isDone = true));
    // Two acks are unfinished at all times, as in a busy worker.
    for (let index = 0; index < 2_000 && !reserve.isDone; index += 1) {
      ackAgain();
      await acks[index];
    }
    expect(reserve.isDone).toBe(true);
    expect(await reserved).toEqual(['b']);
    await Promise.all(acks);
  });

  it('leave no row after a clear, or after a pause that outlives the worker', async () => {
    const { backend, open, leftovers } = await setUp(driver);
    await backend.store(Array.from({ length: 1_500 }, (_, index) => jobOf(`g${index}`)));
    await ack(backend, await backend.reserve(['mail'], 1));
    expect(await backend.clear('mail')).toBe(1_499);
    expect(await leftovers()).toEqual([]);

    await backend.store([jobOf('never reserved')]);
    expect(await backend.clear('mail')).toBe(1);
    expect(await leftovers()).toEqual([]);

    await backend.pauseFor('mail', 'a', 0.05);
    await backend.close();
    const restarted = await open();
    await restarted.connect();
    await waitFor('the row to be removed', async () => {
      await groupsOf(restarted);
      return (await leftovers()).length === 0;
    });
  });

  it('are open to a tool without limits, which a slow rate would otherwise hide them from', async () => {
    const { backend, open } = await setUp(driver, { perGroup: { rate: { max: 1, perSeconds: 3_600 } } });
    await backend.store([jobOf('a'), jobOf('a'), jobOf('a')]);
    expect(await groupsOf(backend)).toEqual(['a']);
    expect(await groupsOf(await open({ limits: {} }), 1)).toEqual(['a']);
    expect(await groupsOf(backend)).toEqual([]);
  });

  describe('in a rollout', () => {
    const HOURLY = { max: 1, perSeconds: 3_600 };

    /** 1,500 groups have used their rate, and three of them have another job. `rewritten()` counts the changed rows. */
    async function withWaitingGroups() {
      const old = await setUp(driver, { concurrency: 5_000, perGroup: { rate: HOURLY } });
      await old.backend.store(Array.from({ length: 1_503 }, (_, index) => jobOf(`g${index % 1_500}`)));
      for (let left = 1_500; left > 0; left -= 500)
        await ack(old.backend, await old.backend.reserve(['mail'], 500));
      const rowsWhere = async (condition: string) => {
        const query = `select * from kinetis_queue_groups where queue = 'mail' and ${condition}`;
        return (await queryOnce({ connection: old.connection }, query)).map((row) => JSON.stringify(row));
      };
      const before = new Set(await rowsWhere("group_name <> ''"));
      expect(before.size).toBe(1_500);
      const rewritten = async () =>
        (await rowsWhere("group_name <> ''")).filter((row) => !before.has(row)).length;
      return { ...old, rowsWhere, rewritten };
    }

    it.each([
      ['concurrency', { concurrency: 6_000, perGroup: { rate: HOURLY } }, 0],
      ['lower rate', { perGroup: { rate: { max: 1, perSeconds: 7_200 } } }, 0],
      ['higher rate', { perGroup: { rate: { max: 1, perSeconds: 600 } } }, 3],
    ])('are rewritten only if a job of theirs can start sooner: %s', async (_, limits, count) => {
      const { backend, open, rewritten } = await withWaitingGroups();
      const newer = await open({ limits: { mail: limits } });
      const wakeAll = vi.spyOn(GroupTable.prototype, 'wakeAll');
      const save = vi.spyOn(GroupTable.prototype, 'save');
      onTestFinished(() => void vi.restoreAllMocks());
      for (let poll = 0; poll < 10; poll += 1)
        for (const each of [newer, backend]) expect(await groupsOf(each)).toEqual([]);
      expect(await rewritten()).toBe(count);
      expect(save.mock.calls.flatMap(([rows]) => rows.filter(({ name }) => name.startsWith('g')))).toEqual(
        [],
      );
      expect(wakeAll).not.toHaveBeenCalled();
      await backend.store([jobOf('new')]);
      expect(await groupsOf(backend)).toEqual(['new']);
    });
  });

  it('follow tablePrefix', async () => {
    const { open, connection, backend } = await setUp(driver, ONE_AT_A_TIME);
    const tablePrefix = 'p'.repeat(32);
    await migrateSqlQueue(connection, { tablePrefix });
    const prefixed = await open({ tablePrefix });
    await prefixed.store([jobOf('a'), jobOf('a')]);
    expect(await groupsOf(backend)).toEqual([]);
    expect(await groupsOf(prefixed)).toEqual(['a']);
  });

  it.runIf(driver !== null)('go on during a long transaction, and get its job when it commits', async () => {
    if (driver === null) return;
    const { backend, connection, leftovers } = await setUp(driver, ONE_AT_A_TIME);
    const { em } = await openServerOrm(driver, 'database' in connection ? (connection.database ?? '') : '');
    const late = jobOf('a');
    await backend.store([jobOf('a')]);
    await em.transactional(async (transaction) => {
      await backend.store([late], { transaction });
      await em.fork().transactional((second) => backend.store([jobOf('a')], { transaction: second }));
      await backend.store([jobOf('a')]);
      for (let count = 0; count < 3; count += 1) {
        const items = await backend.reserve(['mail'], 5);
        expect(items).toHaveLength(1);
        await ack(backend, items);
      }
      expect(await groupsOf(backend)).toEqual([]);
      expect(await leftovers()).toEqual([]);
    });
    expect(await backend.reserve(['mail'], 5)).toMatchObject([{ group: 'a', body: late.body }]);
  });

  // MariaDB ends the transaction after commandTimeoutMs, as it does for any other one.
  it.runIf(driver !== null && driver.server !== 'mariadb')(
    'go on after a worker froze with the lock',
    async () => {
      const { backend, database } = await setUp(driver, ONE_AT_A_TIME);
      await backend.store([jobOf('a')]);
      const frozen = database.executor.session({ acquireTimeoutMs: 45_000 }, (session) =>
        new GroupTable(session, database.dialect, 'mail').lock(1_000, () =>
          waitFor('the job', async () => (await groupsOf(backend)).includes('a')),
        ),
      );
      await expect(frozen).rejects.toThrow();
      expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 1 });
    },
  );
});
