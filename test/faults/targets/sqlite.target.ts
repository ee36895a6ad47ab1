import { join } from 'node:path';
import Database from 'better-sqlite3';
import { migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import type { TargetKind } from '../target.js';
import { FENCED_LEASES } from './delivery-rules.js';
import { faultEnvironment } from './fault-environment.js';
import { storedTarget } from './stored-target.js';

/** SQLite has no server and no network connection that can fail. */
export const sqliteTarget: TargetKind = {
  name: 'sqlite',
  rules: FENCED_LEASES,
  async open({ leaseSeconds }) {
    const folder = temporaryFolder();
    const connection = { driver: 'sqlite', file: join(folder.path, 'queue.sqlite') } as const;
    await migrateSqlQueue(connection);
    const options: SqlOptions = { connection, leaseSeconds };
    const target = storedTarget({
      kind: sqliteTarget,
      leaseSeconds,
      environment: () => faultEnvironment({ driver: 'sql', options }),
      direct: sql(options),
      server: null,
      proxies: null,
      remove: async () => folder.remove(),
    });
    return { ...target, isLocked: () => isLocked(connection.file) };
  },
};

function isLocked(file: string): boolean {
  const database = new Database(file, { timeout: 200 });
  try {
    database.exec('begin immediate; rollback');
    return false;
  } catch (error) {
    if (error.code.startsWith('SQLITE_BUSY')) return true;
    throw error;
  } finally {
    database.close();
  }
}
