import { READ_ONLY_CHECK_MS } from '../../../contract/index.js';
import { DeadlineExceeded, within } from '../../../internal/deadline.js';
import { responds } from '../../../internal/freeze.js';
import { isTrue } from '../dialects/statement.js';
import { ConnectionPool, type PooledConnection } from './connection-pool.js';
import type { Connect } from './server-connection.js';
import {
  AcquireFailed,
  type SqlExecutor,
  type SqlRow,
  type Statements,
  withTransactions,
} from './sql-executor.js';

/** What differs between PostgreSQL and MySQL on a connection of the queue. */
export interface ServerProtocol {
  /** Opens a READ COMMITTED transaction. */
  readonly begin: string;
  /** Runs once on each new connection. */
  setUp(raw: object): Promise<void>;
  /**
   * Makes a connection plan its prepared statements again if the tables have changed. A plan fits the size that a table had when
   * it was made. A queue can grow from empty to a million jobs in seconds, and the server's statistics follow a minute later.
   */
  refreshPlans?(raw: object, statements: Statements): Promise<void>;
  /** Returns a statement whose result has the column `is_read_only`. */
  readOnlyCheck(raw: object): string;
  /** Returns the identity of the database that `setUp()` has found. */
  serverOf?(raw: object): unknown;
  statements(raw: object, isInTransaction: () => boolean): Statements;
  /** Whether a connection must be replaced after this error. */
  endsConnection(error: unknown): boolean;
}

/** How long `close()` waits for running statements at most, in milliseconds. */
const CLOSE_GRACE_MS = 5_000;

/** How long a connection keeps its plans without a check, in milliseconds. */
const PLAN_LIFETIME_MS = 1_000;
/** It also keeps them for this many uses, so that not every poll of an idle worker costs a second request. */
const PLAN_LIFETIME_USES = 5;

/** How often work runs at most when its transaction keeps expiring. */
const MAX_ATTEMPTS = 3;

/** A transaction counts as expired after this share of the server's idle timeout. The rest is for the network. */
const EXPIRY_SHARE = 0.9;

/** This process was blocked for so long that the server may have ended the transaction. Its commit was never sent. */
class TransactionExpired extends AcquireFailed {
  constructor() {
    super('lost', 'The event loop was blocked for longer than commandTimeoutMs during a transaction.');
  }
}

/** Runs sessions on the queue's own pool. No connection is opened until the first one. */
export function serverExecutor(
  connect: Connect,
  protocol: ServerProtocol,
  { poolSize, commandTimeoutMs }: { readonly poolSize: number; readonly commandTimeoutMs: number },
): SqlExecutor {
  const pool = new ConnectionPool(poolSize, connect);
  const readOnlyWatch = {
    isReadOnly: false,
    observedAt: 0,
    check: async (): Promise<void> => release(await acquireLive(pool, protocol, commandTimeoutMs), 0),
  };

  /** Any result may show whether the server is read-only, so that an idle worker needs no request to find out. */
  function guarded(connection: PooledConnection) {
    return guard(connection.raw, protocol, commandTimeoutMs, ([row]) => {
      if (row?.['is_read_only'] === undefined) return;
      // A poll does not see a setting that only new sessions get, so it must not undo what a check has found.
      if (isTrue(row['is_read_only']) && !connection.isReadOnly) {
        connection.isReadOnly = true;
        pool.closeIdle();
      }
      readOnlyWatch.isReadOnly = connection.isReadOnly;
      readOnlyWatch.observedAt = connection.observedAt = performance.now();
    });
  }

  /** A session's caller already has its result, and does not wait for this. */
  async function release(connection: PooledConnection, validMs = READ_ONLY_CHECK_MS): Promise<void> {
    try {
      if (protocol.refreshPlans !== undefined && countUse(connection) === 'plans-are-old')
        await protocol.refreshPlans(connection.raw, guarded(connection).statements);
      if (performance.now() - connection.observedAt >= validMs)
        await guarded(connection).statements.all(protocol.readOnlyCheck(connection.raw));
    } catch {
      return pool.discard(connection);
    }
    pool.release(connection);
  }

  return {
    async session({ acquireTimeoutMs, isSettlement }, work) {
      for (let attempt = 1; ; attempt += 1) {
        const connection = await (isSettlement
          ? pool.acquire(acquireTimeoutMs)
          : acquireLive(pool, protocol, acquireTimeoutMs));
        const { statements, end } = guarded(connection);
        try {
          return await work(
            withTransactions(statements, protocol.begin, protocol.serverOf?.(connection.raw)),
          );
        } catch (error) {
          if (!(error instanceof TransactionExpired) || attempt === MAX_ATTEMPTS) throw error;
        } finally {
          if (end() === 'broken') pool.discard(connection);
          else void release(connection);
        }
      }
    },
    readOnlyWatch,
    closeIdle: () => pool.closeIdle(),
    close: () => pool.close(Math.min(commandTimeoutMs, CLOSE_GRACE_MS)),
  };
}

const plans = new WeakMap<PooledConnection, { since: number; uses: number }>();

function countUse(connection: PooledConnection): 'plans-are-old' | 'plans-are-fresh' {
  const { since, uses } = plans.get(connection) ?? { since: connection.openedAt, uses: 0 };
  const areOld = uses + 1 >= PLAN_LIFETIME_USES && performance.now() - since > PLAN_LIFETIME_MS;
  plans.set(connection, areOld ? { since: performance.now(), uses: 0 } : { since, uses: uses + 1 });
  return areOld ? 'plans-are-old' : 'plans-are-fresh';
}

/** Pings a connection that has been through a freeze, and takes another if it does not respond. */
async function acquireLive(
  pool: ConnectionPool,
  protocol: ServerProtocol,
  timeoutMs: number,
): Promise<PooledConnection> {
  const freezes = pool.freezes.count();
  for (;;) {
    const connection = await pool.acquire(timeoutMs);
    if (connection.freezes >= freezes) return connection;
    connection.freezes = freezes;
    if (await responds(protocol.statements(connection.raw, () => false).run('select 1'))) return connection;
    pool.discard(connection);
  }
}

/** Gives each statement of one session a deadline. After `end()` they reject, because the connection is back in the pool. */
function guard(
  raw: object,
  protocol: ServerProtocol,
  timeoutMs: number,
  onRows: (rows: readonly SqlRow[]) => void,
) {
  let failure: { readonly error: unknown } | undefined;
  let hasEnded = false;
  /** When the last statement of the open transaction was sent. It is null outside a transaction. */
  let sentAt: number | null = null;
  const unguarded = protocol.statements(raw, () => sentAt !== null);
  const expiry = (): typeof failure =>
    sentAt !== null && performance.now() - sentAt > timeoutMs * EXPIRY_SHARE
      ? { error: new TransactionExpired() }
      : undefined;
  const send = async <T>(sql: string, statement: () => Promise<T>): Promise<T> => {
    if (hasEnded) throw new AcquireFailed('lost', 'The session has ended, and its connection was released.');
    failure ??= expiry();
    // This skips the rollback too, which would wait for a silent server a second time.
    if (failure !== undefined) throw failure.error;
    if (sql === 'commit' || sql === 'rollback') sentAt = null;
    else if (sql === protocol.begin || sentAt !== null) sentAt = performance.now();
    try {
      const result = await within(timeoutMs, statement());
      if (Array.isArray(result)) onRows(result);
      return result;
    } catch (error) {
      // After a failed rollback, the transaction may still be open.
      if (sql !== 'rollback' && !protocol.endsConnection(error)) throw error;
      failure ??= (error instanceof DeadlineExceeded ? undefined : expiry()) ?? { error };
      throw failure.error;
    }
  };
  const { runBulk } = unguarded;
  const statements: Statements = {
    run: (sql, values) => send(sql, () => unguarded.run(sql, values)),
    all: (sql, values) => send(sql, () => unguarded.all(sql, values)),
    runBulk: runBulk && ((sql, rows) => send(sql, () => runBulk(sql, rows))),
  };
  const end = (): 'broken' | 'reusable' => {
    hasEnded = true;
    return failure === undefined ? 'reusable' : 'broken';
  };
  return { statements, end };
}
