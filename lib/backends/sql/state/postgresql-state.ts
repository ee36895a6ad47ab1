import { all, first, listsOf, run } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import {
  type GroupEnd,
  SEPARATOR,
  StateDialect,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** Long enough for a competing batch to commit. */
const LOCK_WAIT_MS = 250;

/** Each operation is one statement, which takes a batch as one array per column. */
export class PostgresqlState extends StateDialect<StateStatements<'postgresql'>> {
  read(session: SqlSession, kind: string, names: readonly string[]): Promise<readonly SqlRow[]> {
    return all(session, this.sql.read, { kind, names });
  }

  async write(
    session: SqlSession,
    writes: readonly WriteColumns[],
    wasBlocked: boolean,
  ): Promise<WriteTimes> {
    const lockWaitMs = wasBlocked ? 1 : LOCK_WAIT_MS;
    const columns = Object.keys(writes[0] ?? {}) as (keyof WriteColumns)[];
    const lists = columns.map((column) => [column, writes.map((write) => write[column]).join(SEPARATOR)]);
    const result = await first(
      session,
      this.sql.write,
      Object.fromEntries([...lists, ['lockWaitMs', lockWaitMs]]),
    );
    const conflicts = new Set(String(result?.['conflicts']).split(','));
    const now = Number(result?.['now']);
    return writes.map((_, index) => (conflicts.has(`${index + 1}`) ? null : now));
  }

  async insert(session: SqlSession, writes: readonly WriteColumns[]): Promise<number> {
    return Number((await first(session, this.sql.insert, listsOf(writes)))?.['now']);
  }

  trim(session: SqlSession, end: GroupEnd): Promise<number> {
    return run(session, this.sql.trim, end);
  }

  removeExpired(session: SqlSession, limit: number): Promise<number> {
    return run(session, this.sql.removeExpired, { limit });
  }
}
