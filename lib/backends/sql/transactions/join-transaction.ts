import {
  type NewJob,
  QueueServerException,
  ServerRefused,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../contract/index.js';
import { endsWithin } from '../../../internal/deadline.js';
import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import { AcquireFailed, type SqlSession, type Statements } from '../executor/sql-executor.js';
import { readyQueuesOf } from '../job-row.js';
import { statementFor, tableName } from '../permissions.js';
import { failedAs, StatementFailed, translateError, withoutValues } from '../server-errors.js';
import { failureOf, type SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { TABLES } from '../tables.js';
import { type AdaptedTransaction, has, notInTransaction } from './client-adapters.js';
import { checkMysql, hasRolledBack, MYSQL_FACTS, partsOfMysqlId } from './mysql-session.js';
import { adaptTransaction } from './orm-adapters.js';
import { isOwnTransaction } from './own-transaction.js';
import {
  type CheckedSession,
  otherDatabase,
  otherDatabaseOfServer,
  portableStatements,
  readFacts,
} from './portable-session.js';
import { checkPostgresql, hasAborted, hasSameDatabaseName, POSTGRESQL_FACTS } from './postgresql-session.js';
import { checkSqlite, SQLITE_FACTS } from './sqlite-session.js';

/** How long the work waits for one of the queue's own connections. It can do without one. */
const LONGEST_ACQUIRE_MS = 1_000;

/** For each kind of database, the checks of the application's session, and a statement that returns the same `id`. */
const KINDS = {
  postgresql: { check: checkPostgresql, facts: POSTGRESQL_FACTS },
  mysql: { check: checkMysql, facts: MYSQL_FACTS },
  sqlite: { check: checkSqlite, facts: SQLITE_FACTS },
};

/** A serialization failure and a deadlock of PostgreSQL, and an outdated snapshot of SQLite. Only a new transaction helps. */
const CONFLICTS: readonly unknown[] = ['40001', '40P01', 'SQLITE_BUSY_SNAPSHOT'];

const DEADLOCK_ADVICE =
  ' A unique key is locked like a row until the commit. To avoid this deadlock, push all jobs with keys in one pushMany(), after ' +
  'the other writes of the transaction.';

/** PostgreSQL rejects every statement with this code after an earlier one has failed. */
const IS_ABORTED = '25P02';

/** How PostgreSQL, MySQL (no such savepoint), Prisma and postgres.js report that there is no open transaction. */
const NO_TRANSACTION: readonly unknown[] = ['25P01', 1305, 'P2028', 'UNSAFE_TRANSACTION'];

/** The codes with which one kind of database rejects the first statement of another kind. */
const UNKNOWN_SYNTAX = /^(42|1064|1146|ER_PARSE_ERROR|ER_NO_SUCH_TABLE|(ERR_)?SQLITE_ERROR)/;

/** Where the queue's own connections find the tables. */
interface Location {
  readonly id: unknown;
  readonly role: unknown;
  readonly schema: string | null;
}

/** `caller` is absent in a transaction of the queue itself. */
type JoinedWork<T> = (session: SqlSession, dialect: SqlDialect, caller?: CallersTransaction) => Promise<T>;

const locations = new WeakMap<SqlDialect, Location>();

/** The databases on which a transaction of the application has passed the check. */
const hasJoined = new WeakSet<SqlDialect>();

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
  const notify = settings.notify ? readyQueuesOf(jobs) : [];
  const lockWaitMs = Math.ceil(settings.commandTimeoutMs);
  try {
    const stored = await joinTransaction(client, transaction, (session, dialect, caller) =>
      caller === undefined
        ? dialect.insert(session, jobs, { notify })
        : client.guard.aroundJoined(dialect, caller, () =>
            dialect.insert(session, jobs, { notify, lockWaitMs, caller }),
          ),
    );
    transaction.onCommit?.(onCommit);
    return stored.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
  } catch (cause) {
    const error = asConflict(cause) ?? translateError(cause, 'push()');
    if (!(error instanceof QueueServerException || error instanceof UnserializableJobException)) throw error;
    return jobs.map(() => ({ status: 'refused', error }));
  }
}

/** Whether the queue can use this transaction, which the application has not passed to it. No statement here can abort it. */
export async function canJoin(client: SqlClient, given: unknown, isExpected: boolean): Promise<boolean> {
  const transaction = await adaptTransaction(given).catch(() => null);
  if (transaction === null) return false;
  try {
    const { executor, dialect } = await onSecondConnection(client.database());
    if (executor.ormConnection !== undefined && executor.ormConnection === transaction.ormConnection)
      return true;
    const id = await identify(transaction, dialect);
    const location = id === undefined ? null : await locate(client, dialect, id, isExpected);
    if (location === null) return false;
    return dialect.name !== 'mysql' || location.id === id || (await mayPush(transaction, dialect));
  } catch (cause) {
    throw asConflict(cause) ?? translateError(cause, 'push()');
  }
}

/** Another database of the server may belong to a user who has no access to that of the queue. */
async function mayPush(transaction: AdaptedTransaction, dialect: SqlDialect): Promise<boolean> {
  try {
    await portableStatements(transaction, dialect.name).run(statementFor(dialect, ['insert', 'jobs']));
    return true;
  } catch (error) {
    if (dialect.classify(error) === 'forbidden') return false;
    throw failureOf(dialect, error);
  }
}

/** Returns the identity of the transaction's database, or undefined if that is another kind of database. */
async function identify(transaction: AdaptedTransaction, dialect: SqlDialect): Promise<unknown> {
  const statements = portableStatements(transaction, dialect.name);
  try {
    if (dialect.name === 'sqlite') return (await checkSqlite(statements, transaction)).id;
    return (await readFacts(statements, KINDS[dialect.name].facts))['id'];
  } catch (error) {
    if (dialect.name !== 'postgresql' && Object(error).code === IS_ABORTED) return undefined;
    // A transaction that still works has only failed to understand the statement.
    await statements.all('select 1 as one').catch(() => Promise.reject(failureOf(dialect, error)));
    return undefined;
  }
}

/** Runs a further statement of a push in the application's transaction. */
export async function inTransactionOfPush<T>(
  client: SqlClient,
  given: unknown,
  work: JoinedWork<T>,
): Promise<T> {
  const transaction = await adaptTransaction(given);
  try {
    return await joinTransaction(client, transaction, work);
  } catch (cause) {
    throw asConflict(cause) ?? translateError(cause, 'push()');
  }
}

/** Returns the exception for an error after which a second push in the same transaction cannot help, or else null. */
export function asConflict(error: unknown): ServerRefused | null {
  const cause = error instanceof StatementFailed ? error.cause : null;
  const { code, errno } = Object(cause) as { code?: unknown; errno?: unknown };
  const advice = errno === 1213 || code === '40P01' ? DEADLOCK_ADVICE : '';
  // The caller must not continue after a rollback, because each later statement would commit by itself.
  if (hasRolledBack(cause)) {
    return aborted(
      `push(): the database rolled back your whole transaction because of a conflict with another one (error ` +
        `${String(errno)}). The job was not stored. Do not continue in this transaction. Run it again from the start.` +
        advice,
      { cause },
    );
  }
  const isConflict = CONFLICTS.includes(code);
  if (!isConflict && !hasAborted(cause) && code !== IS_ABORTED) return null;
  return aborted(
    `push(): your transaction ${isConflict ? 'conflicts with another one' : 'was aborted by the database'} ` +
      `(${String(code)}). The job was not stored. Roll back, and run the whole transaction again from the start.` +
      advice,
    { cause },
  );
}

function aborted(message: string, options: ErrorOptions): ServerRefused {
  return Object.assign(new ServerRefused(message, options), { abortsTransaction: true });
}

/**
 * Runs work inside a transaction of the application, after checking that it is open and on the queue's database. A statement
 * that fails undoes only its own changes, whatever the application sends meanwhile, and the application can still commit.
 */
export function joinTransaction<T>(
  client: SqlClient,
  transaction: AdaptedTransaction,
  work: JoinedWork<T>,
): Promise<T> {
  // Concurrent pushes in one transaction are stored in the order of their calls.
  const run = (): Promise<T> => runJoined(client, transaction, work);
  const result = lastWork.get(transaction.connection)?.then(run, run) ?? run();
  lastWork.set(transaction.connection, result);
  return result;
}

async function runJoined<T>(
  client: SqlClient,
  transaction: AdaptedTransaction,
  work: JoinedWork<T>,
): Promise<T> {
  const { executor, dialect } = await onSecondConnection(client.database());
  const isOwnOrm =
    executor.ormConnection !== undefined && executor.ormConnection === transaction.ormConnection;
  try {
    if (isOwnTransaction(client, transaction)) return await work(transaction.statements, dialect);
    const checked = await check(transaction, dialect);
    if (!isOwnOrm) await checked.assertOpen?.();
    const location = await (isOwnOrm ? locateForOwnOrm : locate)(client, dialect, checked.id, true);
    if (location === null) throw wrongDatabase(dialect, checked.id, isOwnOrm);
    hasJoined.add(dialect);
    if (client.schemaCheck.hasFailed) await checkSchemaAgain(client, dialect, checked);
    const qualified = qualifierOf(dialect.tables.prefix, location?.schema ?? null);
    const result = await work(sessionOf(checked.statements, qualified), dialect, {
      server: checked.id,
      connectionId: checked.connectionId,
      user: checked.user,
      outside: (read) =>
        client.session(read, { acquireTimeoutMs: Math.min(client.acquireTimeoutMs, LONGEST_ACQUIRE_MS) }),
      asciiOnly: dialect.asciiOnly || checked.asciiOnly === true,
      isSerializable: checked.isSerializable === true,
      survivesErrors: checked.readAborts === undefined,
      canRead: async (table) =>
        checked.canRead?.(qualified(tableName(dialect, table)), location?.role) ?? false,
      readAborts: async (table) => checked.readAborts?.(qualified(tableName(dialect, table))) ?? false,
      allOrNothing: checked.allOrNothing ?? ((write) => write()),
    });
    // A transaction that has ended meanwhile may not contain the work.
    if (transaction.isOpen === undefined) await checked.assertOpen?.();
    else if (!transaction.isOpen()) throw notInTransaction();
    return result;
  } catch (error) {
    if (meansNoTransaction(error)) throw notInTransaction({ cause: withoutValues(error) });
    const failure = failureOf(dialect, error);
    if (failedAs(failure, 'schema') && dialect.isSchemaOpen) locations.delete(dialect);
    // This is not awaited. Behind a pooler, this transaction may hold the connection that the search needs.
    void client.searchAgainAfter(failure);
    throw failure;
  }
}

/** The tables were outdated at the last check, and may have been migrated since. */
async function checkSchemaAgain(
  client: SqlClient,
  dialect: SqlDialect,
  checked: CheckedSession,
): Promise<void> {
  // On SQLite, the transaction may hold the only connection. On a server, its user may not be allowed to read the version.
  if (dialect.name === 'sqlite')
    return client.schemaCheck.run(
      sessionOf(checked.statements, (sql) => sql),
      dialect,
    );
  return onSecondConnection(client.session(async () => undefined));
}

/** Waits for a read on a connection of the queue, while the caller holds another. */
export async function onSecondConnection<T>(read: Promise<T>): Promise<T> {
  try {
    return await read;
  } catch (error) {
    const isPoolFull = error instanceof AcquireFailed && error.reason === 'timeout';
    if (!isPoolFull && !failedAs(error, 'unknown')) throw error;
    throw new AcquireFailed(
      'lost',
      'the database did not respond on a second connection, which this call needs next to that of your transaction. Behind ' +
        'a pooler, open transactions may hold all server connections (docs/backends/sql-connections.md). Otherwise raise ' +
        '`poolSize` if this continues.',
      { cause: error.cause },
    );
  }
}

async function check(transaction: AdaptedTransaction, { name }: SqlDialect): Promise<CheckedSession> {
  try {
    return await KINDS[name].check(portableStatements(transaction, name), transaction);
  } catch (error) {
    throw has<{ code: string }>(error, 'code') && UNKNOWN_SYNTAX.test(error.code)
      ? otherDatabase({ cause: error })
      : error;
  }
}

/** Adds the quoted schema to table names that have none, because the application may use another search_path. */
function qualifierOf(prefix: string, schema: string | null): (sql: string) => string {
  const names = new RegExp(`(?<![\\w."])${prefix}(${TABLES.join('|')})\\b`, 'g');
  return (sql) => (schema === null ? sql : sql.replace(names, (table) => `${schema}.${table}`));
}

function sessionOf({ run, all }: Statements, qualified: (sql: string) => string): SqlSession {
  return {
    run: (sql, values) => run(qualified(sql), values),
    all: (sql, values) => all(qualified(sql), values),
    atomically: (work) => work(),
  };
}

function meansNoTransaction(error: unknown): boolean {
  if (!has<{ code: unknown; errno?: unknown }>(error, 'code')) return false;
  return NO_TRANSACTION.includes(error.code) || NO_TRANSACTION.includes(error.errno);
}

/**
 * Returns the location of the queue's tables, or null if they are not in the database with this identity. Without
 * `isExpected`, it may be that of another server whose database has the same name, so it is never taken on trust.
 */
async function locate(
  client: SqlClient,
  dialect: SqlDialect,
  id: unknown,
  isExpected: boolean,
): Promise<Location | null> {
  const known = locations.get(dialect);
  if (known !== undefined && reaches(dialect, id, known)) return known;
  // A mismatch is checked again, because a restart or a failover changes the identity.
  const finding = onSecondConnection(client.session(findLocation));
  // The transactions that waited out a restart can fill a pooler, and would all wait for this check until they time out. An
  // application whose transactions have passed it before is trusted meanwhile.
  const mayHaveRestarted =
    isExpected &&
    known !== undefined &&
    hasJoined.has(dialect) &&
    dialect.name === 'postgresql' &&
    hasSameDatabaseName(known.id, id);
  if (mayHaveRestarted && !(await endsWithin(LONGEST_ACQUIRE_MS, finding))) {
    locations.set(dialect, { ...known, id });
    return known;
  }
  const own = await finding;
  return reaches(dialect, id, own) ? own : null;
}

/** Whether the statements of a session with this identity reach the queue's tables. */
function reaches({ name, tables }: SqlDialect, id: unknown, own: Location): boolean {
  // With a schema, they name the queue's database.
  if (name === 'mysql' && tables.schema !== null)
    return partsOfMysqlId(id).server === partsOfMysqlId(own.id).server;
  // An in-memory SQLite database has no file name, and is private to its connection.
  return own.id === id && id !== '';
}

/**
 * The queue's own MikroORM is on the right server. But a transaction on MySQL may have selected the database of a tenant, whose
 * copy of the tables no worker reads.
 */
async function locateForOwnOrm(
  client: SqlClient,
  dialect: SqlDialect,
  id: unknown,
): Promise<Location | null | undefined> {
  if (dialect.name !== 'mysql' || dialect.tables.schema !== null) return locations.get(dialect);
  const own = locations.get(dialect) ?? (await onSecondConnection(client.session(findLocation)));
  return partsOfMysqlId(id).database === partsOfMysqlId(own.id).database ? own : null;
}

function wrongDatabase(dialect: SqlDialect, id: unknown, isOwnOrm: boolean): Error {
  const isSameServer =
    isOwnOrm || partsOfMysqlId(id).server === partsOfMysqlId(locations.get(dialect)?.id).server;
  return dialect.name === 'mysql' && isSameServer ? otherDatabaseOfServer() : otherDatabase();
}

/** Reads where a connection of the queue finds the tables, and remembers that for the pushes in transactions. */
export async function findLocation(session: SqlSession, dialect: SqlDialect): Promise<Location> {
  const [facts] = await session.all(KINDS[dialect.name].facts);
  const schema = (await dialect.schemaOfTables?.(session)) ?? null;
  const location = { id: facts?.['id'], role: facts?.['role'], schema };
  // The schema is unknown until the tables exist.
  if (schema !== null || dialect.schemaOfTables === undefined) locations.set(dialect, location);
  return location;
}
