import { existsSync } from 'node:fs';
import {
  type BackendContext,
  QueueConfigurationException,
  QueueUnavailableException,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { mysqlDialect } from './dialects/mysql.dialect.js';
import { postgresqlDialect } from './dialects/postgresql.dialect.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { sqliteDialect } from './dialects/sqlite.dialect.js';
import { isMikroOrm, type MikroOrmLike } from './executor/mikro-orm.js';
import { openPooled } from './executor/pooled/open-pooled.js';
import type { SqlExecutor } from './executor/sql-executor.js';
import { sqliteExecutor } from './executor/sqlite-executor.js';
import { watchSqlite } from './executor/sqlite.executor.js';
import { importDriver } from './import-driver.js';
import { leaseOwnOrm, openServerOrm, type OwnOrmLease } from './own-orm.js';
import type { SqlConnectionOptions, SqlSettings } from './sql.options.js';

/** Called with the queue that got work, or with null when any may have got some. */
export type OnWork = (queue: string | null) => void;

/** A database that was reached, and the words that it understands. */
export interface SqlDatabase {
  readonly executor: SqlExecutor;
  readonly dialect: SqlDialect;
  /** Hears of the work that other processes store; null where the database passes on nothing. */
  readonly listen: ((onWork: OnWork, onUndeliverable: () => void) => { close(): Promise<void> }) | null;
}

/** How a backend comes to its database. */
export interface DatabaseSource {
  /** True where the connection is the queue's own, so that its settings may be changed. */
  readonly owned: boolean;
  /** Reaches the database; called once, at first use. */
  open(): Promise<SqlDatabase>;
}

/** Loads what the settings need, at boot; no connection is opened yet. */
export async function databaseSource(
  settings: SqlSettings,
  context: BackendContext,
): Promise<DatabaseSource> {
  const given = (orm: MikroOrmLike): Promise<SqlDatabase> =>
    openDatabase(settings, { orm, release: () => Promise.resolve(), owned: false });
  const { source } = settings;
  switch (source.kind) {
    case 'orm':
      return { owned: false, open: () => given(source.orm) };
    case 'context': {
      const token = await tokenOf(source.contextName);
      return { owned: false, open: async () => given(resolveOrm(context, token, source.contextName)) };
    }
    case 'own':
      return ownSource(settings, source.connection);
  }
}

/** A database that the queue opens itself. */
export async function ownSource(
  settings: SqlSettings,
  connection: SqlConnectionOptions,
  mayCreate = false,
): Promise<DatabaseSource> {
  const init = await importDriver(connection.driver);
  return {
    owned: true,
    async open() {
      if (connection.driver === 'sqlite' && !mayCreate) assertFileIsThere(connection.file);
      const lease =
        connection.driver === 'sqlite'
          ? await leaseOwnOrm(init, connection.file)
          : await openServerOrm(init, connection);
      return openDatabase(settings, { ...lease, owned: true });
    },
  };
}

/** SQLite would make an empty file of a mistyped path, and jobs would wait in it for nobody. Only a migration makes one. */
function assertFileIsThere(file: string): void {
  if (file === ':memory:' || existsSync(file)) return;
  throw new SchemaOutdatedException(
    `sql(): expected the file "${file}" to be there; it is not. If the path is right, \`npx kinetis-queue migrate\`, or ` +
      'migrateSqlQueue({ driver, file }) from @kinetis/nestjs-queue/sql, makes the file and its tables.',
  );
}

/** The tokens of @mikro-orm/nestjs: a string for a named context, the class MikroORM for the only one. */
async function tokenOf(contextName: string | null): Promise<unknown> {
  if (contextName !== null) return `${contextName}_MikroORM`;
  try {
    const { MikroORM } = await import('@mikro-orm/core');
    return MikroORM;
  } catch (error) {
    throw new QueueUnavailableException(
      'sql(): expected @mikro-orm/core and a driver; they cannot be loaded. Install them: ' +
        'npm install @mikro-orm/core@6.6.16 @mikro-orm/better-sqlite@6.6.16 @mikro-orm/nestjs@6.1.2 (or postgresql, ' +
        'mariadb, mysql in place of better-sqlite), or give sql() a `connection`.',
      { cause: error },
    );
  }
}

function resolveOrm(context: BackendContext, token: unknown, contextName: string | null): MikroOrmLike {
  const named = contextName === null ? 'the default context' : `the context "${contextName}"`;
  let orm: unknown;
  try {
    orm = context.resolve<unknown>(token);
  } catch (error) {
    throw new QueueConfigurationException(
      `sql(): the connection "${context.connection}" found no MikroORM for ${named}. Import MikroOrmModule.forRoot() ` +
        'with that contextName, or give sql() an `orm` or a `connection`.',
      { cause: error },
    );
  }
  if (!isMikroOrm(orm)) {
    throw new QueueConfigurationException(`sql(): expected the provider of ${named} to be a MikroORM.`);
  }
  return orm;
}

/** What `orm` talks to, in the dialect of that database. Closing it calls `release`. */
export async function openDatabase(
  { tables, failedJobs, poolSize, prepareStatements, commandTimeoutMs }: SqlSettings,
  { orm, release, owned }: OwnOrmLease & { readonly owned: boolean },
): Promise<SqlDatabase> {
  const pooled = openPooled({
    orm,
    poolSize,
    prepare: prepareStatements,
    commandTimeoutMs,
    close: release,
  });
  if (pooled === null) {
    if (tables.schema !== null) {
      throw new QueueConfigurationException(
        'sql(): schema: expected none on SQLite, whose tables are in its file, came one.',
      );
    }
    const executor = sqliteExecutor({ orm, owned, close: release });
    return {
      executor,
      dialect: sqliteDialect(tables, failedJobs),
      listen: (onWork) => watchSqlite(executor, () => onWork(null)),
    };
  }
  const { flavour, executor, listen } = pooled;
  const dialect = (flavour === 'postgresql' ? postgresqlDialect : mysqlDialect)(tables, failedJobs);
  const { hint } = dialect;
  if (listen === undefined || hint === null) return { executor, dialect, listen: null };
  return {
    executor,
    dialect,
    listen: (onWork, onUndeliverable) =>
      // What was told before it listened may have been missed.
      listen({ channel: hint.channel, onMessage: onWork, onListening: () => onWork(null), onUndeliverable }),
  };
}
