import { all, first, run, type Statement } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import {
  type GroupEnd,
  StateDialect,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** SQLite runs in this process, so a batch is a loop of small statements in one transaction. */
export class SqliteState extends StateDialect<StateStatements<'sqlite'>> {
  read(session: SqlSession, kind: string, names: readonly string[]): Promise<readonly SqlRow[]> {
    return all(session, this.sql.read, { kind, given: JSON.stringify(names) });
  }

  write(session: SqlSession, writes: readonly WriteColumns[]): Promise<WriteTimes> {
    return session.atomically(async () => {
      const now = await this.now(session);
      const times: (number | null)[] = [];
      for (const write of writes) {
        const changed = await run(session, this.#statementOf(write), { now, ...write });
        times.push(changed === 1 ? now : null);
      }
      return times;
    });
  }

  async insert(session: SqlSession, writes: readonly WriteColumns[]): Promise<number> {
    const now = await this.now(session);
    await run(session, this.sql.insert, { now, given: JSON.stringify(writes) });
    return now;
  }

  trim(session: SqlSession, end: GroupEnd): Promise<number> {
    return run(session, this.sql.trim, end);
  }

  /** A delete takes the write lock even if it matches no row. */
  async removeExpired(session: SqlSession, limit: number): Promise<number> {
    const expired = await first(session, this.sql.findExpired, { limit: 1 });
    return expired === null ? 0 : run(session, this.sql.removeExpired, { limit });
  }

  #statementOf({ ifVersion, version }: WriteColumns): Statement {
    if (version === null) return this.sql.remove;
    return ifVersion === null ? this.sql.create : this.sql.replace;
  }
}
