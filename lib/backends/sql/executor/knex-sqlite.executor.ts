import { setTimeout as pause } from 'node:timers/promises';
import { setDeadline } from '../../../internal/deadline.js';
import { AcquireFailed, type SqlExecutor, type SqlSession } from './sql-executor.js';
import {
  assertBetterSqlite,
  type BetterSqliteHandle,
  betterSqliteSession,
  inTurn,
  limitBusyTimeout,
} from './sqlite.executor.js';
import type { KnexLike, PoolLike } from './mikro-orm.js';
import { withTransactions } from './transaction.js';

/** Pause between two looks at a connection that was left with an open transaction, in milliseconds. */
const OPEN_TRANSACTION_PAUSE_MS = 10;

export interface KnexSqliteOptions {
  /** MikroORM's connection, and the knex instance that it has at the moment. */
  readonly connection: unknown;
  readonly knex: () => KnexLike;
  /** The connection is the queue's alone: what is set on it may stay. */
  readonly owned: boolean;
  readonly close: () => Promise<void>;
}

/** SQLite through MikroORM 6: knex lends its one connection, the statements go to better-sqlite3 itself. */
export function knexSqliteExecutor(options: KnexSqliteOptions): SqlExecutor {
  /** A connection of the queue's own whose wait for locks is shortened already. */
  let limited: BetterSqliteHandle | undefined;
  const hold = async <T>(timeoutMs: number, work: (session: SqlSession) => Promise<T>): Promise<T> => {
    const { pool, handle } = await acquireFree(options.knex, timeoutMs);
    try {
      return await inTurn(handle.name, async () => {
        const restore = handle === limited ? null : limitBusyTimeout(handle);
        if (options.owned) limited = handle;
        try {
          const transaction = { begin: 'begin immediate', isOpen: () => handle.inTransaction };
          return await work(withTransactions(betterSqliteSession(handle), transaction));
        } finally {
          if (!options.owned) restore?.();
        }
      });
    } finally {
      pool.release(handle);
    }
  };
  return {
    session: ({ acquireTimeoutMs }, work) => hold(acquireTimeoutMs, work),
    ormConnection: options.connection,
    close: options.close,
  };
}

interface Acquired {
  readonly pool: PoolLike;
  readonly handle: BetterSqliteHandle;
}

/**
 * Waits for the connection, and until it is outside a transaction: an application can begin one that its pool knows
 * nothing of, and a job that was stored in it could vanish.
 */
async function acquireFree(knex: () => KnexLike, timeoutMs: number): Promise<Acquired> {
  let isLate = false;
  let pending: ReturnType<PoolLike['acquire']> | undefined;
  // An aborted wait leaves the pool's line, so nothing runs after it.
  const cancel = setDeadline(timeoutMs, () => {
    isLate = true;
    pending?.abort();
  });
  try {
    for (;;) {
      const pool = knex().client.pool;
      if (pool === undefined) throw new AcquireFailed('lost', 'The connection of the database was closed.');
      pending = pool.acquire();
      const handle = await pending.promise.catch((error: unknown) => {
        throw failure(error, isLate, timeoutMs);
      });
      pending = undefined;
      assertBetterSqliteOf(pool, handle);
      if (handle.open && !handle.inTransaction) return { pool, handle };
      pool.release(handle);
      if (!handle.open) throw new AcquireFailed('lost', 'The connection of the database was closed.');
      await pause(OPEN_TRANSACTION_PAUSE_MS);
      if (isLate)
        throw new AcquireFailed('held', 'The connection of the database was left with an open transaction.');
    }
  } finally {
    cancel();
  }
}

function failure(error: unknown, late: boolean, timeoutMs: number): unknown {
  if (late || (error instanceof Error && error.name === 'TimeoutError')) {
    return new AcquireFailed('held', `No connection of the database was free for ${timeoutMs} ms.`);
  }
  return new AcquireFailed('lost', 'The connection of the database cannot be opened.', { cause: error });
}

function assertBetterSqliteOf(pool: PoolLike, handle: unknown): asserts handle is BetterSqliteHandle {
  try {
    assertBetterSqlite(handle);
  } catch (error) {
    pool.release(handle);
    throw error;
  }
}
