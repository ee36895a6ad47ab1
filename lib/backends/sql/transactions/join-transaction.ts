import {
  type NewJob,
  QueueServerException,
  ServerRefused,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../contract/index.js';
import type { InsertOptions, SqlDialect } from '../dialects/sql-dialect.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { readyQueuesOf } from '../job-row.js';
import { StatementFailed, translateError, withoutValues } from '../server-errors.js';
import { failureOf, type SqlClient, type Work } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { type AdaptedTransaction, has, invalidTransaction, NOT_IN_TRANSACTION } from './client-adapters.js';
import { adaptTransaction } from './orm-adapters.js';
import { portableSession } from './portable-session.js';

/** How long an insert waits for one of the queue's own connections. It can do without one. */
const LONGEST_ACQUIRE_MS = 1_000;

/** The errors after which InnoDB has rolled back the whole transaction: changed since it was read, and deadlock. */
const ROLLS_BACK_ALL: readonly unknown[] = [1020, 1213];

/** Tells databases apart. On PostgreSQL, the start time and the port identify the server. */
const IDENTITY = {
  postgresql: `select concat_ws(' ', current_database(), extract(epoch from pg_postmaster_start_time()), current_setting('port')) as id`,
  mysql: `select concat_ws(' ', database(), @@hostname, @@port, @@datadir) as id, @@session.sql_mode as modes`,
  sqlite: `select file as id from pragma_database_list where name = 'main'`,
};

/** How PostgreSQL, MySQL (no such savepoint), Prisma and postgres.js report that there is no open transaction. */
const NO_TRANSACTION: readonly unknown[] = ['25P01', 1305, 'P2028', 'UNSAFE_TRANSACTION'];

/** The codes with which one kind of database rejects the identity statement of another kind. */
const UNKNOWN_SYNTAX = /^(42|1064|1146|ER_PARSE_ERROR|ER_NO_SUCH_TABLE|(ERR_)?SQLITE_ERROR)/;

/** Where the queue's own connections find the tables. */
interface Location {
  readonly id: unknown;
  readonly schema: string | null;
}

const locations = new WeakMap<SqlDialect, Location>();

/** The last work that was started on each connection of the application. */
const lastWork = new WeakMap<object, Promise<unknown>>();

/** Stores jobs in a transaction of the application. Calls `onCommit` after the commit, if the library reports it. */
export async function storeInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  jobs: readonly NewJob[],
  given: unknown,
  onCommit: () => void,
): Promise<readonly StoreOutcome[]> {
  const transaction = await adaptTransaction(given);
  const options: InsertOptions = {
    notify: settings.notify ? readyQueuesOf(jobs) : [],
    lockWaitMs: Math.ceil(settings.commandTimeoutMs),
    caller: {
      id: transaction.id ?? {},
      outside: (work) => client.session(work, Math.min(settings.acquireTimeoutMs, LONGEST_ACQUIRE_MS)),
    },
  };
  try {
    const stored = await joinTransaction(client, settings.tables.prefix, transaction, (session, dialect) =>
      dialect.insert(session, jobs, options),
    );
    transaction.onCommit?.(onCommit);
    return stored.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
  } catch (cause) {
    const error = asRollback(cause) ?? translateError(cause, 'push()');
    if (!(error instanceof QueueServerException || error instanceof UnserializableJobException)) throw error;
    return jobs.map(() => ({ status: 'refused', error }));
  }
}

/** The caller must not continue after such an error, because each later statement would commit by itself. */
export function asRollback(error: unknown): ServerRefused | null {
  const cause = error instanceof StatementFailed ? error.cause : null;
  if (!(cause instanceof Error && 'errno' in cause && ROLLS_BACK_ALL.includes(cause.errno))) return null;
  return new ServerRefused(
    `push(): the database rolled back your whole transaction because of a conflict with another one (error ` +
      `${String(cause.errno)}). The job was not stored. Do not continue in this transaction. Run it again from the start.`,
    { cause },
  );
}

/**
 * Runs work inside a transaction of the application, after checking that it is open and on the queue's database. The work
 * runs in a savepoint: if it fails, only its own changes are undone, and the application can still commit.
 */
export function joinTransaction<T>(
  client: SqlClient,
  tablePrefix: string,
  transaction: AdaptedTransaction,
  work: Work<T>,
): Promise<T> {
  // Savepoints nest, so concurrent pushes in one transaction would release or roll back each other's.
  const run = (): Promise<T> => runInSavepoint(client, tablePrefix, transaction, work);
  const result = lastWork.get(transaction.connection)?.then(run, run) ?? run();
  lastWork.set(transaction.connection, result);
  return result;
}

async function runInSavepoint<T>(
  client: SqlClient,
  tablePrefix: string,
  transaction: AdaptedTransaction,
  work: Work<T>,
): Promise<T> {
  const { executor, dialect } = await client.database();
  let schema: string | null = null;
  const session = portableSession(transaction, dialect.name, () => ({ prefix: tablePrefix, schema }));
  const isOwnOrm =
    executor.ormConnection !== undefined && executor.ormConnection === transaction.ormConnection;
  const check = async (): Promise<void> => {
    if (isOwnOrm && dialect.name !== 'mysql') return;
    const id = await identify(session, dialect);
    if (!isOwnOrm) ({ schema } = await locate(client, dialect, id));
  };
  try {
    // Only PostgreSQL rejects a savepoint outside a transaction. MySQL rejects its release, and SQLite accepts both.
    const mustProbe = !isOwnOrm && dialect.name !== 'postgresql';
    if (mustProbe) await session.atomically(check);
    if (dialect.name === 'sqlite' && transaction.isOpen === undefined) await assertSqliteTransaction(session);
    return await session.atomically(async () => {
      if (!mustProbe) await check();
      return work(session, dialect);
    });
  } catch (error) {
    if (!meansNoTransaction(error)) throw failureOf(dialect, error);
    throw invalidTransaction(NOT_IN_TRANSACTION, undefined, { cause: withoutValues(error) });
  }
}

function meansNoTransaction(error: unknown): boolean {
  if (!has<{ code: unknown; errno?: unknown }>(error, 'code')) return false;
  return NO_TRANSACTION.includes(error.code) || NO_TRANSACTION.includes(error.errno);
}

function otherDatabase(cause?: unknown): Error {
  return invalidTransaction(
    'a transaction on another database',
    'Connect the queue to the same database as your application, or push after the commit.',
    cause === undefined ? undefined : { cause },
  );
}

/** Returns the identity of the transaction's database, and rejects a session in which values cannot be sent safely. */
async function identify(session: SqlSession, dialect: SqlDialect): Promise<unknown> {
  const [row] = await session.all(IDENTITY[dialect.name]).catch((error: unknown) => {
    throw has<{ code: string }>(error, 'code') && UNKNOWN_SYNTAX.test(error.code)
      ? otherDatabase(error)
      : error;
  });
  if (!String(row?.['modes']).includes('NO_BACKSLASH_ESCAPES')) return row?.['id'];
  throw invalidTransaction(
    'a session with the sql_mode NO_BACKSLASH_ESCAPES',
    'The client libraries escape values with backslashes, so this mode would allow SQL injection. Remove the mode, or ' +
      'push outside the transaction.',
  );
}

/** Returns the location of the queue's tables, or throws if they are not in the database with this identity. */
async function locate(client: SqlClient, dialect: SqlDialect, id: unknown): Promise<Location> {
  const known = locations.get(dialect);
  if (known !== undefined && known.id === id) return known;
  // A mismatch is checked again, because a restart or a failover changes the identity.
  const own = await client.session(async (session) => ({
    id: (await session.all(IDENTITY[dialect.name]))[0]?.['id'],
    schema: (await dialect.schemaOfTables?.(session)) ?? null,
  }));
  // An in-memory SQLite database has no file name, and is private to its connection.
  if (own.id !== id || id === '') throw otherDatabase();
  // The schema is unknown until the tables exist.
  if (own.schema !== null || dialect.schemaOfTables === undefined) locations.set(dialect, own);
  return own;
}

/** SQLite rejects `begin` inside a transaction. */
async function assertSqliteTransaction(session: SqlSession): Promise<void> {
  if ((await session.run('begin').catch(() => null)) === null) return;
  await session.run('rollback');
  throw invalidTransaction(NOT_IN_TRANSACTION);
}
