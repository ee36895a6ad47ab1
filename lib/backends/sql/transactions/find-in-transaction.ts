import { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { CallersTransaction } from '../dialects/sql-dialect.js';
import { all, first } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { translateError } from '../server-errors.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { asConflict, joinTransaction } from './join-transaction.js';
import { adaptTransaction } from './orm-adapters.js';

type Key = { readonly queue: string; readonly uniqueKey: string };

/** Returns the row of the job that holds a key, which may be an uncommitted job of this transaction. */
export async function findInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  key: Key,
  given: unknown,
): Promise<SqlRow | null> {
  const transaction = await adaptTransaction(given);
  try {
    return await joinTransaction(client, settings, transaction, async (session, dialect, caller) => {
      if (dialect instanceof MysqlDialect) return findOnMysql(session, dialect, caller, key);
      // An old snapshot of PostgreSQL shows a finished job next to the one that this transaction has pushed since.
      const rows = await all(session, dialect.sql.findByKey, key);
      return rows.toSorted((a, b) => Number(b['seq']) - Number(a['seq']))[0] ?? null;
    });
  } catch (cause) {
    throw asConflict(cause) ?? translateError(cause, 'push()');
  }
}

/**
 * The transaction's snapshot may lack the holder, or show one that has finished. A lock would keep workers from the job until
 * the commit, so it is used only if the queue has no free connection.
 */
async function findOnMysql(
  session: SqlSession,
  { sql }: MysqlDialect,
  caller: CallersTransaction,
  key: Key,
): Promise<SqlRow | null> {
  async function readOutside(own: SqlSession): Promise<{ row: SqlRow | null; isCommitted: boolean }> {
    // A proxy that splits reads from writes sends a transaction to the primary.
    const read = (): Promise<SqlRow | null> => own.atomically(() => first(own, sql.findByKey, key));
    const committed = await read();
    if (committed !== null) return { row: committed, isCommitted: true };
    // This applies only to the next transaction.
    await own.run('set transaction isolation level read uncommitted');
    return { row: await read(), isCommitted: false };
  }
  const found = await caller.outside(readOutside).catch(() => null);
  if (found === null) {
    const row = await first(session, sql.lockByKey, key);
    return row && { ...row, body: Buffer.from(String(row['hex_body']), 'hex').toString() };
  }
  if (found.row === null || found.isCommitted) return found.row;
  const isOwn = (await first(session, sql.stored, { ids: [String(found.row['id'])] })) !== null;
  return isOwn ? found.row : null;
}
