import type { FailedJobsRetention } from '../../../contract/index.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { queuesOf, seqsOf } from '../job-row.js';
import { MYSQL_STATEMENTS } from '../mysql-statements.generated.js';
import { quotedSchema, type TableNames } from '../tables.js';
import { commonDialect, FullQueues, isTrue, uniqueKeyOf } from './common-dialect.js';
import { classifyMysql, isDuplicateKey } from './driver-errors.js';
import { mysqlDurability, publicGrantFindings } from './findings.js';
import { insertOnMysql } from './mysql-insert.js';
import { MysqlServer } from './mysql-server.js';
import { settleOnMysql } from './mysql-settle.js';
import {
  all,
  first,
  type PruneDialect,
  type ReserveRequest,
  run,
  seqList,
  type SqlDialect,
  type Statement,
  statementsOn,
} from './sql-dialect.js';

export type MysqlStatements = { readonly [Name in keyof typeof MYSQL_STATEMENTS]: Statement };

/** How long a migration waits for another process that migrates, in seconds. */
const MIGRATION_WAIT_SECONDS = 30;

/**
 * MariaDB from 10.6 and MySQL from 8.0, which has no RETURNING: what is to change is read under a lock first. Without a
 * retention a job that is given up on is removed.
 */
export function mysqlDialect(names: TableNames, retention: FailedJobsRetention | null): SqlDialect {
  const tables = quotedSchema(names, '`');
  const sql: MysqlStatements = statementsOn(MYSQL_STATEMENTS, tables);
  const common = commonDialect(sql, (session, failed) => requeue(session, sql, failed));
  const server = new MysqlServer(sql.server);
  const full = new FullQueues();
  return {
    name: 'mysql',
    ...common,
    hint: null,
    // What may wait for a lock comes first, while the transaction holds no ready row.
    next: (session, request, removals, committing) =>
      session.atomically(async () => {
        const removed = await settleOnMysql(session, sql, server, removals, retention);
        const rows = await reserveMoreOnMysql(session, sql, full, request);
        committing();
        return { removed, rows };
      }),
    prune: pruneOnMysql(sql),
    insert: insertOnMysql(sql, server),
    reserve: (session, request) => reserveOnMysql(session, sql, full, request),
    settle: (session, entries) => settleOnMysql(session, sql, server, entries, retention),
    async presentVersion(session) {
      const found = await first(session, sql.findSchema, {
        schema: names.schema,
        table: `${names.prefix}schema`,
      });
      return found === null ? 0 : common.schemaVersion(session);
    },
    async exclusively(session, work) {
      // The lock is the connection's: statements that change tables end a transaction by themselves.
      const name = `${names.prefix}schema`;
      const lock = await first(session, sql.lockMigration, { name, seconds: MIGRATION_WAIT_SECONDS });
      if (Number(lock?.['held']) !== 1) throw migrationTakesLong();
      try {
        return await work();
      } finally {
        await all(session, sql.unlockMigration, { name });
      }
    },
    preparation: () => null,
    async advice(session) {
      // This write changes nothing. It makes a worker fail at startup, and not at its first job, if no write can be logged.
      await run(session, sql.mayUpdateJob).catch((error: unknown) => {
        if (!(error instanceof Error && 'errno' in error) || classifyMysql(error) === 'unknown') throw error;
      });
      return null;
    },
    durability: async (session) => mysqlDurability(await first(session, sql.durability)),
    async hazards(session) {
      const ours = ['jobs', 'failed_jobs', 'paused_queues', 'schema'].map((name) => names.prefix + name);
      return publicGrantFindings(
        await all(session, sql.publicGrants, { schema: names.schema, tables: ours }),
      );
    },
    classify: classifyMysql,
  };
}

function migrationTakesLong(): Error {
  const message = `Another process has been migrating for ${MIGRATION_WAIT_SECONDS} seconds.`;
  return Object.assign(new Error(message), { errno: 1205, sqlState: 'HY000', code: 'ER_LOCK_WAIT_TIMEOUT' });
}

/** MySQL has no RETURNING, so the keys that are held are read first. */
async function requeue(
  session: SqlSession,
  sql: MysqlStatements,
  failed: readonly SqlRow[],
  isRepeat = false,
): Promise<readonly SqlRow[]> {
  const keyed = failed.filter((row) => uniqueKeyOf(row) !== null);
  const given = `[${keyed.map(uniqueKeyOf).join(',')}]`;
  const held = new Set(
    keyed.length === 0 ? [] : (await all(session, sql.lockKeys, { given })).map(uniqueKeyOf),
  );
  const free = failed.filter((row) => !held.has(uniqueKeyOf(row)));
  try {
    await run(session, sql.retryFailed, seqList(seqsOf(free)));
    return free;
  } catch (error) {
    if (!isDuplicateKey(error) || (isRepeat && held.size === 0)) throw error;
    // A push took one of the keys in between. Only the failed statement was rolled back.
    return requeue(session, sql, free, true);
  }
}

/** How many due rows of each kind one reserve brings back at most; the rest stays due for the next. */
const PROMOTION_BATCH_SIZE = 500;

/** Leases ready rows of the queues in one transaction, after what is due was brought back. */
export async function reserveOnMysql(
  session: SqlSession,
  sql: MysqlStatements,
  full: FullQueues,
  request: ReserveRequest,
): Promise<readonly SqlRow[]> {
  const open: string[] = [];
  for (const queue of request.queues) {
    const probe = await first(session, sql.probe, { queue });
    const isDue = isTrue(probe?.['due']);
    if (isDue) await promote(session, sql, queue);
    if (!isTrue(probe?.['paused']) && (isDue || isTrue(probe?.['ready']))) open.push(queue);
  }
  if (open.length === 0) return [];
  full.looked(request.queues);
  let rows = await lease(session, sql, request, open);
  // What others had in hand is passed over, and they may have taken all that was first in line.
  if (rows.length === 0) rows = await lease(session, sql, request, open);
  full.reserved(request.queues, rows.length === request.limit);
  return rows;
}

/** The same for whoever goes on with a queue: one that was full a moment ago is not looked at first. */
export async function reserveMoreOnMysql(
  session: SqlSession,
  sql: MysqlStatements,
  full: FullQueues,
  request: ReserveRequest,
): Promise<readonly SqlRow[]> {
  if (!full.has(request.queues)) return reserveOnMysql(session, sql, full, request);
  const rows = await lease(session, sql, request, request.queues);
  full.reserved(request.queues, rows.length === request.limit);
  return rows;
}

function promote(session: SqlSession, sql: MysqlStatements, queue: string): Promise<void> {
  return session.atomically(async () => {
    const seqs: number[] = [];
    for (const state of [1, 2]) {
      const due = await all(session, sql.findDue, { queue, state, limit: PROMOTION_BATCH_SIZE });
      if (due.length > 0) seqs.push(...seqsOf(await all(session, sql.pickDue, { seqs: seqsOf(due) })));
    }
    if (seqs.length > 0) await run(session, sql.promote, { seqs });
  });
}

function lease(
  session: SqlSession,
  sql: MysqlStatements,
  { limit, token, leaseSeconds }: ReserveRequest,
  queues: readonly string[],
): Promise<readonly SqlRow[]> {
  return session.atomically(async () => {
    const rows: SqlRow[] = [];
    for (const queue of queues) {
      if (rows.length >= limit) break;
      rows.push(...(await all(session, sql.pickReady, { queue, limit: limit - rows.length })));
    }
    if (rows.length === 0) return rows;
    await run(session, sql.reserve, { seqs: seqsOf(rows), token, leaseSeconds });
    // The rows were read before the step that raises their serial.
    return rows.map((row) => ({ ...row, serial: raised(row['serial']) }));
  });
}

/** As the statement raises it: what is no count stays as it is, for the decoder to refuse. */
function raised(serial: unknown): unknown {
  const count = Number(serial);
  return count >= 0 && count < Number.MAX_SAFE_INTEGER ? count + 1 : serial;
}

/** Picks the rows first, and then deletes them by primary key, so that no other row is locked. */
export function pruneOnMysql(sql: MysqlStatements): PruneDialect {
  /** Deletes each queue's rows separately, because another worker may delete some first and the counts must be exact. */
  async function remove(session: SqlSession, picked: readonly SqlRow[]): Promise<readonly string[]> {
    const deleted: string[] = [];
    for (const queue of new Set(queuesOf(picked))) {
      const seqs = seqsOf(picked.filter((row) => row['queue'] === queue));
      const count = await run(session, sql.removeFailed, seqList(seqs));
      deleted.push(...Array.from({ length: count }, () => queue));
    }
    return deleted;
  }

  return {
    olderThan: async (session, maxAgeMs, limit) =>
      remove(session, await all(session, sql.pickOldFailed, { maxAgeMs, limit })),
    async beyond(session, queue, maxCount, limit) {
      const last = await first(session, sql.lastKept, { queue, offset: maxCount });
      if (last === null) return [];
      return remove(
        session,
        await all(session, sql.pickManyFailed, { queue, seq: Number(last['seq']), limit }),
      );
    },
  };
}
