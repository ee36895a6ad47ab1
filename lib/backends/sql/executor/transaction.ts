import type { SqlSession } from './sql-executor.js';

/** Statements on one connection, without transactions. */
export type Statements = Pick<SqlSession, 'run' | 'all' | 'runBulk'>;

/** Returns a session whose `atomically()` opens a transaction. No one else may use the connection meanwhile. */
export function withTransactions(
  { run, all, runBulk }: Statements,
  { begin }: { readonly begin: string },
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
        await run('commit');
        return result;
      } catch (error) {
        // The database may have rolled back already, and the first error is the one that matters.
        await run('rollback').catch(() => undefined);
        throw error;
      } finally {
        isOpen = false;
      }
    },
  };
}
