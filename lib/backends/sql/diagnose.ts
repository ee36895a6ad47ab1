import { clockFinding, ok, problem, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { DURABILITY } from './dialects/findings.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, first, type NamedStatements, run } from './dialects/statement.js';
import { schemaState } from './migrate.js';
import { GROUPS_SCHEMA_VERSION } from './migrations.js';
import { failedAs, translateError } from './server-errors.js';
import type { SqlClient } from './sql-client.js';
import type { SqlSettings } from './sql.options.js';
import { stateDialectOf } from './state/sql-state-store.js';

/** The permissions of each role in docs/sql.md. Each statement touches no row, but fails without the permission. */
const PERMISSIONS = [
  { role: 'push', action: 'insert', table: 'jobs', statement: 'mayInsertJob' },
  { role: 'work', action: 'select', table: 'jobs', statement: 'mayReadJob' },
  { role: 'work', action: 'update', table: 'jobs', statement: 'mayUpdateJob' },
  { role: 'work', action: 'delete', table: 'jobs', statement: 'mayDeleteJob' },
  { role: 'work', action: 'insert', table: 'failed_jobs', statement: 'mayInsertFailed' },
  { role: 'work', action: 'delete', table: 'failed_jobs', statement: 'mayDeleteFailed' },
  { role: 'work', action: 'select', table: 'paused_queues', statement: 'mayReadPaused' },
  { role: 'operate', action: 'insert', table: 'paused_queues', statement: 'mayInsertPaused' },
  { role: 'operate', action: 'delete', table: 'paused_queues', statement: 'mayDeletePaused' },
] as const;

/** What limits and groups need in addition. A producer needs only the first. */
const GROUP_PERMISSIONS = [
  { action: 'insert', table: 'group_arrivals', statement: 'mayAnnounce' },
  { action: 'select', table: 'group_arrivals', statement: 'mayReadArrivals' },
  { action: 'delete', table: 'group_arrivals', statement: 'mayDeleteArrivals' },
  { action: 'select', table: 'groups', statement: 'mayRead' },
  { action: 'insert', table: 'groups', statement: 'mayInsert' },
  { action: 'update', table: 'groups', statement: 'mayUpdate' },
  { action: 'delete', table: 'groups', statement: 'mayDelete' },
] as const;

const STATE_PERMISSIONS = [
  { action: 'select', table: 'state_records', statement: 'mayRead' },
  { action: 'insert', table: 'state_records', statement: 'mayInsert' },
  { action: 'update', table: 'state_records', statement: 'mayUpdate' },
  { action: 'delete', table: 'state_records', statement: 'mayDelete' },
] as const;

const GRANT =
  "grant the permissions that docs/sql.md lists for the user's role, unless the user is meant to be limited";

/** Checks the tables, the user's permissions, the TLS options, the server's settings and its clock. */
export async function diagnoseSql(
  client: SqlClient,
  settings: SqlSettings,
  needed: number,
  hasStateStore: boolean,
): Promise<readonly Finding[]> {
  try {
    const { present } = await schemaState(client, settings, needed);
    const found = present === 0 ? 'the tables do not exist' : `the tables have version ${present}`;
    const message = `${found}; this package needs version ${needed}`;
    const tls = client.opened?.tlsFindings?.() ?? [];
    if (present < needed) return [problem('schema', message, 'npx kinetis-queue migrate'), ...tls];
    const { dialect } = await client.database();
    return [
      ok('schema', message),
      await checkGrants(client, dialect),
      ...(hasStateStore ? [await checkStateGrants(client, dialect)] : []),
      ...(present < GROUPS_SCHEMA_VERSION ? [] : await checkGroupGrants(client, dialect, needed)),
      ...tls,
      ...(await checkServer(client)),
    ];
  } catch (error) {
    throw translateError(error, 'diagnose()');
  }
}

async function checkGrants(client: SqlClient, { sql, tables }: SqlDialect): Promise<Finding> {
  const missing = await missingOf(client, sql, PERMISSIONS);
  const roles = new Set(PERMISSIONS.map(({ role }) => role));
  for (const { role } of missing) roles.delete(role);
  const allowed =
    roles.size === 0 ? 'the user cannot use the queue' : `the user may ${[...roles].join(', ')}`;
  if (missing.length === 0) return ok('grants', allowed);
  const message = `${allowed}; missing permissions: ${listOf(missing, tables.prefix)}`;
  return (roles.size === 0 ? problem : warning)('grants', message, GRANT);
}

/** Groups need no option, so an application without limits may use them or not. Only what it lacks is reported. */
async function checkGroupGrants(client: SqlClient, dialect: SqlDialect, needed: number): Promise<Finding[]> {
  const missing = await missingOf(client, dialect.groupSql, GROUP_PERMISSIONS);
  const hasLimits = needed >= GROUPS_SCHEMA_VERSION;
  if (missing.length === 0) return hasLimits ? [ok('grants', 'the user may use limits and groups')] : [];
  const message = `missing permissions for limits and groups: ${listOf(missing, dialect.tables.prefix)}`;
  if (!hasLimits) return [ok('grants', `${message}; jobs without a group do not need them`)];
  return [warning('grants', message, GRANT)];
}

async function checkStateGrants(client: SqlClient, dialect: SqlDialect): Promise<Finding> {
  const missing = await missingOf(client, stateDialectOf(dialect).sql, STATE_PERMISSIONS);
  if (missing.length === 0) return ok('grants', 'the user may use the state store');
  const message = `missing permissions for the state store: ${listOf(missing, dialect.tables.prefix)}`;
  return (missing.some(({ action }) => action === 'select') ? problem : warning)('grants', message, GRANT);
}

async function missingOf<Permission extends { action: string; statement: string }>(
  client: SqlClient,
  sql: NamedStatements<Permission['statement']>,
  permissions: readonly Permission[],
): Promise<Permission[]> {
  const missing: Permission[] = [];
  for (const permission of permissions) {
    const statement: Permission['statement'] = permission.statement;
    const send = permission.action === 'select' ? all : run;
    if (!(await isAllowed(client.session<unknown>((session) => send(session, sql[statement])))))
      missing.push(permission);
  }
  return missing;
}

function listOf(missing: readonly { action: string; table: string }[], prefix: string): string {
  const byTable = new Map<string, string[]>();
  for (const { table, action } of missing) byTable.set(table, [...(byTable.get(table) ?? []), action]);
  return [...byTable].map(([table, actions]) => `${actions.join(', ')} on ${prefix}${table}`).join('; ');
}

/** A read-only SQLite file fails as `refused`. For a user who may not see the tables, they do not exist. */
async function isAllowed(probe: Promise<unknown>): Promise<boolean> {
  try {
    await probe;
    return true;
  } catch (error) {
    if (failedAs(error, 'forbidden', 'refused', 'schema')) return false;
    throw error;
  }
}

async function checkServer(client: SqlClient): Promise<readonly Finding[]> {
  const settings = await client.session(async (session, dialect) => [
    (await dialect.checkSettings?.(session)) ?? [],
    DURABILITY[dialect.name]((await first(session, dialect.sql.durability)) ?? {}),
  ]);
  // A user who may not read the server's catalogs still gets the other findings.
  const checked = client.session(async (session, dialect) => (await dialect.hazards?.(session)) ?? []);
  const hazards = (await isAllowed(checked)) ? await checked : [];
  const before = Date.now();
  const clock = await client.session((session, { sql }) => first(session, sql.now));
  return [...settings.flat(), ...hazards, clockFinding(Number(clock?.['now']), before, Date.now())];
}
