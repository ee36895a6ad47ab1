import type { ProbeResult } from '../../../contract/index.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { failedAs } from '../server-errors.js';
import { retryWhileLocked } from '../waits.js';
import { type Inspector, type Lock, LOCK_WAIT_MS, type OnSession, timeAndRollBack } from './inspector.js';

export class SqliteInspector implements Inspector {
  constructor(private readonly onSession: OnSession) {}

  async attempt(sql: string): Promise<ProbeResult> {
    const versions = new Set<unknown>();
    const attempt = async (session: SqlSession): Promise<ProbeResult> => {
      versions.add((await session.all('pragma data_version'))[0]?.['data_version']);
      return timeAndRollBack(session, sql);
    };
    try {
      return await retryWhileLocked(() => this.#withoutWaiting(attempt), LOCK_WAIT_MS);
    } catch (error) {
      const haveOthersCommitted = versions.size > 1;
      if (!failedAs(error, 'locked') || !haveOthersCommitted) throw error;
      return { status: 'skipped', reason: 'other connections kept writing to the file' };
    }
  }

  async holderOf(): Promise<Lock> {
    return {
      message: 'SQLite locks the whole file, and does not report which process holds the lock',
      mend: 'look for an open transaction, a backup or a shell among the processes that have the file open',
    };
  }

  /** SQLite would block the event loop while it waits for a lock. */
  #withoutWaiting<T>(work: (session: SqlSession) => Promise<T>): Promise<T> {
    return this.onSession(async (session) => {
      const [before] = await session.all('pragma busy_timeout');
      await session.all('pragma busy_timeout = 0');
      try {
        return await work(session);
      } finally {
        await session.all(`pragma busy_timeout = ${Number(before?.['timeout'])}`);
      }
    });
  }
}
