import { type BackendContext, QueueConfigurationException } from '../../contract/index.js';
import type { Server } from './database-url.js';
import { MysqlDialect } from './dialects/mysql.dialect.js';
import { PostgresqlDialect } from './dialects/postgresql.dialect.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { SqliteDialect } from './dialects/sqlite.dialect.js';
import { isPgPool, type LoadedLibrary, poolConnector, serverConnector } from './executor/connectors.js';
import { loadServerDriver, loadSqliteDriver } from './executor/load-driver.js';
import { mikroOrmSqliteExecutor } from './executor/mikro-orm-sqlite.js';
import {
  checkMikroOrmVersion,
  clientLibraryOf,
  mikroOrmConnector,
  mikroOrmFinder,
  type MikroOrmLike,
} from './executor/mikro-orm.js';
import { mysqlProtocol } from './executor/mysql.driver.js';
import { listenToPostgres } from './executor/pg-listener.js';
import { pgProtocol } from './executor/pg.driver.js';
import type { Connect } from './executor/server-connection.js';
import { serverExecutor } from './executor/server.executor.js';
import type { SqlExecutor } from './executor/sql-executor.js';
import { openSqliteFile, watchSqlite } from './executor/sqlite.executor.js';
import type { SqlSettings } from './sql.options.js';
import type { TableNames } from './tables.js';

/** Called with the queue that has new jobs, with a worker's claim, or with null when any queue may have jobs. */
type OnWork = (message: string | null) => void;

export interface SqlDatabase {
  readonly executor: SqlExecutor;
  readonly dialect: SqlDialect;
  readonly tables: TableNames;
  /** Listens for the jobs that other processes store. It is null if the database has no notifications. */
  readonly listen: ((onWork: OnWork, onUndeliverable: () => void) => { close(): Promise<void> }) | null;
}

/** Opens the database. It is called on first use, and again if that fails. */
export type DatabaseSource = () => Promise<SqlDatabase>;

export type SourceContext = Pick<BackendContext, 'connection' | 'resolve' | 'warn'>;

/** Loads the driver at boot, but opens no connection. `mayCreate` lets a migration create a SQLite file. */
export async function databaseSource(
  settings: SqlSettings,
  context: SourceContext,
  mayCreate = false,
): Promise<DatabaseSource> {
  const { source } = settings;
  switch (source.kind) {
    case 'orm':
      return async () => openMikroOrm(settings, source.orm);
    case 'context': {
      const find = await mikroOrmFinder(context, source.contextName);
      return async () => openMikroOrm(settings, find());
    }
    case 'pool':
      return async () => openServer(settings, isPgPool(source.pool), poolConnector(source.pool));
    case 'file': {
      const Database = await loadSqliteDriver();
      return async () => openSqlite(settings, () => openSqliteFile(Database, source.file, mayCreate));
    }
    case 'server': {
      const library = await loadServerDriver(source.server.driver);
      return () => openUrl(settings, library, source.server, context);
    }
  }
}

function openMikroOrm(settings: SqlSettings, orm: MikroOrmLike): SqlDatabase {
  checkMikroOrmVersion();
  const ormConnection = orm.em.getConnection();
  const library = clientLibraryOf(ormConnection);
  if (library === 'sqlite' || library === null) {
    return openSqlite(settings, () => mikroOrmSqliteExecutor(orm, library === 'sqlite'));
  }
  const database = openServer(settings, library === 'pg', mikroOrmConnector(orm, library));
  return { ...database, executor: { ...database.executor, ormConnection } };
}

function openSqlite({ tables, failedJobs }: SqlSettings, open: () => SqlExecutor): SqlDatabase {
  if (tables.schema !== null) {
    throw new QueueConfigurationException('sql(): SQLite has no schemas. Remove the `schema` option.');
  }
  const executor = open();
  const listen = (onWork: OnWork) => watchSqlite(executor, () => onWork(null));
  return { executor, dialect: new SqliteDialect(tables, failedJobs), tables, listen };
}

function openServer(settings: SqlSettings, isPostgresql: boolean, connect: Connect): SqlDatabase {
  const { tables, failedJobs, prepareStatements, commandTimeoutMs, idlePollSeconds = 0 } = settings;
  const dialect = new (isPostgresql ? PostgresqlDialect : MysqlDialect)(tables, failedJobs);
  const protocol = isPostgresql
    ? pgProtocol(prepareStatements, commandTimeoutMs)
    : mysqlProtocol(commandTimeoutMs);
  const executor = serverExecutor(connect, protocol, settings);
  const channel = dialect.notificationChannel;
  if (channel === null) return { executor, dialect, tables, listen: null };
  const listen: SqlDatabase['listen'] = (onWork, onUndeliverable) =>
    listenToPostgres({
      connect,
      executor,
      commandTimeoutMs,
      idlePollSeconds,
      channel,
      onWork,
      onUndeliverable,
    });
  return { executor, dialect, tables, listen };
}

/**
 * Applies the `schema` and `options` parameters of a URL, unless the tables are found only without them. Version 0.1.0 ignored
 * both, so its tables are in the default schema, and switching would strand their jobs.
 */
async function openUrl(
  settings: SqlSettings,
  library: LoadedLibrary,
  server: Server,
  context: SourceContext,
): Promise<SqlDatabase> {
  const open = (target: Server): SqlDatabase => {
    const tables = { ...settings.tables, schema: target.schema ?? settings.tables.schema };
    return openServer({ ...settings, tables }, library.name === 'pg', serverConnector(library, target));
  };
  const applied = open(server);
  const parameters = (['schema', 'options'] as const).filter((name) => server[name] !== undefined);
  if (parameters.length === 0) return applied;
  const plain = open({ ...server, schema: undefined, options: undefined });
  let chosen: SqlDatabase | undefined;
  try {
    const needsPlain = !(await hasTables(applied, settings)) && (await hasTables(plain, settings));
    if (needsPlain) {
      context.warn(
        `sql(): the URL parameter "${parameters.join('" and "')}" is ignored, because the queue's tables were found only ` +
          'without it, in the default schema. They stay in use. Move the tables, or remove the parameter.',
      );
    }
    return (chosen = needsPlain ? plain : applied);
  } finally {
    for (const database of [applied, plain]) if (database !== chosen) await database.executor.close();
  }
}

/** Any failure that may pass is thrown, because a wrong guess would send jobs to other tables than the workers read. */
async function hasTables({ executor, dialect }: SqlDatabase, settings: SqlSettings): Promise<boolean> {
  try {
    return (await executor.session(settings, (session) => dialect.presentVersion(session))) > 0;
  } catch (error) {
    // PgBouncer rejects a login with `options`, and a host that routes by `options=endpoint=…` rejects one without.
    const { severity, message } = Object(Object(error).cause);
    if (severity !== undefined && /unsupported startup parameter|endpoint id/i.test(message)) return false;
    if (dialect.classify(error) === 'forbidden') return false;
    throw error;
  }
}
