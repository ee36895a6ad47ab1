import type { SqlDialect } from '../dialects/sql-dialect.js';
import type { SqlSession, SqlValue } from '../executor/sql-executor.js';
import { type Statements, withSavepoints } from '../executor/transaction.js';
import { type TableNames, TABLES } from '../tables.js';
import { type AdaptedTransaction, invalidTransaction, NOT_IN_TRANSACTION } from './client-adapters.js';

/**
 * Returns a session in which the dialect's statements run on any library's connection. Libraries expand or convert arrays
 * in different ways, so they get only strings, numbers and null (ADR 0033).
 */
export function portableSession(
  { statements, isOpen, lacksSavepoints }: AdaptedTransaction,
  dialect: SqlDialect['name'],
  tables: () => TableNames,
): SqlSession {
  function portable(sql: string, values: readonly SqlValue[] = []): [string, SqlValue[]] {
    // After the transaction, its connection may already serve another request.
    if (isOpen?.() === false) throw invalidTransaction(NOT_IN_TRANSACTION);
    if (dialect === 'postgresql') return [qualified(sql, tables()), values.map(asPostgresqlValue)];
    let index = 0;
    const placeholdersOf = (value: unknown): string =>
      Array.isArray(value) ? value.map(() => '?').join(', ') : '?';
    return [sql.replaceAll('?', () => placeholdersOf(values[index++])), values.flat()];
  }
  const adapted: Statements = {
    run: async (sql, values) => statements.run(...portable(sql, values)),
    all: async (sql, values) => statements.all(...portable(sql, values)),
  };
  return lacksSavepoints === true ? { ...adapted, atomically: (work) => work() } : withSavepoints(adapted);
}

/** Adds the quoted schema to table names that have none, because the application may use another search_path. */
function qualified(sql: string, { prefix, schema }: TableNames): string {
  if (schema === null) return sql;
  const names = new RegExp(`(?<![\\w."])${prefix}(${TABLES.join('|')})\\b`, 'g');
  return sql.replace(names, (table) => `${schema}.${table}`);
}

/** Writes an array as a PostgreSQL array literal. */
function asPostgresqlValue(value: SqlValue): SqlValue {
  if (!Array.isArray(value)) return value;
  const items = value.map((item) => (item === null ? 'null' : `"${String(item).replace(/["\\]/g, '\\$&')}"`));
  return `{${items.join(',')}}`;
}
