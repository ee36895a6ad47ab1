import type {
  ExtendSettlement,
  FailSettlement,
  ReturnSettlement,
  Settlement,
} from '../../../contract/index.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { queuesOf, seqsOf, type SqlReceipt } from '../job-row.js';
import { grantProbes } from './findings.js';
import {
  all,
  type BrowseDialect,
  type CountRow,
  type FailedJobsDialect,
  type FencedSettlement,
  first,
  type PruneDialect,
  type RetriedBatch,
  run,
  seqList,
  type SqlDialect,
  type Statement,
  type StatementName,
} from './sql-dialect.js';

/** The statements that every dialect has under these names, with these values. */
export type CommonStatements = { readonly [Name in StatementName]: Statement };

type CommonDialect = Pick<
  SqlDialect,
  'failed' | 'browse' | 'count' | 'queues' | 'clear' | 'pause' | 'resume' | 'schemaVersion' | 'grants' | 'now'
>;

/** What is the same in every dialect but for the words of its statements. */
export function commonDialect(sql: CommonStatements, requeue?: Requeue): CommonDialect {
  return {
    failed: failedJobs(sql, requeue),
    browse: browse(sql),
    count: (session, queue) => count(session, sql, queue),
    queues: async (session) => queuesOf(await all(session, sql.queues)),
    async clear(session, queue, limit) {
      const ready = await run(session, sql.clearReady, { queue, limit });
      if (ready >= limit) return ready;
      return ready + (await run(session, sql.clearDelayed, { queue, limit: limit - ready }));
    },
    async pause(session, queue) {
      await run(session, sql.pause, { queue });
    },
    async resume(session, queue) {
      await run(session, sql.resume, { queue });
    },
    grants: grantProbes(sql),
    now: async (session) => Number((await first(session, sql.now))?.['now']),
    schemaVersion: async (session) => Number((await first(session, sql.schemaVersion))?.['version'] ?? 0),
  };
}

/** Puts the rows of one reserve in the order in which they are to be handed out. */
export function inOrder(rows: readonly SqlRow[], queues: readonly string[]): readonly SqlRow[] {
  const place = new Map(queues.map((queue, index) => [queue, index]));
  const placeOf = (row: SqlRow): number => place.get(String(row['queue'])) ?? 0;
  return rows.toSorted(
    (a, b) =>
      placeOf(a) - placeOf(b) || Number(b['rank']) - Number(a['rank']) || Number(a['seq']) - Number(b['seq']),
  );
}

async function count(session: SqlSession, sql: CommonStatements, queue: string): Promise<CountRow> {
  const row = await first(session, sql.count, { queue });
  const oldestMs = row?.['oldest_ms'] ?? null;
  return {
    ready: Number(row?.['ready_jobs']),
    delayed: Number(row?.['delayed_jobs']),
    reserved: Number(row?.['reserved_jobs']),
    failed: Number(row?.['failed_jobs']),
    oldestMs: oldestMs === null ? null : Number(oldestMs),
    paused: isTrue(row?.['paused']),
  };
}

/** A database without booleans says 1; one whose integers are large may say it in digits. */
export function isTrue(value: unknown): boolean {
  return value === true || Number(value) === 1;
}

/** Pruning for the databases whose deletes can return rows. */
export function pruneWithReturning(sql: {
  readonly [Name in 'pruneOldFailed' | 'pruneManyFailed']: Statement;
}): PruneDialect {
  return {
    olderThan: async (session, maxAgeMs, limit) =>
      queuesOf(await all(session, sql.pruneOldFailed, { maxAgeMs, limit })),
    beyond: async (session, queue, maxCount, limit) =>
      queuesOf(await all(session, sql.pruneManyFailed, { queue, maxCount, limit })),
  };
}

function failedJobs(sql: CommonStatements, requeue: Requeue | undefined): FailedJobsDialect {
  return {
    list: (session, queue, seq, limit) =>
      queue === null
        ? all(session, sql.listFailed, { seq, limit })
        : all(session, sql.listFailedOfQueue, { queue, seq, limit }),
    find: (session, id) => first(session, sql.findFailed, { id }),
    last: async (session) => Number((await first(session, sql.lastFailed))?.['seq'] ?? 0),
    oldest: async (session, range) =>
      seqsOf(
        await all(session, range.queue === null ? sql.oldestFailed : sql.oldestFailedOfQueue, { ...range }),
      ),
    retry: (session, seqs) => retryFailed(session, sql, seqs, requeue),
    forget: async (session, id) => (await run(session, sql.forgetFailed, { id })) > 0,
    flush: (session, queue, limit) =>
      queue === null
        ? run(session, sql.flushFailed, { limit })
        : run(session, sql.flushFailedOfQueue, { queue, limit }),
  };
}

function browse(sql: CommonStatements): BrowseDialect {
  return {
    list: (session, { queue, state, seq, limit }) =>
      state === 'ready'
        ? all(session, sql.browseReady, { queue, seq, limit })
        : all(session, sql.browseWaiting, { queue, state: state === 'delayed' ? 1 : 2, seq, limit }),
    find: (session, queue, id) => first(session, sql.findJob, { id, queue }),
    remove: async (session, queue, id) => (await run(session, sql.removeJob, { id, queue })) > 0,
    promote: async (session, queue, id) => (await run(session, sql.promoteJob, { id, queue })) > 0,
  };
}

type RetryStatements = { readonly [Name in 'lockFailed' | 'retryFailed' | 'removeFailed']: Statement };

/** Copies failed jobs to their queues unless their unique key is held, and returns those that it copied. */
export type Requeue = (session: SqlSession, failed: readonly SqlRow[]) => Promise<readonly SqlRow[]>;

/** Identifies a row's unique key across queues. Returns null if the row has none. */
export function uniqueKeyOf(row: SqlRow): string | null {
  return row['unique_key'] === null ? null : JSON.stringify([row['queue'], row['unique_key']]);
}

/** Retries a batch of failed jobs in one transaction. Without `requeue`, the insert must return the stored rows. */
export function retryFailed(
  session: SqlSession,
  sql: RetryStatements,
  seqs: readonly number[],
  requeue: Requeue = requeueWithReturning(sql),
): Promise<RetriedBatch> {
  return session.atomically(async () => {
    const failed = await all(session, sql.lockFailed, seqList(seqs));
    const retried = await requeue(session, oldestOfEachKey(failed));
    await run(session, sql.removeFailed, seqList(seqsOf(retried)));
    return { queues: queuesOf(retried), duplicates: failed.length - retried.length };
  });
}

function requeueWithReturning(sql: RetryStatements): Requeue {
  return async (session, failed) => {
    const stored = new Set((await all(session, sql.retryFailed, seqList(seqsOf(failed)))).map(uniqueKeyOf));
    return failed.filter((row) => stored.has(uniqueKeyOf(row)));
  };
}

function oldestOfEachKey(failed: readonly SqlRow[]): readonly SqlRow[] {
  const seen = new Set<string | null>();
  return failed
    .toSorted((one, other) => Number(one['seq']) - Number(other['seq']))
    .filter((row) => {
      const key = uniqueKeyOf(row);
      const isFirst = key === null || !seen.has(key);
      seen.add(key);
      return isFirst;
    });
}

/** A settlement of one kind, with its receipt. */
export interface Fenced<Kind extends Settlement> {
  readonly settlement: Kind;
  readonly receipt: SqlReceipt;
}

/** Settlements by what is to be done with their rows. */
export interface SettlementGroups {
  /** Rows that go without a trace. */
  readonly removals: readonly FencedSettlement[];
  /** Rows that go to the failed store. */
  readonly failures: readonly Fenced<FailSettlement>[];
  readonly returns: readonly Fenced<ReturnSettlement>[];
  readonly extensions: readonly Fenced<ExtendSettlement>[];
  /** Whether there is one kind only, so that one statement is the whole step. */
  readonly areUniform: boolean;
}

/** No receipt comes twice, so the order in which the groups are settled has no effect. */
export function groupsOf(entries: readonly FencedSettlement[], keepsFailed: boolean): SettlementGroups {
  const removals: FencedSettlement[] = [];
  const failures: Fenced<FailSettlement>[] = [];
  const returns: Fenced<ReturnSettlement>[] = [];
  const extensions: Fenced<ExtendSettlement>[] = [];
  for (const entry of entries) {
    const { settlement, receipt } = entry;
    if (settlement.operation === 'ack') removals.push(entry);
    else if (settlement.operation === 'extend') extensions.push({ settlement, receipt });
    else if (settlement.operation !== 'fail') returns.push({ settlement, receipt });
    else if (keepsFailed) failures.push({ settlement, receipt });
    else removals.push(entry);
  }
  const groups = [removals, failures, returns, extensions];
  const areUniform = groups.filter((group) => group.length > 0).length === 1;
  return { removals, failures, returns, extensions, areUniform };
}

/** How long a look at what is due counts, in milliseconds: a job that falls due meanwhile is brought back that much later. */
const LOOK_LASTS_MS = 50;

/** Queues that a moment ago gave all that was asked for: whoever goes on with one need not look first. */
export class FullQueues {
  private readonly lookedAt = new Map<string, number>();

  /** For one queue; several have an order, of which what is due is a part. */
  has([queue, ...others]: readonly string[]): boolean {
    if (queue === undefined || others.length > 0) return false;
    return performance.now() - (this.lookedAt.get(queue) ?? -Infinity) < LOOK_LASTS_MS;
  }

  /** It was looked at what is due there. */
  looked(queues: readonly string[]): void {
    const [queue, ...others] = queues;
    if (queue !== undefined && others.length === 0) this.lookedAt.set(queue, performance.now());
  }

  reserved(queues: readonly string[], isFull: boolean): void {
    if (!isFull) for (const queue of queues) this.lookedAt.delete(queue);
  }
}
