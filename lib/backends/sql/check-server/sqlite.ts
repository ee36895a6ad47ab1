import type { ProbeResult } from '../../../contract/index.js';
import type { SqlDialect } from '../dialects/sql-dialect.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { insertOfJobWith } from '../permissions.js';
import { failedAs } from '../server-errors.js';
import { retryWhileLocked } from '../waits.js';
import {
  DISK_TEST_BYTES,
  type Inspector,
  type Lock,
  LOCK_WAIT_MS,
  type OnSession,
  timeAndRollBack,
} from './inspector.js';

export class SqliteInspector implements Inspector {
  constructor(
    private readonly onSession: OnSession,
    private readonly dialect: SqlDialect,
  ) {}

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

  /** SQLite writes to the disk before a commit only what does not fit into its cache. */
  useDisk(): Promise<unknown> {
    const insert = insertOfJobWith(this.dialect, `printf('{}%${DISK_TEST_BYTES}s', '')`);
    const attempt = (session: SqlSession) =>
      withPragma(session, 'cache_size', 1, () => timeAndRollBack(session, insert));
    return retryWhileLocked(() => this.#withoutWaiting(attempt), LOCK_WAIT_MS);
  }

  async holderOf(): Promise<Lock> {
    return {
      message: 'SQLite locks the whole file, and does not report which process holds the lock',
      mend: 'look for an open transaction, a backup or a shell among the processes that have the file open',
    };
  }

  /** SQLite would block the event loop while it waits for a lock. */
  #withoutWaiting<T>(work: (session: SqlSession) => Promise<T>): Promise<T> {
    return this.onSession((session) => withPragma(session, 'busy_timeout', 0, () => work(session)));
  }
}

async function withPragma<T>(
  session: SqlSession,
  name: string,
  value: number,
  work: () => Promise<T>,
): Promise<T> {
  const [before = {}] = await session.all(`pragma ${name}`);
  await session.run(`pragma ${name} = ${value}`);
  try {
    return await work();
  } finally {
    await session.run(`pragma ${name} = ${Number(Object.values(before)[0])}`);
  }
}
