// Tells the CLI where the tables of a connection are.
import { resolve } from 'node:path';
import { type FoundTables, hostWithPort, type Location } from '../../contract/index.js';
import { within } from '../../internal/deadline.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, first } from './dialects/statement.js';
import { isPgPool } from './executor/connectors.js';
import { clientLibraryOf } from './executor/mikro-orm.js';
import type { SqlSession } from './executor/sql-executor.js';
import { type DriverSettings, driverSettingsOf, type SqlSource } from './source.js';
import type { SqlClient } from './sql-client.js';
import type { SqlSettings } from './sql.options.js';

/** A command that meets a silent server must not wait for its whole timeout twice. */
const SCHEMA_WAIT_MS = 3_000;
/** Every version of the tables has this one, and its name is rare in an application. */
const MARKER_TABLE = 'paused_queues';

/** Asks the server for the schema, because a URL parameter or the user's search path may decide it. */
export async function sqlLocation(client: SqlClient, { source, tables }: SqlSettings): Promise<Location> {
  const { prefix } = tables;
  if (source.kind === 'file') return { ...sqliteFile(source.file), prefix };
  const schema =
    tables.schema ??
    (await within(SCHEMA_WAIT_MS, client.sessionOnAnyTables(schemaInUse)).catch(() => undefined));
  // Another tool may still create the tables elsewhere, so the stored names must not be compared by this schema.
  const part = client.opened?.dialect.isSearching ? 'new tables in schema' : 'schema';
  return { ...serverOf(source), [part]: schema, prefix };
}

/** Finds the tables with this prefix in any schema, and those with another prefix in this database. */
export async function findQueueTables(session: SqlSession, dialect: SqlDialect): Promise<FoundTables[]> {
  const ownSchema = await schemaInUse(session, dialect);
  const rows = await all(session, dialect.sql.findTables, { suffix: MARKER_TABLE });
  return rows.flatMap((row) => {
    const schema = row['schema_name']?.toString();
    const prefix = String(row['table_name']).slice(0, -MARKER_TABLE.length);
    // Most servers fold the case of a table's name.
    const hasOwnPrefix = prefix.toLowerCase() === dialect.tables.prefix.toLowerCase();
    const isOwn = hasOwnPrefix && schema === ownSchema;
    const isUnrelated = !hasOwnPrefix && schema !== ownSchema && dialect.name === 'mysql';
    return isUnrelated ? [] : { schema, prefix, isOwn, mayBeMeant: hasOwnPrefix && dialect.isSchemaOpen };
  });
}

export async function schemaInUse(
  session: SqlSession,
  { sql, tables }: SqlDialect,
): Promise<string | undefined> {
  if (tables.schema !== null) return tables.schema;
  const row = await first(session, sql.defaultSchema, { table: tables.prefix + MARKER_TABLE });
  return row?.['schema_name']?.toString();
}

export function serverOf(source: SqlSource): Location {
  switch (source.kind) {
    case 'file':
      return sqliteFile(source.file);
    case 'server':
      return source.server.driver === 'postgresql' ? postgresql(source.server) : mysql(source.server);
    case 'pool':
      return (isPgPool(source.pool) ? postgresql : mysql)(driverSettingsOf(source) ?? {});
    case 'orm':
      return serverOfOrm(source);
    case 'context':
      return { server: "the application's MikroORM" };
  }
}

function serverOfOrm(source: SqlSource & { kind: 'orm' }): Location {
  const library = clientLibraryOf(source.orm.em.getConnection());
  if (library === 'sqlite') return sqliteFile(String(source.orm.config?.get('dbName')));
  const settings = driverSettingsOf(source);
  if (library === null || settings === undefined) return { server: 'MikroORM' };
  return library === 'pg' ? postgresql(settings) : mysql(settings);
}

function postgresql({ host, port, database }: DriverSettings): Location {
  const { PGHOST, PGPORT } = process.env;
  const address = hostWithPort(String(host || PGHOST || 'localhost'), String(port || PGPORT || 5432));
  return { server: `PostgreSQL at ${address}`, database: database?.toString() };
}

function mysql({ host, port, socketPath, database }: DriverSettings): Location {
  const address = socketPath || hostWithPort(String(host || 'localhost'), String(port || 3306));
  return { server: `MySQL or MariaDB at ${String(address)}`, database: database?.toString() };
}

function sqliteFile(file: string): Location {
  return { server: 'SQLite', file: resolve(file) };
}
