import { first, run, type Statement } from '../dialects/statement.js';
import type { SqlSession } from '../executor/sql-executor.js';
import {
  type Attempt,
  SingleStatementState,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** SQLite runs in this process, so a batch is a loop of small statements in one transaction. */
export class SqliteState extends SingleStatementState<StateStatements<'sqlite'>> {
  write({ session }: Attempt, writes: readonly WriteColumns[]): Promise<WriteTimes> {
    return session.atomically(async () => {
      const now = await this.now(session);
      const times: (number | null)[] = [];
      for (const write of writes) {
        const isApplied = write.isCheck
          ? (await this.read(session, [{ ...write, known: write.ifVersion }])).length === 0
          : (await run(session, this.#statementOf(write), { now, ...write })) === 1;
        times.push(isApplied ? now : null);
      }
      return times;
    });
  }

  async insert(session: SqlSession, writes: readonly WriteColumns[]): Promise<number> {
    const now = await this.now(session);
    await run(session, this.sql.insert, { now, given: JSON.stringify(writes) });
    return now;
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
