import type { CallersTransaction, SqlDialect } from '../dialects/sql-dialect.js';
import type { SqlRow, SqlValue, Statements } from '../executor/sql-executor.js';
import { type AdaptedTransaction, invalidTransaction, notInTransaction } from './client-adapters.js';

/** The application's session, after the checks of its kind of database. */
export interface CheckedSession extends Partial<
  Pick<CallersTransaction, 'connectionId' | 'user' | 'asciiOnly' | 'isSerializable' | 'allOrNothing'>
> {
  /** Tells databases apart. */
  readonly id: unknown;
  /** See `CallersTransaction`. `queuesRole` is the role of the queue's own connections, if it is known. */
  readonly canRead?: ((table: string, queuesRole: unknown) => Promise<boolean>) | undefined;
  readonly readAborts?: (table: string) => Promise<boolean>;
  /** A statement that fails changes nothing, and leaves the transaction usable. */
  readonly statements: Statements;
  /** Rejects unless a transaction is open. Absent if the statements check that themselves. */
  readonly assertOpen?: () => Promise<void>;
}

/**
 * Returns statements that run on any library's connection. Libraries expand or convert arrays in different ways, so they
 * get only strings, numbers and null (ADR 0033).
 */
export function portableStatements(
  { statements, isOpen }: AdaptedTransaction,
  dialect: SqlDialect['name'],
): Statements {
  function portable(sql: string, values: readonly SqlValue[] = []): [string, SqlValue[]] {
    // After the transaction, its connection may already serve another request.
    if (isOpen?.() === false) throw notInTransaction();
    if (dialect === 'postgresql') return [sql, values.map(asPostgresqlValue)];
    let index = 0;
    const placeholdersOf = (value: unknown): string =>
      Array.isArray(value) ? value.map(() => '?').join(', ') : '?';
    return [sql.replaceAll('?', () => placeholdersOf(values[index++])), values.flat()];
  }
  return {
    run: async (sql, values) => statements.run(...portable(sql, values)),
    all: async (sql, values) => (await statements.all(...portable(sql, values))).map(withText),
  };
}

/** Writes an array as a PostgreSQL array literal. */
export function asPostgresqlValue(value: SqlValue): SqlValue {
  if (!Array.isArray(value)) return value;
  const items = value.map((item) => (item === null ? 'null' : `"${String(item).replace(/["\\]/g, '\\$&')}"`));
  return `{${items.join(',')}}`;
}

/** A binary collation or character set makes some clients return text as bytes. */
function withText(row: SqlRow): SqlRow {
  const textOf = (value: unknown): unknown =>
    value instanceof Uint8Array ? Buffer.from(value).toString() : value;
  return Object.fromEntries(Object.entries(row ?? {}).map(([name, value]) => [name, textOf(value)]));
}

/** Runs a statement that selects `1 as one` among its columns, and rejects a client that returns it in another shape. */
export async function readFacts(statements: Statements, sql: string): Promise<SqlRow> {
  const [row] = await statements.all(sql);
  if (Number(row?.['one']) === 1) return row as SqlRow;
  throw invalidTransaction(
    'a client whose results the queue cannot read',
    'The client must return each row as an object with the names of the columns as its keys.',
  );
}

export function otherDatabase(options?: ErrorOptions): Error {
  return invalidTransaction(
    'a transaction on another database',
    'Connect the queue to the same database as your application, or push after the commit.',
    options,
  );
}

/** On MySQL and MariaDB, a transaction can reach the other databases of its server. */
export function otherDatabaseOfServer(): Error {
  return invalidTransaction(
    "a transaction on another database of the queue's server",
    "Set the option `schema` of sql() to the name of the queue's database. The queue then reaches its tables from any " +
      'database of that server.',
  );
}
