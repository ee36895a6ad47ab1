// Lets one push at a time check and take a unique key, and makes the others wait outside InnoDB (ADR 0029).
//
// If B and C wait in InnoDB for a key of A, and A rolls back, both inherit a lock on the gap. Each then blocks the insert of
// the other, which is a deadlock. A turn is a named lock on a connection of the queue. It lasts only until the job is
// inserted, because from then on a read of uncommitted rows shows that the key is taken.
import { endsWithin } from '../../../internal/deadline.js';
import { backoffMs, sleep } from '../../../internal/time.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import { canFence, fenceRangeOf, type KeyedJob } from './mysql-fences.js';
import { type MysqlServer, TEXTS } from './mysql-server.js';
import { type CallersTransaction, uniqueKeyOf } from './sql-dialect.js';
import { all, first } from './statement.js';

/** Runs work on a connection of the queue that sees uncommitted rows, except at the moment when its turn ends. */
export type ReadUncommitted = <T>(work: (own: SqlSession) => Promise<T>) => Promise<T>;

/** Stores the jobs whose keys are free. `read` is null if the queue has no free connection, or may not read the keys. */
type StoreFree<T> = (free: readonly KeyedJob[], read: ReadUncommitted | null) => Promise<T>;

/** One push that waits for its turn. */
interface Waiter<T> {
  readonly caller: CallersTransaction;
  readonly jobs: readonly KeyedJob[];
  readonly store: StoreFree<T>;
  /** When it first met each uncommitted job, and a busy turn, which has the id null. */
  readonly since: Map<string | null, number>;
  storing?: Promise<T>;
}

/** InnoDB detects a real deadlock only among its own waits. So after this time behind one job, one push waits there. */
const FIRST_WAITER_MS = 1_000;
/** After this time, all of them do. */
const ALL_WAITERS_MS = 5_000;
/** How long a turn keeps a connection of the queue if the keys are free, and if the push waits in InnoDB. */
const TURN_MS = { free: 1_000, blocked: 100 };
const BACKOFF = { firstMs: 4, longestMs: 50, jitter: true };
/** The time that MariaDB needs for named locks grows with the square of their number: 0.1 seconds for these, and 7 for ten times as many. */
const MAX_TURNS = 2_000;
const MAX_REMEMBERED_JOBS = 20_000;
/** The errors with which a Galera cluster rejects named locks. */
const NO_NAMED_LOCKS: readonly unknown[] = [1105, 1235];

export function keyOf({ queue, uniqueKey }: KeyedJob): string {
  return uniqueKeyOf({ queue, unique_key: uniqueKey }) as string;
}

/** It never rejects. If the connection is lost, the server has ended them. */
export async function endTurns(own: SqlSession, { sql }: MysqlServer): Promise<void> {
  await all(own, sql.endTurns).catch(() => undefined);
}

export class KeyTurns {
  readonly #server: MysqlServer;
  /** The server's connection that has inserted each recent job. A transaction must not wait for itself. */
  readonly #pushedOn = new Map<string, unknown>();
  #hasNamedLocks = true;

  constructor(server: MysqlServer) {
    this.#server = server;
  }

  /**
   * Calls `store` once no other transaction has one of the keys, which must all differ. It leaves out the duplicates. When InnoDB
   * rejects one, it locks the existing job until the caller's transaction ends.
   */
  async take<T>(caller: CallersTransaction, jobs: readonly KeyedJob[], store: StoreFree<T>): Promise<T> {
    const waiter: Waiter<T> = { caller, jobs, store, since: new Map() };
    for (let tries = 1; ; tries += 1) {
      await caller.outside((own) => this.#try(own, waiter)).catch(() => this.#start(waiter, jobs, null));
      if (waiter.storing !== undefined) return waiter.storing;
      await sleep(backoffMs(tries, BACKOFF));
    }
  }

  /** Runs work with the turns of these keys. It gets false if another session has one of them. */
  async during<T>(
    own: SqlSession,
    jobs: readonly KeyedJob[],
    work: (hasTurn: boolean) => Promise<T>,
  ): Promise<T> {
    if (!this.#hasNamedLocks) return work(true);
    try {
      return await work(await this.#lock(own, jobs));
    } finally {
      await endTurns(own, this.#server);
    }
  }

  /** Returns the rows that have the keys of these jobs. It takes no lock. */
  async holdersOf(own: SqlSession, jobs: readonly KeyedJob[]): Promise<readonly SqlRow[]> {
    const { lockKeys } = this.#server.sql;
    const withoutLocking = { ...lockKeys, sql: lockKeys.sql.replace(/\nfor update .*$/, '') };
    const rows: SqlRow[] = [];
    for (const list of await this.#server.split(own, jobs.map(keyOf), TEXTS))
      rows.push(...(await all(own, withoutLocking, { given: `[${list.join(',')}]` })));
    return rows;
  }

  /** In this order, one of two pushes with the same keys gets them all. */
  async #lock(own: SqlSession, jobs: readonly KeyedJob[]): Promise<boolean> {
    const { sql, schema } = this.#server;
    const keys = jobs.map(keyOf).toSorted().slice(0, MAX_TURNS);
    try {
      for (const list of await this.#server.split(own, keys, TEXTS))
        if (await first(own, sql.takeTurns, { given: `[${list.join(',')}]`, schema })) return false;
    } catch (error) {
      if (!NO_NAMED_LOCKS.includes(Object(error).errno)) throw error;
      this.#hasNamedLocks = false;
    }
    return true;
  }

  async #try<T>(own: SqlSession, waiter: Waiter<T>): Promise<void> {
    // The caller's snapshot may still show a job that has finished. A proxy that splits reads from writes sends a transaction
    // to the primary.
    const open = without(waiter.jobs, await own.atomically(() => this.holdersOf(own, waiter.jobs)));
    if (open.length === 0) return this.#start(waiter, open, null);
    const read: ReadUncommitted = (work) =>
      work(own).catch(() => waiter.caller.outside((other) => uncommitted(other, () => work(other))));
    const isOwn = (row: SqlRow): boolean =>
      this.#pushedOn.get(String(row['id'])) === waiter.caller.connectionId;
    const inTurn = async (hasTurn: boolean): Promise<void> => {
      if (!hasTurn && waitedMs(waiter, null) < ALL_WAITERS_MS) return;
      const holders = await this.holdersOf(own, open);
      const blocker = holders.find((row) => !isOwn(row));
      if (blocker && !(await this.#mayWaitInside(own, blocker, waitedMs(waiter, String(blocker['id'])))))
        return;
      this.#start(waiter, without(open, holders.filter(isOwn)), read);
      await endsWithin(blocker ? TURN_MS.blocked : TURN_MS.free, waiter.storing as Promise<T>);
    };
    await uncommitted(own, () => this.during(own, open, inTurn));
  }

  /** It starts only once, although a session can fail or be repeated afterwards. */
  #start<T>(waiter: Waiter<T>, free: readonly KeyedJob[], read: ReadUncommitted | null): void {
    if (waiter.storing !== undefined) return;
    for (const { id } of free) this.#pushedOn.set(id, waiter.caller.connectionId);
    const excess = Math.max(this.#pushedOn.size - MAX_REMEMBERED_JOBS, 0);
    for (const id of this.#pushedOn.keys().take(excess)) this.#pushedOn.delete(id);
    waiter.storing = waiter.store(free, read);
    // `take()` returns the error once the session has ended.
    waiter.storing.catch(() => undefined);
  }

  /** The job of a push that already waits in InnoDB has a fence as its key. */
  async #mayWaitInside(own: SqlSession, blocker: SqlRow, waited: number): Promise<boolean> {
    if (waited < FIRST_WAITER_MS) return false;
    const [queue, hash] = [String(blocker['queue']), String(blocker['unique_key'])];
    if (waited >= ALL_WAITERS_MS || !canFence(hash)) return true;
    return (await all(own, this.#server.sql.keysBetween, { queue, ...fenceRangeOf(hash) })).length < 2;
  }
}

function waitedMs({ since }: Waiter<unknown>, id: string | null): number {
  const now = performance.now();
  return now - since.getOrInsert(id, now);
}

export function without(jobs: readonly KeyedJob[], holders: readonly SqlRow[]): KeyedJob[] {
  const held = new Set(holders.map(uniqueKeyOf));
  return jobs.filter((job) => !held.has(keyOf(job)));
}

async function uncommitted<T>(own: SqlSession, work: () => Promise<T>): Promise<T> {
  // This applies only to the next transaction.
  await own.run('set transaction isolation level read uncommitted');
  return own.atomically(work);
}
