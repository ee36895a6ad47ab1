import type { StateRecord } from '../../../contract/index.js';
import { first, run, type Statement } from '../dialects/statement.js';
import type { SqlSession } from '../executor/sql-executor.js';
import {
  type Attempt,
  type GroupEnd,
  StateDialect,
  type StateStatements,
  type WriteColumns,
  type WriteTimes,
} from './state-dialect.js';

/** SQLite runs in this process, so a batch is a loop of small statements in one transaction. */
export class SqliteState extends StateDialect<StateStatements<'sqlite'>> {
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

  async postpone(
    session: SqlSession,
    kind: string,
    records: readonly StateRecord[],
    inMs: number,
  ): Promise<void> {
    const given = JSON.stringify(records.map(({ name, version }) => [name, version]));
    await run(session, this.sql.postpone, { kind, given, inMs });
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
