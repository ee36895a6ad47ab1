import { QueueException, type SchemaState } from '../../contract/index.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { AcquireFailed, type SqlSession } from './executor/sql-executor.js';
import type { DatabaseSource, SqlDatabase } from './open-database.js';
import { StatementFailed, withoutValues } from './server-errors.js';
import { longestWaitMs, type SqlSettings } from './sql.options.js';
import { eventLoopTurn, retryWhileLocked } from './waits.js';

/** The shortest lease that this process has met, in seconds: it bounds how long a statement may wait for a lock. */
export class ShortestLease {
  constructor(private shortest: number) {}

  get seconds(): number {
    return this.shortest;
  }

  met(leaseSeconds: number | null): void {
    if (leaseSeconds !== null && leaseSeconds > 0 && leaseSeconds < this.shortest)
      this.shortest = leaseSeconds;
  }
}

export interface SqlGateOptions {
  readonly source: DatabaseSource;
  readonly lease: ShortestLease;
  readonly acquireTimeoutMs: number;
  /** How long a step waits for locks of other connections at most, in milliseconds (5,000). */
  readonly longestLockWaitMs?: number;
}

const LONGEST_LOCK_WAIT_MS = 5_000;

export type Work<T> = (session: SqlSession, dialect: SqlDialect) => Promise<T>;

/**
 * The way to the database: opened at first use, bounded in its waits, shut by `close()`. Rejects with `AcquireFailed`
 * when the work never ran, with `StatementFailed` when the database refused a part of it.
 */
export class SqlGate {
  readonly lease: ShortestLease;
  private opening: Promise<SqlDatabase> | undefined;
  /** The database from the moment when it has to be closed, which is before its preparation has ended. */
  private held: Promise<SqlDatabase> | undefined;
  private current: SqlDatabase | null = null;
  private closed = false;

  constructor(private readonly options: SqlGateOptions) {
    this.lease = options.lease;
  }

  async session<T>(work: Work<T>, acquireTimeoutMs = this.options.acquireTimeoutMs): Promise<T> {
    await eventLoopTurn();
    const database = await this.database();
    return this.pastLocks(() => hold(database, acquireTimeoutMs, work));
  }

  /** The database, once it was opened. */
  get opened(): SqlDatabase | null {
    return this.current;
  }

  /** Opens the database unless it is open. */
  database(): Promise<SqlDatabase> {
    if (this.closed) {
      return Promise.reject(new AcquireFailed('lost', 'This connection of the queue was closed.'));
    }
    this.opening ??= this.open().then(
      (database) => (this.current = database),
      (error: unknown) => {
        this.opening = undefined;
        throw error;
      },
    );
    return this.opening;
  }

  /** Ends what was opened for the queue alone. Work that is in flight gets a short time to end first. */
  async close(): Promise<void> {
    this.closed = true;
    await this.release();
  }

  private async release(): Promise<void> {
    const { held } = this;
    this.held = undefined;
    const database = await held?.catch(() => undefined);
    await database?.executor.close();
  }

  /** A step that met a lock was not applied: it is tried again, never for longer than a lease can bear. */
  private pastLocks<T>(step: () => Promise<T>): Promise<T> {
    const { longestLockWaitMs = LONGEST_LOCK_WAIT_MS } = this.options;
    const longestMs = Math.min(longestLockWaitMs, longestWaitMs(this.lease.seconds));
    return retryWhileLocked(step, isLocked, longestMs);
  }

  private async open(): Promise<SqlDatabase> {
    const { source, acquireTimeoutMs } = this.options;
    let database: SqlDatabase;
    try {
      database = await (this.held = source.open());
    } catch (error) {
      if (error instanceof QueueException || error instanceof AcquireFailed) throw error;
      throw new AcquireFailed('lost', 'The database cannot be opened.', { cause: error });
    }
    const prepare = database.dialect.preparation(source.owned);
    if (prepare === null) return database;
    try {
      await this.pastLocks(() => hold(database, acquireTimeoutMs, prepare));
      return database;
    } catch (error) {
      await this.release();
      throw error;
    }
  }
}

async function hold<T>(
  { executor, dialect }: SqlDatabase,
  acquireTimeoutMs: number,
  work: Work<T>,
): Promise<T> {
  try {
    return await executor.session({ acquireTimeoutMs }, (session) => work(session, dialect));
  } catch (error) {
    throw failureOf(dialect, error);
  }
}

export function failureOf(dialect: SqlDialect, error: unknown): unknown {
  if (error instanceof AcquireFailed || error instanceof QueueException) return error;
  return new StatementFailed(dialect.classify(error), withoutValues(error));
}

function isLocked(error: unknown): boolean {
  return error instanceof StatementFailed && error.kind === 'locked';
}

/** What the parts of one sql backend share. */
export interface SqlBackendParts {
  readonly settings: SqlSettings;
  readonly gate: SqlGate;
  readonly schema: { state(): Promise<SchemaState>; migrate(): Promise<number> };
  /** For what the backend has to say about the database that it was given. */
  readonly warn: (message: string) => void;
}
