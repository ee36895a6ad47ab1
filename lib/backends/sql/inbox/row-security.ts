// Explains what PostgreSQL's row-level security does to the inbox. The server reports no error for a row that a policy hides.
import { ok, problem, warning } from '../../../contract/findings.js';
import type { Finding } from '../../../contract/index.js';
import { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import type { SqlDialect } from '../dialects/sql-dialect.js';
import { all, isTrue } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';

/** What a worker does with a row, and its letter in the catalog. Locking a row counts as an update. */
const COMMANDS = { select: 'r', update: 'w', delete: 'd' } as const;
type Command = keyof typeof COMMANDS;

/** Only the server can evaluate a condition, so any but a constant one counts as `some`. */
type Reach = 'all' | 'some' | 'none';

/** See `InboxTable.checkRowSecurity()`. */
export async function checkRowSecurity(session: SqlSession, dialect: SqlDialect): Promise<Finding | null> {
  if (!(dialect instanceof PostgresqlDialect)) return null;
  const rows = await all(session, dialect.sql.inboxPolicies);
  const [table] = rows;
  if (table === undefined) return null;
  const policies = rows.filter(({ name }) => name !== null);
  const subject = `row-level security on ${dialect.tables.prefix}inbox`;
  const listed =
    policies.length === 0
      ? 'no policy'
      : policies.map(({ name }) => `the policy "${String(name)}"`).join(', ');
  const user = `the user "${String(table['user_name'])}"`;
  // A user who may not delete is not a worker, and only counts the rows.
  const isWorker = isTrue(table['may_delete']);
  const commands: Command[] = isWorker ? ['select', 'update', 'delete'] : ['select'];
  const reaching = (reach: Reach): string =>
    commands
      .filter((command) => isTrue(table['is_active']) && reachOf(policies, command) === reach)
      .join(' or ');
  const fix =
    `give ${user} a policy \`for ${isWorker ? 'all' : 'select'} using (true)\` and exempt it from any restrictive policy, or disable ` +
    'row-level security on the table. See "Row-level security" in docs/guides/inbox.md';

  const [never, sometimes] = [reaching('none'), reaching('some')];
  if (never !== '') {
    const message = `${subject} does not let ${user} ${never} any row. The table has ${listed}`;
    return (isWorker ? problem : warning)('inbox', message, fix);
  }
  if (sometimes !== '')
    return warning(
      'inbox',
      `${subject} may not let ${user} ${sometimes} every row. The table has ${listed}`,
      fix,
    );
  return ok(
    'inbox',
    `${subject} does not restrict ${user}, but may restrict other users. The table has ${listed}`,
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
  // A policy without a condition permits nothing, and restricts nothing.
  const condition = policy['condition'] ?? String(!isTrue(policy['is_permissive']));
  if (condition === 'false') return 'none';
  // The condition on the new row can only keep a worker from postponing a row.
  const allowsChange = command !== 'update' || (policy['new_row_condition'] ?? 'true') === 'true';
  return condition === 'true' && allowsChange ? 'all' : 'some';
}
