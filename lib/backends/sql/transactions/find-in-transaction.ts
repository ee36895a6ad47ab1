import type { FindOptions, JobLookups } from '../../../contract/index.js';
import { Batcher, Batchers } from '../../../internal/batcher.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { CallersTransaction, CommonName } from '../dialects/sql-dialect.js';
import { all, textList, type Values } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { foundJobOf, storedFailedJobOf } from '../job-row.js';
import { lookupsBy } from '../row-lookups.js';
import { translated } from '../server-errors.js';
import type { SqlClient } from '../sql-client.js';
import { inTransactionOfPush } from './join-transaction.js';
import { readDuring } from './read-in-transaction.js';

/** The object that an application passes may stand for another transaction in each call, so only one call's lookups are combined. */
const lookupsOfCall = new WeakMap<FindOptions, Batchers<string, SqlRow | null>>();

/** Finds the holders of each queue's keys, which may be uncommitted jobs. Returns null for a call without a transaction. */
export function lookupsByKey(client: SqlClient, call: FindOptions): Batchers<string, SqlRow | null> | null {
  const { transaction, during } = call;
  if (transaction === undefined && during === undefined) return null;
  const find = (queue: string, keys: readonly string[]) =>
    transaction === undefined
      ? readRows(client, during, 'findByKeys', { queue, ...textList(keys) })
      : findAll(client, queue, keys, transaction);
  const create = () => new Batchers((queue) => lookupsBy('unique_key', (keys) => find(queue, keys)));
  return lookupsOfCall.getOrInsertComputed(call, create);
}

/** See `JoiningBackend.lookupsDuring()`. */
export function lookupsById(client: SqlClient, during: unknown): JobLookups {
  const byId = (statement: CommonName, values?: Values) =>
    lookupsBy('id', (ids) => readRows(client, during, statement, { ...values, ...textList(ids) }));
  const queued = new Batchers((queue) => byId('findJobs', { queue }));
  const failed = new Batcher(byId('findFailed'));
  return {
    async findJob(queue, id) {
      const row = await queued.of(queue).add(id);
      return row && foundJobOf(row);
    },
    async findFailed(id) {
      const row = await failed.add(id);
      return row && storedFailedJobOf(row);
    },
  };
}

function readRows(
  client: SqlClient,
  during: unknown,
  statement: CommonName,
  values: Values,
): Promise<readonly SqlRow[]> {
  const reading = readDuring(client, during, {
    table: statement === 'findFailed' ? 'failed_jobs' : 'jobs',
    read: (session, { sql }) => all(session, sql[statement], values),
  });
  return translated('push()', reading);
}

function findAll(
  client: SqlClient,
  queue: string,
  keys: readonly string[],
  given: unknown,
): Promise<readonly SqlRow[]> {
  return inTransactionOfPush(client, given, async (session, dialect, caller) => {
    if (dialect instanceof MysqlDialect && caller !== undefined)
      return findOnMysql(session, dialect, caller, queue, keys);
    const read = (on: SqlSession) => all(on, dialect.sql.findByKeys, { queue, ...textList(keys) });
    const rows = await (caller && (await caller.readAborts('jobs')) ? caller.outside(read) : read(session));
    // An old snapshot of PostgreSQL shows a finished job next to the one that this transaction has pushed since.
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
