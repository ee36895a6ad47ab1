import { areUniform } from '../../../contract/store.js';
import type { FailedJobsRetention, NewJob } from '../../../contract/index.js';
import { oldSnapshotFindings, postgresqlDurability, publicGrantFindings } from './findings.js';
import type { SqlRow, SqlSession, SqlValue } from '../executor/sql-executor.js';
import {
  columnsOf,
  delayMsOf,
  encodeStoredBody,
  type JobColumns,
  printable,
  queuesOf,
  returnOf,
} from '../job-row.js';
import { POSTGRESQL_STATEMENTS } from '../postgresql-statements.generated.js';
import { type TableNames, quotedSchema } from '../tables.js';
import {
  commonDialect,
  FullQueues,
  groupsOf,
  inOrder,
  isTrue,
  pruneWithReturning,
  type SettlementGroups,
} from './common-dialect.js';
import { classifyPostgresql } from './driver-errors.js';
import {
  all,
  type FencedSettlement,
  first,
  type HintDialect,
  type NextStep,
  type ReserveRequest,
  run,
  type SqlDialect,
  type Statement,
  statementsOn,
} from './sql-dialect.js';

/** How many due rows of a queue one reserve brings back at most; the rest stays due for the next. */
const PROMOTION_BATCH_SIZE = 500;

/** Long enough for another push of the same key to commit. The settlement statements wait as long for a row. */
const LOCK_WAIT_MS = 25;

/** Stands before each body of an insert; JSON has no such character, and a body that has one stands as base64. */
const SEPARATOR = '\x1e';

type Statements = { readonly [Name in keyof typeof POSTGRESQL_STATEMENTS]: Statement };

/**
 * PostgreSQL from 13. Batches are lists that one statement takes apart. Without a retention a job that is given up on is
 * removed.
 */
export function postgresqlDialect(names: TableNames, retention: FailedJobsRetention | null): SqlDialect {
  const tables = quotedSchema(names, '"');
  const sql = statementsOn(POSTGRESQL_STATEMENTS, tables);
  const common = commonDialect(sql);
  const channel = `${tables.prefix}work`;
  const full = new FullQueues();
  /** The database keeps text in an encoding that lacks most characters: what is not ASCII stands as base64. */
  let asciiOnly = false;
  return {
    name: 'postgresql',
    ...common,
    hint: hints(sql, channel),
    prune: pruneWithReturning(sql),
    insert: (session, jobs, { tell = [], lockWaitMs = LOCK_WAIT_MS } = {}) =>
      insert(session, sql, jobs, { asciiOnly, tell: [...tell], channel, lockWaitMs }),
    reserve: (session, request) => reserve(session, sql, full, request),
    next: (...step) => next(sql, full, ...step),
    settle: (session, entries) => settle(session, sql, entries, { retention, asciiOnly }),
    async presentVersion(session) {
      const table = `${tables.schema === null ? '' : `${tables.schema}.`}${tables.prefix}schema`;
      const found = await first(session, sql.findSchema, { table });
      return isTrue(found?.['present']) ? common.schemaVersion(session) : 0;
    },
    async schemaOfTables(session) {
      const table = `${tables.schema === null ? '' : `${tables.schema}.`}${tables.prefix}jobs`;
      const found = await first(session, sql.schemaOfTables, { table });
      return found === null ? null : String(found['name']);
    },
    exclusively: (session, work) =>
      session.atomically(async () => {
        await all(session, sql.lockMigration);
        return work();
      }),
    preparation: () => async (session) => {
      const found = await first(session, sql.serverEncoding);
      asciiOnly = !['UTF8', 'SQL_ASCII'].includes(String(found?.['encoding']));
    },
    advice: () => Promise.resolve(null),
    durability: async (session) => postgresqlDurability(await first(session, sql.durability)),
    hazards: async (session) => [
      ...oldSnapshotFindings(await all(session, sql.oldSnapshots)),
      ...publicGrantFindings(await all(session, sql.publicGrants)),
    ],
    classify: classifyPostgresql,
  };
}

function hints(sql: Statements, channel: string): HintDialect {
  return {
    channel,
    async send(session, queue) {
      await all(session, sql.notify, { channel, queue });
    },
  };
}

interface InsertValues {
  readonly asciiOnly: boolean;
  readonly tell: readonly string[];
  readonly channel: string;
  readonly lockWaitMs: number;
}

async function insert(
  session: SqlSession,
  sql: Statements,
  jobs: readonly NewJob[],
  { asciiOnly, tell, channel, lockWaitMs }: InsertValues,
): Promise<readonly boolean[]> {
  const bodyOptions = { asciiOnly, without: SEPARATOR };
  const bodies = jobs.map((job) => encodeStoredBody(job.body, bodyOptions));
  const body = ['', ...bodies].join(SEPARATOR);
  if (areUniform(jobs)) {
    const id = jobs.map((job) => job.id);
    await all(session, sql.insertAlike, { ...columnsOf(jobs[0], body), id, tell, channel });
    return jobs.map(() => true);
  }
  const lists = listsOf(jobs.map((job, index) => columnsOf(job, bodies[index])));
  const rows = await all(session, sql.insert, { ...lists, body, tell, channel, lockWaitMs });
  const stored = new Set(rows.map((row) => row['id']));
  return jobs.map(({ id }) => stored.has(id));
}

/** One list for each column, as `unnest()` takes them. */
function listsOf(rows: readonly JobColumns[]): Lists {
  const names = Object.keys(rows[0] ?? {});
  return Object.fromEntries(names.map((name) => [name, rows.map((row) => row[name] ?? null)]));
}

async function reserve(
  session: SqlSession,
  sql: Statements,
  full: FullQueues,
  { queues, limit, token, leaseSeconds }: ReserveRequest,
): Promise<readonly SqlRow[]> {
  const open = await openOf(session, sql, full, queues);
  if (open.length === 0) return [];
  const request = { queues: open, limit, token, leaseSeconds };
  let rows = await all(session, sql.reserve, request);
  // What others had in hand is passed over, and they may have taken all that was first in line.
  if (rows.length === 0) rows = await all(session, sql.reserve, request);
  full.reserved(queues, rows.length === limit);
  return inOrder(rows, queues);
}

/** The queues that have something to take, after what is due was brought back. */
async function openOf(
  session: SqlSession,
  sql: Statements,
  full: FullQueues,
  queues: readonly string[],
): Promise<readonly string[]> {
  const found = await all(session, sql.probe, { queues });
  const due = queuesOf(found.filter((row) => isTrue(row['due'])));
  if (due.length > 0) await run(session, sql.promote, { queues: due, limit: PROMOTION_BATCH_SIZE });
  const open = new Set(
    queuesOf(found.filter((row) => !isTrue(row['paused']) && (isTrue(row['ready']) || isTrue(row['due'])))),
  );
  if (open.size > 0) full.looked(queues);
  return queues.filter((queue) => open.has(queue));
}

async function next(
  sql: Statements,
  full: FullQueues,
  ...[session, { queues, limit, token, leaseSeconds }, removals, committing]: Parameters<NextStep>
): ReturnType<NextStep> {
  const open = full.has(queues) ? queues : await openOf(session, sql, full, queues);
  committing();
  const receipts = pairsOf(removals);
  const [queue] = open;
  if (queue === undefined) {
    const keys = keysOf(await all(session, sql.remove, receipts));
    return { rows: [], removed: removals.map(({ receipt }) => keys.has(receipt.key)) };
  }
  const { seq, token: tokens } = receipts;
  const found = await all(session, sql.next, { queue, limit, token, leaseSeconds, seq, tokens });
  const rows = found.filter((row) => row['removed'] === null);
  const [gone] = found.filter((row) => row['removed'] !== null);
  full.reserved(queues, rows.length === limit);
  const keys = new Set(String(gone?.['removed'] ?? '').split(','));
  return { rows: inOrder(rows, queues), removed: removals.map(({ receipt }) => keys.has(receipt.key)) };
}

interface SettleOptions {
  readonly retention: FailedJobsRetention | null;
  readonly asciiOnly: boolean;
}

async function settle(
  session: SqlSession,
  sql: Statements,
  entries: readonly FencedSettlement[],
  { retention, asciiOnly }: SettleOptions,
): Promise<readonly boolean[]> {
  const {
    removals,
    failures,
    returns,
    extensions,
    areUniform: isOneKind,
  } = groupsOf(entries, retention !== null);
  const statements = async (): Promise<readonly SqlRow[]> => [
    ...(removals.length === 0 ? [] : await all(session, sql.remove, pairsOf(removals))),
    ...(failures.length === 0 ? [] : await all(session, sql.fail, failedOf(failures, asciiOnly))),
    ...(returns.length === 0 ? [] : await all(session, sql.return, returnedOf(returns))),
    ...(extensions.length === 0 ? [] : await all(session, sql.extend, extendedOf(extensions))),
  ];
  const applied = isOneKind ? await statements() : await session.atomically(statements);
  const keys = keysOf(applied);
  return entries.map(({ receipt }) => keys.has(receipt.key));
}

function keysOf(rows: readonly SqlRow[]): ReadonlySet<string> {
  return new Set(rows.map((row) => `${String(row['seq'])}:${String(row['token'])}`));
}

type Lists = { readonly [name: string]: SqlValue };

function pairsOf(group: readonly Pick<FencedSettlement, 'receipt'>[]): {
  readonly seq: number[];
  readonly token: string[];
} {
  return { seq: group.map(({ receipt }) => receipt.seq), token: group.map(({ receipt }) => receipt.token) };
}

function returnedOf(group: SettlementGroups['returns']): Lists {
  return { ...pairsOf(group), ...listsOf(group.map(({ settlement }) => returnOf(settlement))) };
}

function extendedOf(group: SettlementGroups['extensions']): Lists {
  return { ...pairsOf(group), ms: group.map(({ settlement }) => delayMsOf(settlement.seconds)) };
}

function failedOf(group: SettlementGroups['failures'], asciiOnly: boolean): Lists {
  const failures = group.map(({ settlement: { failure } }) => ({
    cause: failure.cause,
    error: printable(failure.error, asciiOnly),
    message: printable(failure.message, asciiOnly),
    stack: failure.stack === null ? null : printable(failure.stack, asciiOnly),
  }));
  return { ...pairsOf(group), ...listsOf(failures) };
}
