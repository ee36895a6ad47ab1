import type { Statements } from '../executor/sql-executor.js';
import { type AdaptedTransaction, notInTransaction } from './client-adapters.js';
import { type CheckedSession, otherDatabase, readFacts } from './portable-session.js';

export const SQLITE_FACTS = `select file as id from pragma_database_list where name = 'main'`;

/** The queue writes with one statement at a time here, and SQLite undoes a statement that fails. */
export async function checkSqlite(
  statements: Statements,
  { isOpen }: AdaptedTransaction,
): Promise<CheckedSession> {
  // PostgreSQL responds with 'true'. The next statement would abort its transaction.
  const { truth } = await readFacts(statements, 'select 1 as one, cast(1 = 1 as text) as truth');
  if (truth !== '1') throw otherDatabase();
  async function assertOpen(): Promise<void> {
    // SQLite rejects `begin` inside a transaction.
    if (isOpen !== undefined || (await statements.run('begin').catch(() => null)) === null) return;
    // The application may have written something since then.
    await statements.run('commit');
    throw notInTransaction();
  }
  // A read takes a snapshot, after which a write fails at once instead of waiting for its lock. So a write comes first.
  async function canRead(table: string): Promise<boolean> {
    await statements.run(`delete from ${table} where 0`);
    return true;
  }
  // A select from this pragma would be a read.
  const [main] = await statements.all('pragma database_list');
  return { id: main?.['file'], statements, assertOpen, canRead };
}
