import type { SqlSession } from './sql-executor.js';

/** Statements on one connection, without transactions. */
export type Statements = Pick<SqlSession, 'run' | 'all' | 'runBulk'>;

/** Returns a session whose `atomically()` opens a transaction. No one else may use the connection meanwhile. */
export function withTransactions(statements: Statements, { begin }: { readonly begin: string }): SqlSession {
  return sessionOf(statements, begin, 'commit', ['rollback']);
}

/** Returns a session inside the application's transaction. Its `atomically()` undoes only its own work after an error. */
export function withSavepoints(statements: Statements): SqlSession {
  const savepoint = 'savepoint kinetis_queue';
  const release = `release ${savepoint}`;
  return sessionOf(statements, savepoint, release, [`rollback to ${savepoint}`, release]);
}

function sessionOf(
  { run, all, runBulk }: Statements,
  begin: string,
  commit: string,
  undo: string[],
): SqlSession {
  let isOpen = false;
  return {
    run,
    all,
    runBulk,
    async atomically(work) {
      if (isOpen) return work();
      await run(begin);
      isOpen = true;
      try {
        const result = await work();
        await run(commit);
        return result;
      } catch (error) {
        // The database may have rolled back already, and the first error is the one that matters.
        for (const statement of undo) await run(statement).catch(() => undefined);
        throw error;
      } finally {
        isOpen = false;
      }
    },
  };
}
