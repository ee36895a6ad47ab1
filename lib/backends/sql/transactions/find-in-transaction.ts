import type { FindOptions } from '../../../contract/index.js';
import { Batchers } from '../../../internal/batcher.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { CallersTransaction } from '../dialects/sql-dialect.js';
import { all, textList } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { lookupsBy } from '../row-lookups.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { inTransactionOfPush } from './join-transaction.js';

type Key = { readonly queue: string; readonly uniqueKey: string };

/** The object that an application passes may stand for another transaction in each call, so only one call's lookups are combined. */
const lookupsOfCall = new WeakMap<FindOptions, Batchers<string, SqlRow | null>>();

/** Returns the row of the job that holds a key, which may be an uncommitted job of this transaction. */
export function findInTransaction(
  client: SqlClient,
  settings: SqlSettings,
  key: Key,
  given: unknown,
  call: FindOptions,
): Promise<SqlRow | null> {
  const lookups =
    lookupsOfCall.get(call) ??
    new Batchers((queue) => lookupsBy('unique_key', (keys) => findAll(client, settings, queue, keys, given)));
  lookupsOfCall.set(call, lookups);
  return lookups.of(key.queue).add(key.uniqueKey);
}

function findAll(
  client: SqlClient,
  settings: SqlSettings,
  queue: string,
  keys: readonly string[],
  given: unknown,
): Promise<readonly SqlRow[]> {
  return inTransactionOfPush(client, settings, given, async (session, dialect, caller) => {
    if (dialect instanceof MysqlDialect && caller !== undefined)
      return findOnMysql(session, dialect, caller, queue, keys);
    // An old snapshot of PostgreSQL shows a finished job next to the one that this transaction has pushed since.
    const rows = await all(session, dialect.sql.findByKeys, { queue, ...textList(keys) });
    return rows.toSorted((a, b) => Number(b['seq']) - Number(a['seq']));
  });
}

/**
 * The transaction's snapshot may lack the holder, or show one that has finished. A lock would keep workers from the job until
 * the commit, so it is used only if the queue has no free connection.
 */
async function findOnMysql(
  session: SqlSession,
  { sql }: MysqlDialect,
  caller: CallersTransaction,
  queue: string,
  keys: readonly string[],
): Promise<readonly SqlRow[]> {
  async function readOutside(own: SqlSession) {
    // A proxy that splits reads from writes sends a transaction to the primary.
    const read = (wanted: readonly string[]) =>
      own.atomically(() => all(own, sql.findByKeys, { queue, ...textList(wanted) }));
    const committed = await read(keys);
    const missing = keys.filter((key) => !committed.some((row) => String(row['unique_key']) === key));
    if (missing.length === 0) return { committed, uncommitted: [] };
    // This applies only to the next transaction.
    await own.run('set transaction isolation level read uncommitted');
    return { committed, uncommitted: await read(missing) };
  }
  const found = await caller.outside(readOutside).catch(() => null);
  if (found === null) {
    const rows: SqlRow[] = [];
    for (const uniqueKey of keys) rows.push(...(await all(session, sql.lockByKey, { queue, uniqueKey })));
    return rows.map((row) => ({ ...row, body: Buffer.from(String(row['hex_body']), 'hex').toString() }));
  }
  const { committed, uncommitted } = found;
  if (uncommitted.length === 0) return committed;
  const ownIds = new Set((await all(session, sql.stored, { ids: uncommitted.map(idOf) })).map(idOf));
  return [...committed, ...uncommitted.filter((row) => ownIds.has(idOf(row)))];
}

function idOf(row: SqlRow): string {
  return String(row['id']);
}
