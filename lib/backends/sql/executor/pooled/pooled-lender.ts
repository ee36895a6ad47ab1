import { DeadlineExceeded, within } from '../../../../internal/deadline.js';
import { AcquireFailed, type SqlSession } from '../sql-executor.js';
import { type Statements, withTransactions } from '../transaction.js';
import type { ConnectionPool, PooledConnection } from '../connection-pool.js';
import type { PooledDriver } from './pooled-driver.js';

/** Lends a session on one connection for as long as the work runs. */
export type Lender = <T>(
  options: { readonly acquireTimeoutMs: number },
  work: (session: SqlSession) => Promise<T>,
) => Promise<T>;

export interface LenderOptions {
  readonly pool: ConnectionPool;
  readonly driver: PooledDriver;
  /** Longest wait for the answer to one statement, in milliseconds. */
  readonly commandTimeoutMs: number;
}

/** How long a connection keeps its plans, in milliseconds. */
const PLANS_LAST_MS = 1_000;

/** How often work runs at most when its transaction keeps expiring. */
const MOST_ATTEMPTS = 3;

/** A transaction counts as expired after this share of the server's idle timeout. The rest is for the network. */
const EXPIRY_SHARE = 0.9;

/** This process was blocked for so long that the server may have ended the transaction. Its commit was never sent. */
class TransactionExpired extends AcquireFailed {
  constructor() {
    super('lost', 'The event loop was blocked for longer than commandTimeoutMs during a transaction.');
  }
}

/** A connection on which something failed for good never goes back into the pool. */
export function lender({ pool, driver, commandTimeoutMs }: LenderOptions): Lender {
  const plannedAt = new WeakMap<PooledConnection, number>();
  const begin = driver.begin(commandTimeoutMs);

  /** Nobody waits for this: who had the connection has an answer. */
  async function giveBack(connection: PooledConnection): Promise<void> {
    const { forgetPlans } = driver;
    const since = plannedAt.get(connection) ?? connection.openedAt;
    if (forgetPlans !== undefined && performance.now() - since > PLANS_LAST_MS) {
      plannedAt.set(connection, performance.now());
      try {
        await within(commandTimeoutMs, driver.statements(connection.raw, () => false).run(forgetPlans));
      } catch {
        return pool.discard(connection);
      }
    }
    pool.release(connection);
  }

  return async ({ acquireTimeoutMs }, work) => {
    for (let attempt = 1; ; attempt += 1) {
      const connection = await pool.acquire(acquireTimeoutMs);
      const watched = watch(connection.raw, driver, { begin, timeoutMs: commandTimeoutMs });
      try {
        return await work(withTransactions(watched.statements, { begin }));
      } catch (error) {
        if (!(error instanceof TransactionExpired) || attempt === MOST_ATTEMPTS) throw error;
      } finally {
        watched.end();
        if (watched.hasFailed()) pool.discard(connection);
        else void giveBack(connection);
      }
    }
  };
}

interface Watched {
  readonly statements: Statements;
  /** Whether the connection is of no more use. */
  hasFailed(): boolean;
  /** Refuses statements from now on: the connection is about to be another's. */
  end(): void;
}

function watch(
  raw: object,
  driver: PooledDriver,
  { begin, timeoutMs }: { readonly begin: string; readonly timeoutMs: number },
): Watched {
  let failure: { readonly error: unknown } | undefined;
  let ended = false;
  /** When the last statement of the open transaction was sent. It is null outside a transaction. */
  let sentAt: number | null = null;
  const statements = driver.statements(raw, () => sentAt !== null);
  const expiry = (): typeof failure =>
    sentAt !== null && performance.now() - sentAt > timeoutMs * EXPIRY_SHARE
      ? { error: new TransactionExpired() }
      : undefined;
  const guarded = async <T>(sql: string, statement: () => Promise<T>): Promise<T> => {
    if (ended) throw new AcquireFailed('lost', 'The connection was given back: its work has ended.');
    failure ??= expiry();
    // Also the rollback of what failed: a connection that has gone silent would be waited for twice.
    if (failure !== undefined) throw failure.error;
    if (sql === 'commit' || sql === 'rollback') sentAt = null;
    else if (sql === begin || sentAt !== null) sentAt = performance.now();
    try {
      return await within(timeoutMs, statement());
    } catch (error) {
      // After a rollback that failed nobody knows what is still open.
      if (sql !== 'rollback' && !driver.endsConnection(error)) throw error;
      failure ??= (error instanceof DeadlineExceeded ? undefined : expiry()) ?? { error };
      throw failure.error;
    }
  };
  return {
    statements: {
      run: (sql, values) => guarded(sql, () => statements.run(sql, values)),
      all: (sql, values) => guarded(sql, () => statements.all(sql, values)),
    },
    hasFailed: () => failure !== undefined,
    end() {
      ended = true;
    },
  };
}
