import { InvalidQueueArgumentException } from '../../../contract/index.js';
import { describeType } from '../../../internal/describe.js';
import { mysqlStatements } from '../executor/mysql.driver.js';
import { pgStatements } from '../executor/pg.driver.js';
import type { SqlRow, SqlValue, Statements } from '../executor/sql-executor.js';
import { type BetterSqliteHandle, sqliteStatements } from '../executor/sqlite.executor.js';

/** A transaction of the application. Its one job is to run a statement inside that transaction. */
export interface AdaptedTransaction {
  readonly statements: Statements;
  /** The same object for all statements that share a connection. */
  readonly connection: object;
  /** Absent if the library does not track it. The database is asked instead. */
  readonly isOpen?: (() => boolean) | undefined;
  /** Set if the library cannot send `savepoint`. */
  readonly lacksSavepoints?: boolean;
  /** Set if two statements that are sent at once always run in that order, with nothing between them. */
  readonly keepsOrder?: boolean;
  /** Registers a callback for the commit, if the library reports it. */
  readonly onCommit?: (callback: () => void) => void;
  /** MikroORM's connection. If the queue uses it too, the database is known to be the same. */
  readonly ormConnection?: unknown;
}

export function invalidTransaction(got: string, advice: string, options?: ErrorOptions): Error {
  return new InvalidQueueArgumentException(
    `push(): transaction must be an open transaction on the queue's database, but got ${got}. ${advice}`,
    options,
  );
}

export function notInTransaction(options?: ErrorOptions): Error {
  return invalidTransaction(
    'a client that is not in a transaction, or whose transaction has ended',
    'Pass the object that your transaction callback receives, and await the push inside that callback.',
    options,
  );
}

/** Recognises a library's object by its members, because class names do not survive proxies and bundlers. */
export function has<Shape>(value: unknown, ...members: (keyof Shape & string)[]): value is Shape {
  if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return false;
  return members.every((member) => Reflect.get(value, member) !== undefined);
}

interface MysqlConnection {
  readonly beginTransaction: unknown;
  readonly escapeId: unknown;
  /** The callback connection inside a connection of mysql2/promise. */
  readonly connection?: MysqlConnection;
  query(options: object, values: unknown, done: (error: unknown, result?: unknown) => void): unknown;
}

interface PostgresJs {
  unsafe(sql: string, values: readonly SqlValue[]): PromiseLike<unknown>;
}

interface Queryable {
  query(sql: string, values: readonly SqlValue[]): unknown;
}

/** Adapts a connection of a database driver, or any object with `query(sql, values)`. */
export function adaptClient(client: unknown): AdaptedTransaction {
  if (has<{ escapeIdentifier: unknown; query: unknown }>(client, 'escapeIdentifier', 'query')) {
    return { connection: client, statements: pgStatements(client), keepsOrder: true };
  }
  if (has<MysqlConnection>(client, 'beginTransaction', 'escapeId')) {
    return adaptMysql(client.connection ?? client);
  }
  if (has<BetterSqliteHandle>(client, 'prepare', 'inTransaction')) {
    return {
      connection: client,
      statements: sqliteStatements(client),
      isOpen: () => client.inTransaction,
    };
  }
  if (has<PostgresJs>(client, 'unsafe')) {
    return {
      connection: client,
      statements: statementsOf((sql, values) => queryPostgresJs(client, sql, values)),
    };
  }
  if (has<{ getConnection: unknown }>(client, 'getConnection')) throw notInTransaction();
  if (has<Queryable>(client, 'query') && typeof client.query === 'function') {
    return { connection: client, statements: statementsOf((sql, values) => client.query(sql, values)) };
  }
  throw invalidTransaction(
    describeType(client),
    'See docs/guides/transactions.md for the supported libraries and drivers. For any other, pass { query(sql, values) }.',
  );
}

function adaptMysql(connection: MysqlConnection): AdaptedTransaction {
  // The promise API of the mariadb package, which Sequelize uses, ignores the callback.
  const query: MysqlConnection['query'] = (options, values, settle) => {
    const sent = connection.query(options, values, settle);
    if (sent instanceof Promise) sent.then((result) => settle(null, result), settle);
  };
  const config: unknown = Reflect.get(connection, 'config');
  return { connection, statements: mysqlStatements({ config, query }) };
}

async function queryPostgresJs(
  client: PostgresJs,
  sql: string,
  values: readonly SqlValue[],
): Promise<unknown> {
  try {
    return await client.unsafe(sql, values);
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    // The error holds the statement's values in hidden properties that cannot be deleted, so it is copied.
    throw Object.assign(new Error(error.message), error);
  }
}

/** What a query function may return, besides the rows themselves. */
interface QueryResult {
  readonly rows?: unknown;
  readonly rowCount?: unknown;
  readonly affectedRows?: unknown;
  readonly count?: unknown;
}

function statementsOf(query: Queryable['query']): Statements {
  return {
    all: async (sql, values = []) => rowsOf(await query(sql, values)),
    async run(sql, values = []) {
      const response = await query(sql, values);
      // mysql2/promise returns [header, fields]. The length of a list says nothing about the rows that changed.
      const [header] = rowsOf(response);
      const { affectedRows, rowCount, count }: QueryResult = Object(response);
      return Number(header?.['affectedRows'] ?? affectedRows ?? rowCount ?? count ?? 0);
    },
  };
}

/** mysql2/promise returns [rows, fields], and TypeORM returns [rows, count] for an update. */
function rowsOf(response: unknown): readonly SqlRow[] {
  const rows = Array.isArray(response) ? response : (Object(response) as QueryResult).rows;
  if (!Array.isArray(rows)) return [];
  return Array.isArray(rows[0]) ? rows[0] : rows;
}
