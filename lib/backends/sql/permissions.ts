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
  failed_jobs: { insert: ['id, queue, body, cause, error, message, failed_at', "'', '', '', '', '', '', 0"] },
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
} as const;

type Table = keyof typeof COLUMNS;

export type Permission = {
  [T in Table]: readonly [action: keyof (typeof COLUMNS)[T] | 'delete', table: T];
}[Table];

/** Runs a statement that affects no row, but fails without the table or the permission. */
export function tryPermission(
  session: SqlSession,
  dialect: SqlDialect,
  [action, table]: Permission,
): Promise<unknown> {
  const { select, insert, update }: { select?: string; insert: readonly string[]; update?: string } =
    COLUMNS[table];
  const name = withTableNames(DEFAULT_TABLE_PREFIX + table, quotedSchema(dialect.tables, dialect.name));
  if (action === 'select') return session.all(`select ${select} from ${name} where 1 = 0`);
  if (action === 'update') return session.run(`update ${name} set ${update} where 1 = 0`);
  if (action === 'delete') return session.run(`delete from ${name} where 1 = 0`);

  // MySQL reserves this word.
  const columns = dialect.name === 'mysql' ? insert[0]?.replace('rank', '`rank`') : insert[0];
  return session.run(
    `insert into ${name} (${columns}) select ${insert[1]} from (select 0 as never) as no_row where never = 1`,
  );
}
