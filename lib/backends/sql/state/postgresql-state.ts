import type { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import { all, first, listsOf, run, type Statement, type Values } from '../dialects/statement.js';
import { withoutLongWaits } from '../executor/pg.driver.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { SEPARATOR } from '../job-row.js';
import {
  type Attempt,
  columnsOf,
  type Query,
  SingleStatementState,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** Long enough for a competing batch to commit. */
const LOCK_WAIT_MS = 250;

const COLUMNS = Object.keys(
  columnsOf({ kind: '', name: '', ifVersion: null }, false),
) as (keyof WriteColumns)[];

/** Returns the values of `lockRecords`. */
export function recordValues(
  writes: readonly WriteColumns[],
  owners: readonly unknown[],
  lockWaitMs: number,
): Values {
  const values: Record<string, string | number> = { lockWaitMs, owner: owners.join(SEPARATOR) };
  for (const column of COLUMNS) {
    const list = writes.map((write) => write[column]);
    values[column] = list.every((value) => value === null) ? '' : list.join(SEPARATOR);
  }
  return values;
}

/** Each operation is one statement, which takes a batch as one array per column. */
export class PostgresqlState extends SingleStatementState<StateStatements<'postgresql'>> {
  declare readonly queue: PostgresqlDialect;

  override read(
    session: SqlSession,
    queries: readonly Query[],
    read = this.sql.read,
  ): Promise<readonly SqlRow[]> {
    return all(session, read, listsOf(queries));
  }

  /** The limit belongs to a statement's text, so the comment keeps it from other reads. */
  protected override briefRead(): Statement {
    return withoutLongWaits({ ...this.sql.read, sql: `${this.sql.read.sql} /* brief */` });
  }

  async write({ session, wasBlocked }: Attempt, writes: readonly WriteColumns[]): Promise<WriteTimes> {
    const values = recordValues(writes, [...writes.keys()], wasBlocked ? 1 : LOCK_WAIT_MS);
    const result = await first(session, this.sql.write, values);
    const conflicts = new Set(String(result?.['conflicts']).split(','));
    const now = Number(result?.['now']);
    return writes.map((_, index) => (conflicts.has(`${index}`) ? null : now));
  }

  async insert(session: SqlSession, writes: readonly WriteColumns[]): Promise<number> {
    return Number((await first(session, this.sql.insert, listsOf(writes)))?.['now']);
  }

  removeExpired(session: SqlSession, limit: number): Promise<number> {
    return run(session, this.sql.removeExpired, { limit });
  }
}
