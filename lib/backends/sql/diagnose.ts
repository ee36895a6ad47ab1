import { clockFinding, type Finding, SchemaOutdatedException } from '../../contract/index.js';
import { StatementFailed, translateError } from './server-errors.js';
import { schemaState } from './migrate.js';
import type { SqlClient, Work } from './sql-client.js';
import type { SqlSettings } from './sql.options.js';
import type { GrantProbe, GrantRole } from './dialects/findings.js';

const ROLES: readonly GrantRole[] = ['push', 'work', 'operate'];

/** Looks at the tables, at what the user may do, at settings and clocks. */
export async function diagnoseSql(client: SqlClient, options: SqlSettings): Promise<readonly Finding[]> {
  try {
    const schema = await schemaFinding(client, options);
    if (schema.level === 'problem') return [schema];
    return [
      schema,
      await grantsFinding(client, options),
      ...(await settings(client)),
      ...(await hazards(client)),
      await clock(client),
    ];
  } catch (error) {
    throw translateError(error, 'diagnose()');
  }
}

async function schemaFinding(client: SqlClient, options: SqlSettings): Promise<Finding> {
  const { present, needed } = await schemaState(client, options);
  const what = present === 0 ? 'there are no tables' : `the tables are of version ${present}`;
  return present < needed
    ? {
        topic: 'schema',
        level: 'problem',
        message: `${what}; this code needs version ${needed}`,
        mend: 'npx kinetis-queue migrate',
      }
    : { topic: 'schema', level: 'ok', message: `${what}; this code needs ${needed}`, mend: null };
}

async function grantsFinding(client: SqlClient, { tables }: SqlSettings): Promise<Finding> {
  const refused: GrantProbe[] = [];
  const { dialect } = await client.database();
  for (const grant of dialect.grants) {
    if (!(await mayDo(client.session((session) => grant.probe(session))))) refused.push(grant);
  }
  const may = ROLES.filter((role) => !refused.some((probe) => probe.role === role));
  const what = `the user may ${may.length === 0 ? 'do nothing of what a queue needs' : may.join(', ')}`;
  if (refused.length === 0) return { topic: 'grants', level: 'ok', message: what, mend: null };
  return {
    topic: 'grants',
    level: may.length === 0 ? 'problem' : 'warning',
    message: `${what}; it lacks ${lackOf(refused, tables.prefix)}`,
    mend: 'grant what docs/sql.md lists for its role; if it is meant to do no more, this is as it should be',
  };
}

/** "insert, delete on kinetis_queue_jobs; …". */
function lackOf(refused: readonly GrantProbe[], prefix: string): string {
  const rights = new Map<string, string[]>();
  for (const { right, table } of refused) rights.set(table, [...(rights.get(table) ?? []), right]);
  return [...rights].map(([table, of]) => `${of.join(', ')} on ${prefix}${table}`).join('; ');
}

/** Whether the database lets the user do it; a file that may only be read refuses in its own way. */
async function mayDo(probe: Promise<unknown>): Promise<boolean> {
  try {
    await probe;
    return true;
  } catch (error) {
    if (error instanceof StatementFailed && ['forbidden', 'refused'].includes(error.kind)) return false;
    // A user that may not even see the tables is told that they are not there.
    if (error instanceof StatementFailed && error.kind === 'schema') return false;
    throw error instanceof SchemaOutdatedException ? error : translateError(error, 'diagnose()');
  }
}

async function settings(client: SqlClient): Promise<readonly Finding[]> {
  const advice: Work<string | null> = (session, dialect) => dialect.advice(session);
  const durability: Work<readonly Finding[]> = (session, dialect) => dialect.durability(session);
  const message = await client.session(advice);
  const durable = await client.session(durability);
  if (message === null) return durable;
  const [what = message, mend = null] = message.split(/\. (?=Run )/);
  return [{ topic: 'settings', level: 'warning', message: what, mend }, ...durable];
}

/** A user who may not read the server's catalogs gets the other findings. */
async function hazards(client: SqlClient): Promise<readonly Finding[]> {
  const found = client.session((session, dialect) => dialect.hazards(session));
  return (await mayDo(found)) ? found : [];
}

async function clock(client: SqlClient): Promise<Finding> {
  const before = Date.now();
  const serverMs = await client.session((session, dialect) => dialect.now(session));
  return clockFinding(serverMs, before, Date.now());
}
