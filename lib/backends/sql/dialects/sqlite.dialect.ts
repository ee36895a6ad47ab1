import type { FailedJobsRetention } from '../../../contract/index.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { columnsOf, delayMsOf, returnOf } from '../job-row.js';
import { SQLITE_STATEMENTS } from '../sqlite-statements.generated.js';
import type { TableNames } from '../tables.js';
import { commonDialect, inOrder, pruneWithReturning } from './common-dialect.js';
import { sqliteDurability } from './findings.js';
import { classifySqlite } from './driver-errors.js';
import {
  all,
  type FencedSettlement,
  first,
  type ReserveRequest,
  run,
  type SqlDialect,
  type Statement,
  statementsOn,
} from './sql-dialect.js';

/** How many due rows one reserve brings back at most: SQLite has one writer, and the rest stays due for the next. */
export const PROMOTION_BATCH_SIZE = 100;

type Statements = { readonly [Name in keyof typeof SQLITE_STATEMENTS]: Statement };

/**
 * SQLite from 3.42. Its clock is the machine's, which all processes on one file share. Without a retention a job that is
 * given up on is removed.
 */
export function sqliteDialect(tables: TableNames, retention: FailedJobsRetention | null): SqlDialect {
  const sql = statementsOn(SQLITE_STATEMENTS, tables);
  const common = commonDialect(sql);
  // RETURNING is slower, but not every client of an application reports how many rows changed.
  const insertReturning = { ...sql.insert, sql: `${sql.insert.sql} returning id` };
  return {
    name: 'sqlite',
    ...common,
    prune: pruneWithReturning(sql),
    hint: null,
    next: null,
    insert: (session, jobs, { caller } = {}) =>
      inOneStep(session, jobs, async (job) =>
        caller === undefined
          ? (await run(session, sql.insert, columnsOf(job))) === 1
          : (await first(session, insertReturning, columnsOf(job))) !== null,
      ),
    reserve: (session, request) => reserve(session, sql, request),
    settle: (session, settlements) =>
      inOneStep(session, settlements, (entry) => settle(session, sql, entry, retention)),
    async presentVersion(session) {
      const found = await all(session, sql.findSchema, { table: `${tables.prefix}schema` });
      return found.length === 0 ? 0 : common.schemaVersion(session);
    },
    exclusively: (session, work) => session.atomically(work),
    preparation: (owned) => (owned ? prepareOwn : null),
    advice,
    durability: async (session) => sqliteDurability(await first(session, sql.durability)),
    hazards: () => Promise.resolve([]),
    classify: classifySqlite,
  };
}

/** SQLite answers within the process, so a loop of small statements costs no more than one large one. */
async function inOneStep<Entry, Result>(
  session: SqlSession,
  entries: readonly Entry[],
  step: (entry: Entry) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const inTurn = async (): Promise<Result[]> => {
    for (const entry of entries) results.push(await step(entry));
    return results;
  };
  return entries.length === 1 ? inTurn() : session.atomically(inTurn);
}

async function reserve(
  session: SqlSession,
  sql: Statements,
  { queues, limit, token, leaseSeconds }: ReserveRequest,
): Promise<readonly SqlRow[]> {
  const found: SqlRow[] = [];
  for (const queue of queues) {
    try {
      const left = limit - found.length;
      found.push(...(await reserveFrom(session, sql, { queue, limit: left, token, leaseSeconds })));
    } catch (error) {
      // What earlier queues gave is leased by now and must not be lost; the next sweep meets the error again.
      if (found.length === 0) throw error;
      break;
    }
    if (found.length >= limit) break;
  }
  return found;
}

async function reserveFrom(
  session: SqlSession,
  sql: Statements,
  request: Omit<ReserveRequest, 'queues'> & { readonly queue: string },
): Promise<readonly SqlRow[]> {
  const { queue } = request;
  const probe = await first(session, sql.probe, { queue });
  if (probe?.['due'] === 1) await run(session, sql.promote, { queue, limit: PROMOTION_BATCH_SIZE });
  else if (probe?.['ready'] !== 1) return [];
  if (probe['paused'] === 1) return [];
  return inOrder(await all(session, sql.reserve, { ...request }), [queue]);
}

async function prepareOwn(session: SqlSession): Promise<void> {
  await session.all('pragma journal_mode = wal');
  await session.run('pragma synchronous = normal');
}

async function advice(session: SqlSession): Promise<string | null> {
  const [row] = await session.all('pragma journal_mode');
  const mode = String(row?.['journal_mode']);
  if (mode === 'wal' || mode === 'memory') return null;
  return (
    `the SQLite file is in journal mode "${mode}", in which readers and writers of several processes stop each ` +
    'other. Run `pragma journal_mode = wal` on it once.'
  );
}

async function settle(
  session: SqlSession,
  sql: Statements,
  { settlement, receipt }: FencedSettlement,
  retention: FailedJobsRetention | null,
): Promise<boolean> {
  const { seq, token } = receipt;
  switch (settlement.operation) {
    case 'fail':
      if (retention === null) return (await run(session, sql.remove, { seq, token })) === 1;
      return session.atomically(async () => {
        await run(session, sql.fail, { ...settlement.failure, seq, token });
        return (await run(session, sql.remove, { seq, token })) === 1;
      });
    case 'ack':
      return (await run(session, sql.remove, { seq, token })) === 1;
    case 'release':
    case 'defer':
      return (await run(session, sql.return, { ...returnOf(settlement), seq, token })) === 1;
    case 'extend':
      return (await run(session, sql.extend, { ms: delayMsOf(settlement.seconds), seq, token })) === 1;
  }
}
