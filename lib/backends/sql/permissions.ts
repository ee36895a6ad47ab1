import type { SqlDialect } from './dialects/sql-dialect.js';
import type { SqlSession } from './executor/sql-executor.js';
import { DEFAULT_TABLE_PREFIX, quotedSchema, withTableNames } from './tables.js';

/** What the checks of each table select, insert and set. */
const COLUMNS = {
  jobs: {
    select: 'id, body',
    insert: [
      'id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, priority, stored_at, body',
      "'', '', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, ''",
    ],
    update: 'state = state',
  },
  failed_jobs: {
    select: 'id, body',
    insert: ['id, queue, body, cause, error, message, failed_at', "'', '', '', '', '', '', 0"],
  },
  paused_queues: { select: 'queue', insert: ['queue, paused_at', "'', 0"] },
  group_arrivals: { select: 'seq', insert: ['queue, group_name', "'', ''"] },
  groups: {
    select: 'group_name',
    insert: ['group_name, queue, due_at, turn', "'', '', 0, 0"],
    update: 'turn = turn',
  },
  state_records: {
    select: 'value',
    insert: ['kind, name, version, updated_at, value', "'', '', '', 0, ''"],
    update: "value = ''",
  },
  inbox: { select: 'id, args', insert: ['name', "''"], update: 'retry_at = retry_at' },
  outcomes: {
    select: 'id, value',
    insert: ['finished_at, expires_at, id, queue, value', "0, 0, '00000000000000000000000000000000', '', ''"],
  },
  schema: { select: 'version' },
} as const;

export type Table = keyof typeof COLUMNS;

export type Permission = {
  [T in Table]: readonly [action: keyof (typeof COLUMNS)[T] | 'delete', table: T];
}[Table];

/** An expression for a random name. With a fixed one, two probes would wait for each other. */
const RANDOM_NAME = { postgresql: 'md5(random()::text)', mysql: 'uuid()', sqlite: 'hex(randomblob(16))' };

/** The values of a test row, with an expression for a random name. */
const TEST_ROWS = {
  jobs: (name: string) => `${name}, 'kinetis-probe', 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, '{}'`,
  failed_jobs: (name: string) => `${name}, 'kinetis-probe', '{}', '', '', '', 0`,
  group_arrivals: (name: string) => `'kinetis-probe', ${name}`,
  state_records: (name: string) => `'kinetis-probe', ${name}, '', 0, '{}'`,
  inbox: () => `'kinetis-probe'`,
};

export function tableName({ tables, name }: SqlDialect, table: Table): string {
  return withTableNames(DEFAULT_TABLE_PREFIX + table, quotedSchema(tables, name));
}

export function tryPermission(
  session: SqlSession,
  dialect: SqlDialect,
  permission: Permission,
): Promise<unknown> {
  const sql = statementFor(dialect, permission);
  return permission[0] === 'select' ? session.all(sql) : session.run(sql);
}

/** Returns a statement that affects no row, but fails without the table or the permission. */
export function statementFor(dialect: SqlDialect, [action, table]: Permission): string {
  const {
    select,
    insert = ['', ''],
    update,
  }: { select: string; insert?: readonly [string, string]; update?: string } = COLUMNS[table];
  const name = tableName(dialect, table);
  if (action === 'select') return `select ${select} from ${name} where 1 = 0`;
  if (action === 'update') return `update ${name} set ${update} where 1 = 0`;
  if (action === 'delete') return `delete from ${name} where 1 = 0`;
  return `${insertInto(dialect, table, insert[0])} select ${insert[1]} from (select 0 as never) as no_row where never = 1`;
}

/** The caller must roll it back. */
export function insertOfOneRow(dialect: SqlDialect, table: keyof typeof TEST_ROWS): string {
  return `${insertInto(dialect, table, COLUMNS[table].insert[0])} values (${TEST_ROWS[table](RANDOM_NAME[dialect.name])})`;
}

/** The same for a job whose body is the value of an expression. */
export function insertOfJobWith(dialect: SqlDialect, body: string): string {
  return insertOfOneRow(dialect, 'jobs').replace("'{}'", body);
}

function insertInto(dialect: SqlDialect, table: Table, columns: string): string {
  // MySQL reserves this word.
  const quoted = dialect.name === 'mysql' ? columns.replace('rank', '`rank`') : columns;
  return `insert into ${tableName(dialect, table)} (${quoted})`;
}

export function listPermissions(permissions: readonly Permission[], prefix: string): string {
  const byTable = new Map<string, string[]>();
  for (const [action, table] of permissions) byTable.getOrInsert(table, []).push(action);
  return [...byTable].map(([table, actions]) => `${actions.join(', ')} on ${prefix}${table}`).join('; ');
}
