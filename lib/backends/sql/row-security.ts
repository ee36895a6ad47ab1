// Explains what PostgreSQL's row-level security does to the tables. The server reports no error for a row that a policy hides.
import { ok, problem, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, isTrue } from './dialects/statement.js';
import type { SqlRow, SqlSession } from './executor/sql-executor.js';
import type { Table } from './permissions.js';

/** The letter of each command in the catalog. Locking a row counts as an update. */
const COMMANDS = { select: 'r', insert: 'a', update: 'w', delete: 'd' } as const;
type Command = keyof typeof COMMANDS;

const EVERY_COMMAND: readonly Command[] = ['select', 'insert', 'update', 'delete'];

/** What workers and producers do with each table. An operator's own writes fail with an error. */
const USED: Record<Table, readonly Command[]> = {
  jobs: EVERY_COMMAND,
  failed_jobs: EVERY_COMMAND,
  paused_queues: ['select'],
  schema: ['select'],
  state_records: EVERY_COMMAND,
  groups: EVERY_COMMAND,
  group_arrivals: ['select', 'insert', 'delete'],
  inbox: ['select', 'update', 'delete'],
  outcomes: ['select', 'insert', 'delete'],
};

/** A condition that depends on the row counts as `some`. */
type Reach = 'all' | 'some' | 'none';

/** With a `problem`, this user cannot do its work on the table. With a `warning`, it may miss rows. */
export interface RowSecurity extends Finding {
  readonly topic: Table;
  /** What this user may do with no row. */
  readonly denied: readonly Command[];
}

/** Returns a finding for each table that has row-level security. It may abort an open transaction. */
export async function checkRowSecurity(
  session: SqlSession,
  dialect: SqlDialect<'policies'>,
  only?: Table,
): Promise<RowSecurity[]> {
  const rows: SqlRow[] = [];
  for (const row of await all(session, dialect.sql.policies))
    if (only === undefined || row['table_name'] === only) rows.push(await evaluated(session, dialect, row));
  const byTable = Map.groupBy(rows, (row) => row['table_name'] as Table);
  return [...byTable].map(([table, ofTable]) => findingOf(table, dialect.tables.prefix, ofTable));
}

/** Joins the findings of several tables. */
export function summaryOf(findings: readonly Finding[]): { message: string; mend: string } {
  const { mend = '' } = findings.find(({ level }) => level === 'problem') ?? findings[0] ?? {};
  return {
    message: findings.map(({ message }) => message).join('. The '),
    mend: findings.length > 1 ? `on each of these tables, ${mend}` : String(mend),
  };
}

/** Returns the message of an error or a warning. */
export function describeRowSecurity({ message, mend }: Pick<Finding, 'message' | 'mend'>): string {
  return `sql(): ${message}. To fix it, ${mend}.`;
}

/** Replaces each condition that reads no column, such as one on `current_user`, with its value. */
async function evaluated(
  session: SqlSession,
  dialect: SqlDialect<'policies'>,
  policy: SqlRow,
): Promise<SqlRow> {
  if (!isTrue(policy['is_active']) || !isTrue(policy['is_for_user']) || isTrue(policy['reads_row']))
    return policy;
  const valueOf = async (condition: unknown): Promise<unknown> => {
    if (condition === null || condition === 'true' || condition === 'false') return condition;
    try {
      const [row] = await session.all(`select (${String(condition)}) is true as passes`);
      return String(isTrue(row?.['passes']));
    } catch (error) {
      if (['unknown', 'unreachable'].includes(dialect.classify(error))) throw error;
      return condition;
    }
  };
  return {
    ...policy,
    condition: await valueOf(policy['condition']),
    new_row_condition: await valueOf(policy['new_row_condition']),
  };
}

function findingOf(topic: Table, prefix: string, rows: readonly SqlRow[]): RowSecurity {
  const [table = {}] = rows;
  const policies = rows.filter(({ name }) => name !== null);
  const subject = `row-level security on ${prefix}${topic}`;
  const listed = policies.map(({ name }) => `the policy "${String(name)}"`).join(', ') || 'no policy';
  // The server check, which reports the other tables, names no user.
  const user = topic === 'inbox' ? `the user "${String(table['user_name'])}"` : 'this account';
  const granted = (command: Command): boolean => isTrue(table[`may_${command}`]);
  // A user who may not delete is not a worker, and only counts the rows of the inbox.
  const commands =
    topic === 'inbox' && !granted('delete') ? (['select'] as const) : USED[topic].filter(granted);
  const reaching = (reach: Reach): Command[] =>
    commands.filter((command) => isTrue(table['is_active']) && reachOf(policies, command) === reach);
  const fix =
    `give ${user} a policy \`for ${granted('insert') || granted('delete') ? 'all' : 'select'} using (true)\` and exempt it from any restrictive policy, or disable ` +
    'row-level security on the table. See "Row-level security" in docs/backends/sql.md';
  const [denied, limited] = [reaching('none'), reaching('some')];
  const result = (finding: Finding): RowSecurity => ({ ...finding, topic, denied });
  if (denied.length > 0) {
    const message = `${subject} does not let ${user} ${denied.join(' or ')} any row. The table has ${listed}`;
    // A producer or a viewer can do its work without reading every table.
    const isNeeded =
      granted('delete') || denied.includes('insert') || topic === 'schema' || topic === 'paused_queues';
    return result((isNeeded ? problem : warning)(topic, message, fix));
  }
  if (limited.length > 0) {
    const message = `${subject} may not let ${user} ${limited.join(' or ')} every row. The table has ${listed}`;
    return result(warning(topic, message, fix));
  }
  return result(
    ok(topic, `${subject} does not restrict ${user}, but may restrict other users. The table has ${listed}`),
  );
}

/** A row must pass one permissive policy, and every restrictive one. */
function reachOf(policies: readonly SqlRow[], command: Command): Reach {
  const applying = policies.filter(
    (policy) => isTrue(policy['is_for_user']) && ['*', COMMANDS[command]].includes(String(policy['command'])),
  );
  const reaches = (isPermissive: boolean): Reach[] =>
    applying
      .filter((policy) => isTrue(policy['is_permissive']) === isPermissive)
      .map((policy) => reachOfOne(policy, command));
  const [permissive, restrictive] = [reaches(true), reaches(false)];
  if (permissive.every((reach) => reach === 'none') || restrictive.includes('none')) return 'none';
  return permissive.includes('all') && !restrictive.includes('some') ? 'all' : 'some';
}

function reachOfOne(policy: SqlRow, command: Command): Reach {
  const onNewRow = policy['new_row_condition'];
  // A policy without a condition permits nothing, and restricts nothing.
  const condition =
    (command === 'insert' ? onNewRow : null) ??
    policy['condition'] ??
    String(!isTrue(policy['is_permissive']));
  if (condition === 'false') return 'none';
  // In an update, the condition on the new row does not keep a worker from locking a row.
  const allowsChange = command !== 'update' || (onNewRow ?? 'true') === 'true';
  return condition === 'true' && allowsChange ? 'all' : 'some';
}
