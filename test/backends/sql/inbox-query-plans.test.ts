import { expect, it } from 'vitest';
import { INBOX_STATEMENTS } from '../../../lib/backends/sql/inbox/statements.generated.js';
import { openProducer } from '../../features/inbox/inbox-fixture.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { databaseAt, describeOnEachDatabase } from '../../support/sql/state.js';

const SIZE = process.env['KINETIS_TEST_LONG'] ? 100_000 : 10_000;
const PAGE = 50;
const HOUR_MS = 3_600_000;
const NOW = Date.now();

/** The name, queue, grace_from and retry_at of a backlog. The worker has the class `Mine`, and watches `default` and `mail`. */
const BACKLOGS = {
  'new rows': `'Mine', null, 0, 0`,
  "rows in another service's queue": `'Other', 'other', 0, 0`,
  'new rows of an unknown name': `'Other', 'mail', 0, 0`,
  'unknown rows in their grace': `'Other', null, ${NOW}, 0`,
  'postponed rows': `'Mine', null, ${NOW}, ${NOW + HOUR_MS}`,
  'postponed rows that are due': `'Mine', null, 1, 1`,
};

/** These read no rows of the inbox, or are meant to read all of a kind. */
const UNPLANNED = /^(countInbox|listPostponedRows|insert|readFailedRow|\w+OnDuplicate)/;

/** Inserts the backlog, and then a page of new rows. */
function fillOf(columns: string): string[] {
  const insert = 'insert into kinetis_queue_inbox (name, queue, grace_from, retry_at)';
  const ten = `(${Array.from({ length: 10 }, (_, n) => `select ${n}`).join(' union all ')})`;
  const rows = Array.from({ length: Math.log10(SIZE) }, (_, n) => `${ten} as t${n}`).join();
  return [
    `${insert} select ${columns} from ${rows}`,
    `${insert} select 'Mine', null, 0, 0 from ${rows} limit ${PAGE}`,
  ];
}

/** Returns the statements of a conversion with their values. `first` is the id of the first new row of `Mine`. */
function statementsOf(dialect: keyof typeof INBOX_STATEMENTS, first: number) {
  const names = ['Absent', 'Mine'];
  // A worker does not search for unknown names while it has a backlog of new rows.
  const queues = first === 1 ? [null] : ['default', 'mail'];
  const ids = Array.from({ length: PAGE }, (_, n) => SIZE / 2 + n);
  const values = {
    names,
    givenNames: JSON.stringify(names),
    queues,
    ids,
    given: JSON.stringify(ids),
    id: String(ids[0]),
    first: String(first),
    limit: PAGE,
    graceMs: HOUR_MS,
  };
  return Object.entries(INBOX_STATEMENTS[dialect])
    .filter(([name]) => !UNPLANNED.test(name))
    .map(([name, statement]) => ({
      name,
      sql: statement.sql,
      values: statement.names.map((each) => values[each] ?? 1),
    }));
}

/** A plan does not count the entries that it skips inside an index, but it does count their pages. */
function readByPlan(node): number {
  const rows = (node['Actual Rows'] + (node['Rows Removed by Filter'] ?? 0)) * node['Actual Loops'];
  const isScan = node['Node Type'].endsWith('Scan');
  const own = isScan ? [rows, node['Shared Hit Blocks'] + node['Shared Read Blocks']] : [];
  return Math.max(0, ...own, ...(node.Plans ?? []).map(readByPlan));
}

const SERVERS = {
  postgresql: {
    setUp: ['alter table kinetis_queue_inbox set (autovacuum_enabled = off)'],
    // The second way keeps the table's pages, so the planner expects no rows however many pages are added.
    emptyings: [
      ['truncate kinetis_queue_inbox restart identity'],
      [
        'delete from kinetis_queue_inbox',
        'vacuum (truncate false) kinetis_queue_inbox',
        'alter table kinetis_queue_inbox alter id restart',
      ],
    ],
    analyze: 'analyze kinetis_queue_inbox',
    modes: ['generic', 'custom'].map((kind) => `set plan_cache_mode = force_${kind}_plan`),
    async read(query, { sql, values }): Promise<number> {
      const literals = values.map((value) =>
        Array.isArray(value) ? `'{${value.map(String)}}'` : `'${value}'`,
      );
      await query(`deallocate all; prepare explained as ${sql}`);
      const [row] = await query(`explain (analyze, buffers, format json) execute explained (${literals})`);
      return readByPlan(row['QUERY PLAN'][0].Plan);
    },
  },
  mysql: {
    // No counter shows the entries that a pushed condition skips.
    setUp: [
      'alter table kinetis_queue_inbox stats_auto_recalc = 0',
      "set optimizer_switch = 'index_condition_pushdown=off'",
    ],
    emptyings: [['truncate kinetis_queue_inbox']],
    analyze: 'analyze table kinetis_queue_inbox',
    modes: ['set session transaction isolation level read committed'],
    async read(query, { sql, values }): Promise<number> {
      const soFar = async () =>
        (await query("show session status like 'Handler_read%'")).reduce(
          (sum, { Value }) => sum + Number(Value),
          0,
        );
      const before = await soFar();
      await query(sql, values);
      return (await soFar()) - before;
    },
  },
};

describeOnEachDatabase('the plans of the inbox', (driver) => {
  it.runIf(driver === null)('neither scan nor sort the table, whatever its statistics', async () => {
    const { connection } = await databaseAt(0, null);
    await migrateSqlQueue(connection, { inbox: true });
    const { query, insert } = await openProducer(connection);
    await insert({ name: 'Mine' });
    for (const change of ['select 1', 'analyze', ...fillOf(BACKLOGS['new rows']), 'analyze']) {
      await query(change);
      for (const { name, sql } of statementsOf('sqlite', 1)) {
        const plan = await query(`explain query plan ${sql.replaceAll('?', 'null')}`);
        expect(
          plan.filter(({ detail }) => /SCAN \w*inbox|TEMP B-TREE/.test(detail)),
          name,
        ).toEqual([]);
      }
    }
  });

  it.runIf(driver !== null).each(Object.entries(BACKLOGS))(
    'read about a page of a backlog of %s',
    { tags: ['release'], timeout: 240_000 },
    async (_, columns) => {
      const { connection, database } = await databaseAt(6, driver);
      const { query } = await openProducer(connection);
      const { setUp, emptyings, analyze, modes, read } = SERVERS[database.dialect.name];
      const stages = {
        'no statistics': [...setUp, ...fillOf(columns)],
        ...Object.fromEntries(
          emptyings.map((steps) => [`statistics after ${steps[0]}`, [...steps, analyze, ...fillOf(columns)]]),
        ),
        'current statistics': [analyze],
      };
      const growing: string[] = [];
      for (const [stage, changes] of Object.entries(stages)) {
        for (const change of changes) await query(change);
        const [{ id }] = await query(
          "select min(id) as id from kinetis_queue_inbox where name = 'Mine' and retry_at = 0",
        );
        for (const mode of modes) {
          await query(mode);
          for (const statement of statementsOf(database.dialect.name, Number(id))) {
            await query('begin');
            const count = await read(query, statement).finally(() => query('rollback'));
            if (count > 8 * PAGE) growing.push(`${statement.name} read ${count} with ${stage} (${mode})`);
          }
        }
      }
      expect(growing).toEqual([]);
    },
  );
});
