import { expect, it } from 'vitest';
import type {
  SqlExecutor,
  SqlSession,
  SqlValue,
} from '../../../../lib/backends/sql/executor/sql-executor.js';
import type { SqlDatabase } from '../../../../lib/backends/sql/open-database.js';
import { SqlClient } from '../../../../lib/backends/sql/sql-client.js';
import { sqlSettings } from '../../../../lib/backends/sql/sql.options.js';
import { applyChanges, type Change } from '../../../../lib/backends/sql/state/commits.js';
import { columnsOf } from '../../../../lib/backends/sql/state/state-dialect.js';
import { SqlReceipt } from '../../../../lib/backends/sql/job-row.js';
import { SqlStateStore } from '../../../../lib/backends/sql/state/sql-state-store.js';
import { newJob, openBackend, openOrm } from '../../../support/sql/files.js';
import {
  CLAIM,
  describeOnEachDatabase,
  KIND,
  migratedDatabase,
  namesOf,
  trackedJob,
  write,
} from '../../../support/sql/state.js';

const RECORDS = 10_000;
const PAST = { at: 1 };
const LATER = { inMs: 3_600_000 };

/** The rows and index entries that a session has read. */
const READ_SO_FAR = {
  postgresql: `select pg_stat_get_xact_tuples_returned(oid) as "Value" from pg_class where relname like 'kinetis_queue_%'`,
  mysql:
    "show session status where variable_name like 'Handler_read%' or variable_name = 'Handler_icp_attempts'",
};

/** A store that records the cost of each call. SQLite has no counters, so a scan or a sort counts as reading all records. */
function measuredStore({ executor, dialect, ...rest }: SqlDatabase, planCacheMode = 'auto') {
  let cost = { rows: 0, statements: 0, tookWriteId: false };
  const counting = (session: SqlSession): SqlSession => {
    const note = async (sql: string, values?: readonly SqlValue[]): Promise<void> => {
      cost.statements += 1;
      if (dialect.name !== 'sqlite' || sql.startsWith('pragma')) return;
      const steps = await session.all(`explain query plan ${sql}`, values);
      const isBounded = /^(?!SCAN (?!given|CONSTANT)|.*TEMP B-TREE|.*\(kind=\?\)$)/;
      if (!steps.every(({ detail }) => isBounded.test(String(detail)))) cost.rows += RECORDS;
    };
    return {
      ...session,
      run: (sql, values) => note(sql, values).then(() => session.run(sql, values)),
      all: (sql, values) => note(sql, values).then(() => session.all(sql, values)),
    };
  };
  const session: SqlExecutor['session'] = (options, work) =>
    executor.session(options, (plain) => {
      const { name } = dialect;
      if (name === 'sqlite') return work(counting(plain));
      const readSoFar = async () =>
        (await plain.all(READ_SO_FAR[name])).reduce((sum, row) => sum + Number(row['Value']), 0);
      return plain.atomically(async () => {
        if (name === 'postgresql') await plain.run(`set local plan_cache_mode = ${planCacheMode}`);
        const before = await readSoFar();
        const result = await work(counting(plain));
        const after = await readSoFar();
        cost.rows += after - before;
        if (name === 'postgresql')
          cost.tookWriteId ||=
            (await plain.run('select where pg_current_xact_id_if_assigned() is not null')) > 0;
        return result;
      });
    });
  const settings = sqlSettings({});
  const database = { ...rest, dialect, executor: { session, close: async () => undefined } };
  const store = new SqlStateStore(new SqlClient(async () => database, settings), settings, 'default');
  return async (call: (store: SqlStateStore) => Promise<unknown>) => {
    await store.read(KIND, []);
    cost = { rows: 0, statements: 0, tookWriteId: false };
    await call(store);
    return { ...cost };
  };
}

async function pollIdly(store: SqlStateStore): Promise<void> {
  expect((await store.claimDue(KIND, { limit: 100, leaseMs: 1_000 })).records).toEqual([]);
  expect(await store.removeExpired(100)).toBe(0);
  expect(await store.trim(KIND, 'other', { keep: 10, limit: 100 })).toBe(0);
}

describeOnEachDatabase('the cost of the state store', (driver) => {
  it('does not grow with the records that a call does not concern', async () => {
    const { connection, database, execute } = await migratedDatabase(driver);
    const plain = (await openBackend({ connection })).stateStore();
    // Schedules are listed by name alone, so they all have the same position.
    const put = { due: LATER, expires: LATER, listed: { group: 'g', position: 0 } };
    await plain.write(namesOf(RECORDS).map((name) => write(name, null, put)));
    const middle = namesOf(RECORDS).slice(5_000, 5_010);

    const modes = driver?.name === 'postgresql' ? ['force_custom_plan', 'force_generic_plan'] : ['auto'];
    const analyze = `analyze ${driver?.backend === 'mariadb' ? 'table ' : ''}kinetis_queue_state_records`;
    // A vacuum under an old snapshot can record the table as empty.
    const empty = "update pg_class set reltuples = 0 where relname like 'kinetis_queue_state%'";
    const phases = { none: 'select 1', current: analyze, ...(driver?.name === 'postgresql' && { empty }) };
    for (const [statistics, statement] of Object.entries(phases)) {
      await execute(statement);
      for (const mode of modes) {
        const costOf = measuredStore(database, mode);
        const fresh = namesOf(10, `${statistics} ${mode}`);
        const calls: Record<string, (store: SqlStateStore) => Promise<unknown>> = {
          idle: pollIdly,
          read: (store) => store.read(KIND, middle),
          lookUp: (store) => store.lookUp(['g', 'none'].map((group) => ({ kind: KIND, group }))),
          list: (store) => store.list(KIND, 'g', { limit: 10, cursor: `0:${middle[0]}` }),
          lists: (store) => Promise.all(fresh.map((group) => store.list(KIND, group, { limit: 10 }))),
          create: (store) => store.write(fresh.map((name) => write(name, null, { due: PAST }))),
          readDue: async (store) => store.readDue?.(KIND, 10),
          claimDue: (store) => store.claimDue(KIND, { limit: 10, leaseMs: 3_600_000 }),
          replace: (store) => store.write(fresh.map((name) => write(name, 'v1', { expires: PAST }))),
          removeExpired: (store) => store.removeExpired(10),
          trim: (store) => store.trim(KIND, 'g', { keep: 10, limit: 10 }),
          mixed: (store) =>
            store.write([write(`${fresh[0]}`, null), ...middle.map((name) => write(name, 'v1', put))]),
          delete: (store) => store.write([write(`${fresh[0]}`, 'v1', null)]),
        };
        for (const [name, call] of Object.entries(calls)) {
          expect
            .soft((await costOf(call)).rows, `${name}, ${mode}, statistics: ${statistics}`)
            .toBeLessThan(400);
        }
      }
    }
    // Counting does read a whole group, which shows that the measurement works.
    if (driver === null) return;
    expect((await measuredStore(database)((store) => store.count(KIND, 'g'))).rows).toBeGreaterThan(9_000);
  });

  it.runIf(driver?.name === 'postgresql')(
    'is one statement for a commit, which reads no backlog',
    async () => {
      const { connection, database, execute } = await migratedDatabase(driver);
      const backend = await openBackend({ connection });
      const tracked = namesOf(RECORDS).map((uniqueKey) => trackedJob({ uniqueKey }));
      await backend.commit({
        writes: tracked.flatMap(({ writes }) => writes),
        store: tracked.flatMap(({ store }) => store),
      });
      const empty = "update pg_class set reltuples = 0 where relname like 'kinetis_queue_%'";
      for (const statistics of ['select 1', 'analyze', empty]) {
        await execute(statistics);
        for (const mode of ['force_custom_plan', 'force_generic_plan']) {
          const costOf = (change: Partial<Change>, reserve?: Parameters<typeof applyChanges>[2]) =>
            measuredStore(
              database,
              mode,
            )(async (store) => {
              const writes = [
                columnsOf({ ...tracked.pop()!.writes[0]!, ifVersion: 'new', put: null }, false),
              ];
              const changes = [{ writes, store: [], ack: undefined, ...change }];
              const { outcomes, rows } = await store.change({}, (attempt) =>
                applyChanges(attempt, changes, reserve),
              );
              expect(outcomes).toMatchObject([{ status: 'applied' }]);
              expect(rows.filter((row) => row['claimed_at'])).toHaveLength(reserve ? 10 : 0);
            });
          const [remove] = tracked.pop()!.store;
          const replacing = await costOf({
            remove,
            store: [newJob({ uniqueKey: remove!.header.uniqueKey })],
          });
          const receipt = (await backend.reserve(['mail'], 1))[0]!.receipt as SqlReceipt;
          const request = { queues: ['mail'], limit: 10, token: 't', leaseSeconds: 90 };
          const acking = await costOf(
            { ack: { receipt, settlement: { operation: 'ack', receipt, followUps: [] } } },
            { request, claim: CLAIM, committing() {} },
          );
          expect(replacing.statements).toBe(1);
          expect.soft(replacing.rows, `replace, ${mode}, ${statistics}`).toBeLessThan(400);
          expect.soft(acking.rows, `ack, ${mode}, ${statistics}`).toBeLessThan(400);
        }
      }
    },
  );

  it.runIf(driver !== null)('is a few statements for a batch, and no write for an idle poll', async () => {
    const costOf = measuredStore((await migratedDatabase(driver)).database);
    const names = namesOf(100);
    const costs = [
      await costOf((store) =>
        store.write(names.map((name) => write(name, null, { due: LATER, expires: LATER }))),
      ),
      await costOf(pollIdly),
      await costOf((store) => store.write(names.map((name) => write(name, 'v1', { version: 'v2' })))),
    ];
    if (driver?.name === 'postgresql') {
      expect(costs.map(({ statements }) => statements)).toEqual([1, 3, 1]);
      expect(costs.map(({ tookWriteId }) => tookWriteId)).toEqual([true, false, true]);
    } else {
      // MySQL reads the clock or locks the rows, and may read its packet limit.
      for (const { statements } of costs) expect(statements).toBeLessThanOrEqual(3);
    }
  });

  it('is shared by lists at the same time, which return the same pages as alone', async () => {
    const store = (
      await openBackend({ connection: (await migratedDatabase(driver)).connection })
    ).stateStore();
    const groups = namesOf(10);
    const fill = (group: string, length: number) =>
      store.write(
        namesOf(length, group).map((name, index) =>
          write(name, null, { listed: { group, position: index % 2 } }),
        ),
      );
    await Promise.all([...groups.map(fill), fill('0', 1_000)]);
    await store.write([write('expired', null, { expires: PAST, listed: { group: groups[1], position: 0 } })]);
    const pageOf = async (group: string) => ({ ...(await store.list(KIND, group, { limit: 5 })), now: 0 });
    for (const wanted of [
      [...groups, groups[2]],
      ['0', ...groups],
    ]) {
      const together = await Promise.all(wanted.map(pageOf));
      for (const [index, group] of wanted.entries()) expect(together[index]).toEqual(await pageOf(group));
    }
  });

  it.runIf(driver === null)('includes no write lock for an idle poll', async () => {
    const { connection } = await migratedDatabase(null);
    const store = (await openBackend({ connection })).stateStore();
    await store.write([
      write('a', null, { due: LATER, expires: LATER, listed: { group: 'other', position: 0 } }),
    ]);
    const { em } = await openOrm(connection.driver === 'sqlite' ? connection.file : '');
    await em.transactional(async (transaction) => {
      await transaction
        .getConnection()
        .execute('delete from kinetis_queue_jobs', [], 'run', transaction.getTransactionContext());
      await pollIdly(store);
    });
  });
});
