import {
  burstOf,
  intervalMs,
  jobNameIn,
  type LimitSettings,
  latestFullAt,
  MAX_PAUSED_GROUPS,
  type Override,
  type Rate,
  type VersionedLimits,
} from '../../../contract/index.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import {
  type GroupStatements,
  inOrder,
  type ReserveRequest,
  type SqlDialect,
} from '../dialects/sql-dialect.js';
import { all, first, isTrue, run, seqList } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { seqsOf } from '../job-row.js';
import { inLockingTransaction } from '../transactions/own-transaction.js';
import {
  bounded,
  type Columns,
  columnsOf,
  type GroupRow,
  groupRowOf,
  holdsOf,
  limitsColumns,
  numberOrNull,
  overrideColumns,
  type QueueRow,
  queueRowsOf,
  SETTINGS,
  WHOLE_QUEUE,
} from './group-row.js';

/** What the limits of the whole queue allowed when its row had `lastTurn`. */
interface Allowance {
  readonly room: number;
  readonly lastTurn: number;
  readonly rate: Rate | undefined;
  readonly holders: QueueRow['holders'];
}

export type Snapshot = Awaited<ReturnType<GroupTable['snapshot']>>;

/** The statements for the groups of one queue, on one connection. Each write needs the queue's lock. */
export class GroupTable {
  readonly #session: SqlSession;
  readonly #dialect: SqlDialect;
  readonly #sql: GroupStatements;
  readonly #queue: string;

  constructor(session: SqlSession, dialect: SqlDialect, queue: string) {
    this.#session = session;
    this.#dialect = dialect;
    this.#sql = dialect.groupSql;
    this.#queue = queue;
  }

  /**
   * Runs work in a transaction that holds the queue's lock. Its statements see everything that the last holder wrote.
   * The server closes the connection of a process that sends nothing for `idleMs`, because the whole queue waits for it.
   */
  lock<T>(idleMs: number, work: (locked: GroupTable) => Promise<T>): Promise<T> {
    return this.#inTransaction(idleMs, async (table) => {
      await run(table.#session, this.#sql.lock, { queue: this.#queue, idleMs: String(Math.ceil(idleMs)) });
      return work(table);
    });
  }

  /** Like `lock()`, but returns null at once if the queue's row is locked or missing. */
  tryLock<T>(idleMs: number, work: (locked: GroupTable) => Promise<T>): Promise<T | null> {
    return this.#inTransaction(idleMs, async (table) => {
      const values = { queue: this.#queue, idleMs: String(Math.ceil(idleMs)) };
      return (await first(table.#session, this.#sql.tryLock, values)) && work(table);
    });
  }

  /** SQLite has no round trips to save. MySQL may lock the jobs before the queue's row, and later jobs would then pass them. */
  async canLeaseUngrouped(): Promise<boolean> {
    const dialect = this.#dialect;
    return dialect instanceof MysqlDialect
      ? dialect.server.isMariadb(this.#session)
      : dialect.name === 'postgresql';
  }

  /**
   * Leases jobs of a queue without groups, if `canLeaseUngrouped()`. One statement takes the lock and frees it,
   * so no worker waits for the round trips of another. Each start takes a turn, so `last_turn` shows how much of the room
   * others have used meanwhile.
   */
  async leaseUngrouped(
    { limit, token, leaseSeconds }: ReserveRequest,
    { room, lastTurn, rate, holders }: Allowance,
    waits: boolean,
  ): Promise<readonly SqlRow[]> {
    const [session, queue] = [this.#session, this.#queue];
    const sql = (this.#dialect as MysqlDialect | PostgresqlDialect).groupSql;
    const values = {
      queue,
      token,
      leaseSeconds,
      lastTurn,
      heldBy: holders && JSON.stringify(holders),
      limit: Math.min(limit, room),
      maxTurn: Math.min(lastTurn + room, Number.MAX_SAFE_INTEGER),
      intervalMs: rate ? intervalMs(rate) : 0,
      graceMs: rate?.pace?.graceMs ?? 0,
    };
    if ('leaseUngroupedUnlessLocked' in sql) {
      const statement = waits ? sql.leaseUngrouped : sql.leaseUngroupedUnlessLocked;
      return inOrder(await all(session, statement, values), [queue]);
    }
    // An update cannot skip a locked row, so the snapshot has probed it.
    const changed = await run(session, sql.leaseUngrouped, values);
    if (changed === 0) return [];
    // One of the changed rows is that of the queue.
    return inOrder(await all(session, sql.justLeased, { queue, token, limit: changed - 1 }), [queue]);
  }

  #inTransaction<T>(idleMs: number, work: (table: GroupTable) => Promise<T>): Promise<T> {
    return inLockingTransaction(this.#session, this.#dialect, idleMs, (inside) =>
      work(new GroupTable(inside, this.#dialect, this.#queue)),
    );
  }

  /** `running` is 0 unless `countsRunning`. `isLocked` is false unless `probesLock`, and except on MySQL. */
  async snapshot(countsRunning = false, probesLock = false) {
    const counts = Number(countsRunning);
    const statement = probesLock && this.#dialect.name === 'mysql' ? 'snapshotProbing' : 'snapshot';
    const row = (await first(this.#session, this.#sql[statement], { queue: this.#queue, counts })) ?? {};
    const rows = queueRowsOf(row);
    return {
      now: Number(row['now']),
      ...rows,
      hasOwnRow: row['turn'] !== null,
      running: (rows.own.holders?.length ?? 0) + Number(row['others_running'] ?? 0),
      storedHolders: numberOrNull(row['stored_holders']),
      isLocked: isTrue(row['is_locked']),
      isPaused: isTrue(row['paused']),
      hasPlainReady: isTrue(row['plain_ready']),
      hasPlainDue: isTrue(row['plain_due']),
      hasArrivals: isTrue(row['has_arrivals']),
      hasGroups: isTrue(row['has_groups']),
      nextJobAt: Number(row['next_job_at'] ?? Infinity),
      nextGroupAt: Number(row['next_group_at'] ?? Infinity),
    };
  }

  /** Returns the next groups in line that are below their concurrency. */
  candidates(now: number, limits: LimitSettings['perGroup'], limit: number): Promise<readonly SqlRow[]> {
    const [queue, concurrency] = [this.#queue, Math.min(limits?.concurrency ?? 0, 2 ** 31 - 1)];
    const order = limits?.ordered ? { ordered: 1, holds: holdsOf(queue) } : { ordered: 0, holds: '' };
    return all(this.#session, this.#sql.candidates, { queue, now, concurrency, limit, ...order });
  }

  /** Deletes the holds of these groups that have expired, because their workers have crashed or are still busy. */
  async dropExpiredHolds(groups: readonly string[]): Promise<void> {
    for (const group of groups)
      await run(this.#session, this.#sql.release, { queue: holdsOf(this.#queue), group, token: '' });
  }

  /** Returns the first `limit` ready jobs of each group, in the order of delivery. */
  async firstJobs(names: readonly string[], limit: number): Promise<readonly SqlRow[]> {
    const groups = names.filter((name) => name !== WHOLE_QUEUE);
    const rows = groups.length === 0 ? [] : [...(await this.#firstGroupedJobs(groups, limit))];
    if (groups.length < names.length) {
      rows.push(...(await all(this.#session, this.#sql.firstPlainJobs, { queue: this.#queue, limit })));
    }
    return rows.sort((a, b) => Number(b['rank']) - Number(a['rank']) || Number(a['seq']) - Number(b['seq']));
  }

  async #firstGroupedJobs(groups: readonly string[], limit: number): Promise<readonly SqlRow[]> {
    const [session, queue, { firstJobs }] = [this.#session, this.#queue, this.#sql];
    switch (this.#dialect.name) {
      case 'postgresql':
        return all(session, firstJobs, { queue, groups, limit });
      case 'mysql':
        // MariaDB has no lateral join.
        return session.all(
          groups.map(() => `(${firstJobs.sql})`).join(' union all '),
          groups.flatMap((group) => [queue, group, limit]),
        );
      case 'sqlite': {
        const rows: SqlRow[] = [];
        for (const group of groups) rows.push(...(await all(session, firstJobs, { queue, group, limit })));
        return rows;
      }
    }
  }

  /** Returns the name of each job that still exists, by its `seq`. */
  async jobNames(seqs: readonly number[]): Promise<Map<number, string>> {
    const rows = await all(this.#session, this.#sql.bodyStarts, seqList(seqs));
    return new Map(rows.map((row) => [Number(row['seq']), jobNameIn(row['body_start'])]));
  }

  /** Returns the leased rows. A job is left out if it has just been removed, or another transaction has locked it. */
  async lease(seqs: readonly number[], token: string, leaseSeconds: number): Promise<readonly SqlRow[]> {
    const [session, { lease, pick }] = [this.#session, this.#sql];
    if (seqs.length === 0) return [];
    if (this.#dialect.name !== 'mysql') return all(session, lease, { ...seqList(seqs), token, leaseSeconds });
    const rows = await all(session, pick, seqList(seqs));
    if (rows.length > 0) await run(session, lease, { ...seqList(seqsOf(rows)), token, leaseSeconds });
    return rows;
  }

  promotePlainJobs(): Promise<unknown> {
    return this.#dialect.promote(this.#session, this.#queue);
  }

  /** Makes grouped jobs ready whose delay or lease has expired, and returns the group of each. */
  async promoteGroupedJobs(limit: number): Promise<string[]> {
    const [session, { findDue, pickDue, makeReady }] = [this.#session, this.#sql];
    const due = await all(session, findDue, { queue: this.#queue, limit });
    const rows = due.length === 0 ? [] : await all(session, pickDue, seqList(seqsOf(due)));
    if (rows.length > 0) await run(session, makeReady, seqList(seqsOf(rows)));
    return namesOf(rows);
  }

  /** Deletes the oldest arrivals, and returns the group of each. */
  async takeArrivals(limit: number): Promise<string[]> {
    const rows = await all(this.#session, this.#sql.arrivals, { queue: this.#queue, limit });
    if (rows.length > 0) await run(this.#session, this.#sql.removeArrivals, seqList(seqsOf(rows)));
    return namesOf(rows);
  }

  /** Puts groups at the end of the line, unless they are in it already. */
  async wake(turns: readonly (readonly [name: string, turn: number])[], now: number): Promise<void> {
    if (turns.length === 0) return;
    await run(this.#session, this.#sql.wake, { queue: this.#queue, now, given: JSON.stringify(turns) });
  }

  async wakeAll(now: number): Promise<void> {
    await run(this.#session, this.#sql.wakeAll, { queue: this.#queue, now });
  }

  /** Without a rate, every group with a ready job is due now. */
  async applyRate(rate: Rate | undefined, now: number): Promise<void> {
    const fullAt = bounded(rate ? latestFullAt(rate, now) : Infinity);
    const dueAt = bounded(now + (rate ? (1 + rate.burst - burstOf(rate)) * intervalMs(rate) : 0));
    await run(this.#session, this.#sql.applyRate, {
      queue: this.#queue,
      now,
      fullAt,
      dueAt,
      slackMs: fullAt - dueAt,
    });
  }

  saveLimits(stored: VersionedLimits): Promise<void> {
    const table = this.#settings('limits');
    if (stored.limits === null) return table.drop([this.#queue]);
    return table.#save([limitsColumns(this.#queue, stored)]);
  }

  async saveOverride(override: Override | null, now: number): Promise<void> {
    const [queue, table] = [this.#queue, this.#settings('override')];
    await run(this.#session, override ? this.#sql.markOverride : this.#sql.unmarkOverride, { queue });
    return override === null ? table.drop([queue]) : table.#save([overrideColumns(queue, override, now)]);
  }

  #settings(kind: keyof typeof SETTINGS): GroupTable {
    return new GroupTable(this.#session, this.#dialect, SETTINGS[kind]);
  }

  async pauseFor(name: string, seconds: number): Promise<void> {
    const { now, own } = await this.snapshot();
    const row = name === WHOLE_QUEUE ? own : await this.find(name);
    if (row.pausedUntil <= now) row.pausedAt = now;
    else if (row === own) row.pausedAt = await this.findPauseStart();
    row.pausedUntil = Math.max(row.pausedUntil, bounded(now + seconds * 1_000));
    if (row === own) await this.#savePause(own);
    else row.dueAt = Math.max(row.dueAt, row.pausedUntil);
    await this.save([row]);
  }

  #savePause({ pausedAt, pausedUntil }: GroupRow): Promise<void> {
    return this.#settings('pause').save([{ ...groupRowOf(this.#queue, null), pausedAt, pausedUntil }]);
  }

  /** Returns the start of the queue's latest timed pause, or null if it is unknown. */
  async findPauseStart(): Promise<number | null> {
    return (await this.#settings('pause').find(this.#queue)).pausedAt;
  }

  async find(name: string): Promise<GroupRow> {
    const values = { queue: this.#queue, group: name };
    return groupRowOf(name, await first(this.#session, this.#sql.findGroup, values));
  }

  save(rows: readonly (GroupRow | QueueRow)[]): Promise<void> {
    return this.#save(rows.map(columnsOf));
  }

  async #save(rows: readonly Columns[]): Promise<void> {
    if (rows.length === 0) return;
    await run(this.#session, this.#sql.save, { queue: this.#queue, given: JSON.stringify(rows) });
  }

  async drop(groups: readonly string[]): Promise<void> {
    if (groups.length === 0) return;
    await run(this.#session, this.#sql.drop, { queue: this.#queue, groups, given: JSON.stringify(groups) });
  }

  /** Returns the groups that are paused at least until a time. Only their names and pauses are read. */
  async pausedGroups(time: number): Promise<GroupRow[]> {
    const values = { queue: this.#queue, time, limit: MAX_PAUSED_GROUPS };
    const rows = await all(this.#session, this.#sql.pausedGroups, values);
    return rows.map((row) => groupRowOf(String(row['group_name']), row));
  }

  /** Returns a row like those of `largest()`. It counts up to `limit` jobs in each state. */
  async count(name: string, limit: number): Promise<SqlRow> {
    const values = { queue: this.#queue, holds: holdsOf(this.#queue), group: name, limit };
    return { ...(await first(this.#session, this.#sql.oneGroup, values)), group_name: name };
  }

  largest(limit: number): Promise<readonly SqlRow[]> {
    return all(this.#session, this.#sql.largest, { queue: this.#queue, holds: holdsOf(this.#queue), limit });
  }
}

function namesOf(rows: readonly SqlRow[]): string[] {
  return rows.map((row) => String(row['group_name']));
}
