import type { SqlRow, SqlSession, SqlValue } from '../executor/sql-executor.js';

/** A compiled statement of a .sql file: the text for the driver, and the name of the value at each placeholder. */
export interface Statement {
  readonly sql: string;
  readonly names: readonly string[];
}

export type NamedStatements<Name extends string> = { readonly [N in Name]: Statement };

export type Values = { readonly [name: string]: SqlValue };

const failedSql = new WeakMap<Error, string>();

/** Returns the text, without values, of the statement that failed with a driver's error. */
export function sqlOfError(error: Error): string | undefined {
  return failedSql.get(error);
}

function rethrowFor({ sql }: Statement): (error: unknown) => never {
  return (error) => {
    if (error instanceof Error) failedSql.set(error, sql);
    throw error;
  };
}

export function run(session: SqlSession, statement: Statement, values: Values = {}): Promise<number> {
  return session.run(statement.sql, positional(statement, values)).catch(rethrowFor(statement));
}

export function all(
  session: SqlSession,
  statement: Statement,
  values: Values = {},
): Promise<readonly SqlRow[]> {
  return allByPosition(session, statement, positional(statement, values));
}

export function allByPosition(
  session: SqlSession,
  statement: Statement,
  values: readonly SqlValue[],
): Promise<readonly SqlRow[]> {
  return session.all(statement.sql, values, statement.names).catch(rethrowFor(statement));
}

export async function first(
  session: SqlSession,
  statement: Statement,
  values?: Values,
): Promise<SqlRow | null> {
  return (await all(session, statement, values))[0] ?? null;
}

/** Returns a list of rows in both forms that statements take: an array for PostgreSQL, and JSON for the others. */
export function seqList(seqs: readonly number[]): Values {
  return { seqs, given: JSON.stringify(seqs) };
}

/** The same for a list of ids or keys. MySQL takes either form. */
export function textList(texts: readonly string[]): Values {
  return { texts, given: JSON.stringify(texts) };
}

/** Returns one array for each column, as `unnest()` takes them. */
export function listsOf(rows: readonly { readonly [name: string]: string | number | null }[]): Values {
  const names = Object.keys(rows[0] ?? {});
  return Object.fromEntries(names.map((name) => [name, rows.map((row) => row[name] ?? null)]));
}

/** A database without booleans returns 1, and some drivers return large integers as strings. */
export function isTrue(value: unknown): boolean {
  return Number(value) === 1;
}

function positional({ names }: Statement, values: Values): SqlValue[] {
  return names.map((name) => {
    const value = values[name];
    if (value === undefined) throw new TypeError(`Internal error: a statement got no value for :${name}.`);
    return value;
  });
}
