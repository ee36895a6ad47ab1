import { type BackendContext, type Finding, QueueConfigurationException } from '../../contract/index.js';
import { PROBE_TIMEOUT_MS } from '../../contract/request-timing.js';
import type { Server } from './database-url.js';
import { MysqlDialect } from './dialects/mysql.dialect.js';
import { PostgresqlDialect } from './dialects/postgresql.dialect.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { SqliteDialect } from './dialects/sqlite.dialect.js';
import { tlsFindingsOn } from './executor/certificate-check.js';
import { isPgPool, type LoadedLibrary, poolConnector, serverConnector } from './executor/connectors.js';
import { loadServerDriver, loadSqliteDriver } from './executor/load-driver.js';
import {
  checkMikroOrmVersion,
  clientLibraryOf,
  mikroOrmConnector,
  mikroOrmFinder,
  type MikroOrmLike,
} from './executor/mikro-orm.js';
import { mikroOrmSqliteExecutor } from './executor/mikro-orm-sqlite.js';
import { mysqlProtocol } from './executor/mysql.driver.js';
import { listenToPostgres } from './executor/pg-listener.js';
import { pgProtocol } from './executor/pg.driver.js';
import type { Connect } from './executor/server-connection.js';
import { serverExecutor } from './executor/server.executor.js';
import type { SqlExecutor } from './executor/sql-executor.js';
import { openSqliteFile, watchSqlite } from './executor/sqlite.executor.js';
import type { SqlSettings } from './sql.options.js';

/** Called with the queue that has new jobs, with a worker's announcement, or with null when any queue may have jobs. */
type OnWork = (message: string | null) => void;

export interface SqlDatabase {
  readonly executor: SqlExecutor;
  readonly dialect: SqlDialect;
  /** Each commit blocks the event loop until the disk has it. */
  readonly blocksForSync?: boolean;
  /** Opens one connection outside the pool, which may be full of blocked statements. The caller closes it. */
  readonly openProbeExecutor?: () => SqlExecutor;
  /** What the TLS options left unchecked at the last login. */
  readonly tlsFindings?: () => readonly Finding[];
  /** Listens for the jobs that other processes store. It is null if the database has no notifications. */
  readonly listen: ((onWork: OnWork, onUndeliverable: () => void) => { close(): Promise<void> }) | null;
  /** Listens on another channel of PostgreSQL, over a connection of its own. */
  readonly listenOn?: (channel: string, onMessage: OnWork) => { close(): Promise<void> };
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
      return async () => ({
        ...openSqlite(settings, () => openSqliteFile(Database, source.file, mayCreate)),
        blocksForSync: settings.synchronous === 'full' && source.file !== ':memory:',
      });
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

function openSqlite({ tables, failedJobs, synchronous }: SqlSettings, open: () => SqlExecutor): SqlDatabase {
  if (tables.schema !== null) {
    throw new QueueConfigurationException('sql(): SQLite has no schemas. Remove the `schema` option.');
  }
  const executor = open();
  const listen = (onWork: OnWork) => watchSqlite(executor, () => onWork(null));
  return { executor, dialect: new SqliteDialect(tables, failedJobs, synchronous), listen };
}

function openServer(settings: SqlSettings, isPostgresql: boolean, connect: Connect): SqlDatabase {
  const { tables, failedJobs, prepareStatements, commandTimeoutMs, idlePollSeconds = 0 } = settings;
  const dialect = new (isPostgresql ? PostgresqlDialect : MysqlDialect)(tables, failedJobs);
  const protocol =
    dialect instanceof MysqlDialect
      ? mysqlProtocol(commandTimeoutMs, dialect.sql.writeAccess.sql)
      : pgProtocol(prepareStatements, commandTimeoutMs, () => dialect.tables);
  let tlsFindings: readonly Finding[] = [];
  const logIn: Connect = async (owner) => {
    // An error event without a listener would end the process. The statement reports the error.
    const raw = (await connect(owner)).on('error', () => undefined);
    tlsFindings = tlsFindingsOn(raw);
    await protocol.setUp(raw);
    return raw;
  };
  const executor = serverExecutor(logIn, protocol, settings);
  const openProbeExecutor = (): SqlExecutor =>
    serverExecutor(logIn, protocol, { poolSize: 1, commandTimeoutMs: PROBE_TIMEOUT_MS });
  const database = { executor, dialect, openProbeExecutor, tlsFindings: () => tlsFindings };
  const channel = dialect.notificationChannel;
  if (channel === null) return { ...database, listen: null };
  const options = { connect, executor, commandTimeoutMs, idlePollSeconds, channel };
  const listen: SqlDatabase['listen'] = (onWork, onUndeliverable) =>
    listenToPostgres({ ...options, onWork, onUndeliverable });
  const listenOn: SqlDatabase['listenOn'] = (other, onWork) =>
    listenToPostgres({
      ...options,
      channel: other,
      holdsLock: true,
      onWork,
      onUndeliverable: () => undefined,
    });
  return { ...database, listen, listenOn };
}

/**
 * Applies the `schema` and `options` parameters of a URL, unless the tables are found only without them. Version 0.1.0 ignored
 * both, so its tables are in the default schema, and switching would strand their jobs. Prisma ignores `schema` on MySQL, so
 * there it must name a database that exists. Prisma's usual `public` counts only if it already holds the tables.
 */
async function openUrl(
  settings: SqlSettings,
  library: LoadedLibrary,
  server: Server,
  context: SourceContext,
): Promise<SqlDatabase> {
  if (library.name === 'pg' && server.schema === 'public') {
    const tables = { ...settings.tables, urlNamesPublic: true };
    return openUrl({ ...settings, tables }, library, { ...server, schema: undefined }, context);
  }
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
    if (await hasTables(applied, settings, { searches: true })) return (chosen = applied);
    const isMysql = library.name !== 'pg';
    if (isMysql && server.schema === 'public') return (chosen = plain);
    const ignored = `sql(): the URL parameter "${parameters.join('" and "')}" is ignored, because`;
    if (await hasTables(plain, settings)) {
      context.warn(
        `${ignored} the queue's tables were found only without it, in the default schema. They stay in use. Move the ` +
          'tables, or remove the parameter.',
      );
    } else if (isMysql && !(await hasMysqlDatabase(applied, settings))) {
      context.warn(`${ignored} the server has no database of that name. The queue uses the URL's database.`);
    } else return (chosen = applied);
    return (chosen = plain);
  } finally {
    for (const database of [applied, plain]) if (database !== chosen) await database.executor.close();
  }
}

async function hasMysqlDatabase({ executor, dialect }: SqlDatabase, settings: SqlSettings): Promise<boolean> {
  const sql = 'select 1 from information_schema.schemata where schema_name = ?';
  return (
    (await executor.session(settings, (session) => session.all(sql, [dialect.tables.schema]))).length > 0
  );
}

/**
 * Any failure that may pass is thrown, because a wrong guess would send jobs to other tables than the workers read. `searches`
 * also looks in our own schema. Without the parameters it must not, because the tables there are another environment's.
 */
async function hasTables(
  { executor, dialect }: SqlDatabase,
  settings: SqlSettings,
  { searches = false } = {},
): Promise<boolean> {
  try {
    return await executor.session(settings, async (session) => {
      if (searches && dialect.isSchemaOpen) await dialect.preparation?.(true)?.(session);
      return (await dialect.findVersions(session)).length > 0;
    });
  } catch (error) {
    // PgBouncer rejects a login with `options`, and a host that routes by `options=endpoint=…` rejects one without.
    const { severity, message } = Object(Object(error).cause);
    if (severity !== undefined && /unsupported startup parameter|endpoint id/i.test(message)) return false;
    if (dialect.classify(error) === 'forbidden') return false;
    throw error;
  }
}
