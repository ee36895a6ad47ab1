import {
  QueueConfigurationException,
  SchemaOutdatedException,
  type SchemaState,
} from '../../contract/index.js';
import { isMikroOrm, type MikroOrmLike } from './executor/mikro-orm.js';
import { migrationsOn, SCHEMA_VERSION, type SqlDialectName } from './migrations.js';
import { databaseSource, type SourceContext } from './open-database.js';
import { StatementFailed, translateError } from './server-errors.js';
import { SqlClient } from './sql-client.js';
import {
  type SqlConnectionOptions,
  type SqlOptions,
  type SqlSettings,
  sqlSettings,
  unknownSqlOptions,
} from './sql.options.js';
import type { TableNames } from './tables.js';

/**
 * Where the tables go. Pass the same values as to `sql()`.
 *
 * @publicApi
 */
export type MigrateSqlQueueOptions = Pick<SqlOptions, 'tablePrefix' | 'schema'>;

/** How long a migration waits for a connection, and for another process that migrates, in milliseconds. */
const LONGEST_WAIT_MS = 30_000;

/** These override the settings of the backend. Building an index over many rows can take up to an hour. */
const MIGRATION_SETTINGS = {
  poolSize: 1,
  acquireTimeoutMs: LONGEST_WAIT_MS,
  commandTimeoutMs: 3_600_000,
  prepareStatements: false,
};

/**
 * Creates the queue's tables or brings them up to date, and returns their version. It is safe to call at every start, and
 * from several processes at once. `database` is `{ url }`, `{ pool }`, a MikroORM, or the `connection` option of `sql()`.
 *
 * Rejects with a `QueueServerException` if the database cannot be reached or stays locked, and with a
 * `QueueConfigurationException` if the schema does not exist.
 *
 * @publicApi
 */
export async function migrateSqlQueue(
  database: MikroOrmLike | SqlConnectionOptions | Pick<SqlOptions, 'url' | 'ssl'> | Pick<SqlOptions, 'pool'>,
  options: MigrateSqlQueueOptions = {},
): Promise<number> {
  const { tablePrefix, schema } = options;
  const tables = {
    ...(tablePrefix === undefined ? {} : { tablePrefix }),
    ...(schema === undefined ? {} : { schema }),
  };
  const settings = sqlSettings({ ...sourceOptions(database), ...tables }, 'migrateSqlQueue()');
  // No application is running here, so there is no logger and no provider.
  const context = {
    connection: '',
    resolve: () => undefined as never,
    warn: (message: string) => process.emitWarning(message),
  };
  for (const warning of [...settings.warnings, ...unknownSqlOptions('migrateSqlQueue()', options)])
    context.warn(warning);
  return migrateTables(settings, context);
}

function sourceOptions(database: Parameters<typeof migrateSqlQueue>[0]): SqlOptions {
  if (isMikroOrm(database)) return { orm: database };
  const given = Object(database);
  return !('driver' in given) && ('url' in given || 'pool' in given) ? given : { connection: given };
}

/** Applies the pending migrations over a separate connection, and returns the version of the tables. */
export async function migrateTables(settings: SqlSettings, context: SourceContext): Promise<number> {
  const source = await databaseSource({ ...settings, ...MIGRATION_SETTINGS }, context, true);
  const client = new SqlClient(source, {
    leaseSeconds: Number.POSITIVE_INFINITY,
    acquireTimeoutMs: LONGEST_WAIT_MS,
    longestLockWaitMs: LONGEST_WAIT_MS,
  });
  try {
    const { tables } = await client.database();
    return await client.session((session, dialect) =>
      dialect.exclusively(session, async () => {
        const present = await dialect.presentVersion(session);
        for (const statement of pendingStatements(dialect.name, tables, present))
          await session.run(statement);
        return Math.max(present, SCHEMA_VERSION);
      }),
    );
  } catch (error) {
    if (!(error instanceof StatementFailed && error.kind === 'schema'))
      throw translateError(error, 'migrateSqlQueue()');
    // The usual translation would advise a migration.
    const schema = client.opened?.tables.schema;
    throw new QueueConfigurationException(
      `migrateSqlQueue(): the schema or database${schema ? ` "${schema}"` : ''} does not exist. A migration creates only ` +
        'tables. Create the schema first, or name another one in `schema`.',
      { cause: error.cause },
    );
  } finally {
    await client.close();
  }
}

/** Returns the version of the tables, and the statements that would bring them up to date. */
export async function schemaState(client: SqlClient, settings: SqlSettings): Promise<SchemaState> {
  const needed = SCHEMA_VERSION;
  try {
    const { dialect, tables } = await client.database();
    const present = await client.session((session) => dialect.presentVersion(session));
    return { present, needed, statements: pendingStatements(dialect.name, tables, present) };
  } catch (error) {
    if (!(error instanceof SchemaOutdatedException)) throw translateError(error, 'schemaState()');
    // The SQLite file does not exist yet.
    return { present: 0, needed, statements: pendingStatements('sqlite', settings.tables, 0) };
  }
}

function pendingStatements(dialect: SqlDialectName, tables: TableNames, present: number): string[] {
  return migrationsOn(dialect, tables).flatMap(({ version, statements }) =>
    version > present ? statements : [],
  );
}
