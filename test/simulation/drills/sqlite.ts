// Transactions, the outbox and the inbox need SQL, so these drills have a real SQLite file. It reads the virtual clock, and
// responds without a delay or a fault.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { sleep } from '../clock.js';
import type { Drill } from './drill.js';

/** What `kinetis_now()` becomes on SQLite. */
const REAL_NOW = "cast(round(unixepoch('subsec') * 1000) as integer)";

/** Makes each statement of this Node process read the virtual clock. The library opens its own handles. */
const { prepare } = Database.prototype;
const withClock = new WeakSet();
Database.prototype.prepare = function (text: string) {
  if (!withClock.has(this)) withClock.add(this.function('virtual_now', () => BigInt(Date.now())));
  return prepare.call(this, text.replaceAll(REAL_NOW, 'virtual_now()'));
};

export async function openDatabase(drill: Drill, options = {}) {
  // The backend remembers when it last let the event loop run, which is time 0 only in the first run of a process.
  await sleep(100);
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-simulation-'));
  const connection = { driver: 'sqlite', file: join(folder, 'queue.sqlite') } as const;
  await migrateSqlQueue(connection, options);
  const db = new Database(connection.file);
  drill.cleanUps.push(() => (db.close(), rmSync(folder, { recursive: true })));
  async function transact<T>(
    end: 'commit' | 'rollback',
    work: (options: { transaction: unknown }) => Promise<T>,
  ) {
    db.exec('begin immediate');
    return work({ transaction: db }).finally(() => db.exec(end));
  }
  const backend = (own = {}) =>
    sql({ connection, synchronous: 'normal', leaseSeconds: 10, stateStore: true, ...options, ...own });
  return { db, transact, backend };
}
