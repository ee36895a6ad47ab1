import { QueueException, SchemaOutdatedException } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { atEndOfTick } from '../../internal/time.js';
import type { CommonName, SqlDialect } from './dialects/sql-dialect.js';
import { all, type Values } from './dialects/statement.js';
import {
  AcquireFailed,
  cannotConnect,
  type SessionOptions,
  type SqlRow,
  type SqlSession,
} from './executor/sql-executor.js';
import type { DatabaseSource, SqlDatabase } from './open-database.js';
import { SchemaCheck } from './schema-check.js';
import { Blocked, failedAs, StatementFailed, withoutValues } from './server-errors.js';
import { SharedReads } from './shared-reads.js';
import { longestWaitMs } from './sql.options.js';
import { storageFaultOf } from './storage-errors.js';
import { type Purpose, TableGuard } from './table-guard.js';
import { afterReadyEvents, eventLoopTurn, retryWhileLocked } from './waits.js';

export const LONGEST_LOCK_WAIT_MS = 5_000;
/** How long `close()` waits for a database that only work in the background has used. */
const UNUSED_CLOSE_MS = 200;
const MOST_SHARED_READS = 1_000;

export type Work<T> = (session: SqlSession, dialect: SqlDialect) => Promise<T>;

export interface WorkOptions extends Partial<SessionOptions> {
  /** Set for work that adds or leases jobs, which the `TableGuard` may reject. */
  readonly purpose?: Purpose | undefined;
  /** Replaces the limit that fits the shortest lease, for work that no lease depends on. */
  readonly longestLockWaitMs?: number;
}

interface Owner {
  /** The name of the connection. */
  readonly connection?: string;
  warn(message: string): void;
}

interface Timeouts {
  readonly leaseSeconds: number;
  readonly acquireTimeoutMs: number;
  readonly longestLockWaitMs?: number;
}

/**
 * Opens the database on first use, and runs work on its connections. Rejects with `AcquireFailed` if the work never ran,
 * and with `StatementFailed` if one of its statements failed.
 */
export class SqlClient {
  /** What this process has tried. It shows the check of the server that the account is not meant to be a viewer's. */
  readonly usage = { pushedAt: -Infinity, hasReserved: false };
  readonly guard: TableGuard;
  readonly schemaCheck: SchemaCheck;
  readonly #source: DatabaseSource;
  readonly #sharedReads = new SharedReads((work) => this.session(work));
  readonly acquireTimeoutMs: number;
  #longestLockWaitMs: number;
  #opening: Promise<SqlDatabase> | undefined;
  /** The database from the moment when it must be closed, which is before its preparation has ended. */
  #toClose: Promise<SqlDatabase> | undefined;
  #opened: SqlDatabase | null = null;
  /** Set once anything but work in the background has asked for the database. */
  #isUsed = false;
  #isClosed = false;

  constructor(source: DatabaseSource, timeouts: Timeouts, owner?: Owner) {
    this.guard = new TableGuard((message) => owner?.warn(message));
    this.schemaCheck = new SchemaCheck(owner?.connection ?? 'default');
    this.#source = source;
    this.acquireTimeoutMs = timeouts.acquireTimeoutMs;
    this.#longestLockWaitMs = timeouts.longestLockWaitMs ?? LONGEST_LOCK_WAIT_MS;
    this.noteLease(timeouts.leaseSeconds);
  }

  /** The database, or null until it has been opened. */
  get opened(): SqlDatabase | null {
    return this.#opened;
  }

  get longestLockWaitMs(): number {
    return this.#longestLockWaitMs;
  }

  /**
   * Chooses when a batch of writes is sent. While a commit blocks the event loop, no write can join the next batch. Each of
   * many HTTP requests would then push in a tick of its own, and wait for a sync of its own.
   */
  readonly scheduleBatch = (send: () => void): void =>
    this.#opened?.blocksForSync ? afterReadyEvents(send) : atEndOfTick(send);

  /** Shortens the waits for locks, so that they fit into the shortest lease that this process has seen. */
  noteLease(seconds: number | null): void {
    if (seconds === null || !(seconds > 0)) return;
    this.#longestLockWaitMs = Math.min(this.#longestLockWaitMs, longestWaitMs(seconds));
  }

  /** Work that meets a lock was not applied, so it is repeated until `longestLockWaitMs` is over. */
  session<T>(work: Work<T>, options?: WorkOptions): Promise<T> {
    return this.#session(this.#guarded(work, options?.purpose), options);
  }

  /** Like `session()`, for work that finds, checks or migrates the tables, which may be missing or outdated. */
  sessionOnAnyTables<T>(work: Work<T>): Promise<T> {
    return this.#session(work);
  }

  #guarded<T>(work: Work<T>, purpose: Purpose | undefined): Work<T> {
    const guarded = this.guard.around(work, purpose);
    if (this.schemaCheck.hasPassed) return guarded;
    return async (session, dialect) => {
      if (!this.schemaCheck.hasPassed) await this.schemaCheck.run(session, dialect);
      return guarded(session, dialect);
    };
  }

  async #session<T>(work: Work<T>, options?: WorkOptions): Promise<T> {
    await eventLoopTurn();
    const database = await this.database();
    try {
      return await this.#runOn(database, work, options);
    } catch (error) {
      await this.searchAgainAfter(error);
      throw error;
    }
  }

  /** Runs one statement that only reads, and returns its rows. */
  read(statement: CommonName, values?: Values): Promise<readonly SqlRow[]> {
    return this.reading((session, { sql }) => all(session, sql[statement], values));
  }

  /** Like `session()`, for work that only reads, and whose statements need not use one connection. */
  reading<T>(work: Work<T>): Promise<T> {
    const dialect = this.#opened?.dialect;
    // While the tables are missing, the session must look for them before the work takes its statements.
    const canShare = dialect?.name === 'postgresql' && !dialect.isSearching;
    return canShare ? work(this.#sharedReads, dialect) : this.session(work);
  }

  /** See `BuiltInBackend.readsAtOnce`. Under row-level security, each count is followed by a check that is not shared. */
  get readsAtOnce(): number | undefined {
    return this.#opened?.dialect.name === 'postgresql' && !this.guard.stopsFetches
      ? MOST_SHARED_READS
      : undefined;
  }

  /** Tables that have gone missing may be in the other schema by now: moved, or dropped and migrated again. It never rejects. */
  async searchAgainAfter(failure: unknown): Promise<void> {
    const database = this.#opened;
    const areMissing = failedAs(failure, 'schema') || failure instanceof SchemaOutdatedException;
    if (areMissing && database?.dialect.isSchemaOpen && !database.dialect.isSearching)
      await this.#prepare(database).catch(() => undefined);
  }

  /** Like `session()`, but rejects with `Blocked` instead of waiting for a lock. */
  async sessionUnlessBlocked<T>(work: Work<T>, options?: WorkOptions): Promise<T> {
    const guarded = this.#guarded(work, options?.purpose);
    const result = await this.#session(async (session, dialect) => {
      try {
        return await guarded(session, dialect);
      } catch (error) {
        // SQLite locks the whole file, so no other request could run meanwhile.
        if (dialect.name === 'sqlite' || dialect.classify(error) !== 'locked') throw error;
        return new Blocked(error);
      }
    }, options);
    if (result instanceof Blocked) throw result;
    return result;
  }

  /** Like `sessionOnAnyTables()`. If nothing else uses the database, it leaves no idle socket, which would keep the process from exiting. */
  async backgroundSession<T>(work: Work<T>): Promise<T> {
    try {
      return await this.#runOn(await this.#withTables(this.#openOnce()), work);
    } finally {
      this.#closeIfUnused();
    }
  }

  /** Opens a server's database like `backgroundSession()`. Other calls wait for the work. It never rejects. */
  async openInBackground(work: Work<unknown>): Promise<void> {
    const opening = this.#opening === undefined ? this.#openOnce(work) : this.backgroundSession(work);
    await opening.catch(() => undefined);
    this.#closeIfUnused();
  }

  database(): Promise<SqlDatabase> {
    const joinsBackground = !this.#isUsed && this.#opening !== undefined;
    this.#isUsed = true;
    // That login may have used up most of its time, or have died while a serverless process was frozen.
    if (joinsBackground) this.#opening = this.#openOnce().catch(() => this.#openOnce());
    return this.#withTables(this.#openOnce());
  }

  /** Closes the connections that the queue opened. Work in flight gets a short time to end first. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // A URL with a schema is probed while it opens, which cannot be aborted.
    await (this.#isUsed ? this.#release() : endsWithin(UNUSED_CLOSE_MS, this.#release()));
  }

  /** A process can start before the migration, which may put the tables into either schema. So each use looks until they exist. */
  #withTables(opening: Promise<SqlDatabase>): Promise<SqlDatabase> {
    if (!this.#opened?.dialect.isSearching) return opening;
    return opening.then((database) => this.#prepare(database).then(() => database));
  }

  async #prepare(database: SqlDatabase): Promise<void> {
    const prepare = database.dialect.preparation?.(database.executor.ormConnection === undefined) ?? null;
    if (prepare !== null) await this.#runOn(database, prepare);
  }

  #closeIfUnused(): void {
    if (!this.#isUsed) this.#opened?.executor.closeIdle?.();
  }

  #openOnce(firstWork?: Work<unknown>): Promise<SqlDatabase> {
    if (this.#isClosed) return Promise.reject(new AcquireFailed('lost', 'This queue connection was closed.'));
    this.#opening ??= this.#open(firstWork).then(
      (database) => (this.#opened = database),
      (error: unknown) => {
        this.#opening = undefined;
        throw error;
      },
    );
    return this.#opening;
  }

  async #release(): Promise<void> {
    const opening = this.#toClose;
    this.#toClose = undefined;
    const database = await opening?.catch(() => undefined);
    await database?.executor.close();
  }

  async #open(firstWork?: Work<unknown>): Promise<SqlDatabase> {
    let database: SqlDatabase;
    try {
      database = await (this.#toClose = this.#source());
    } catch (error) {
      if (error instanceof QueueException || error instanceof AcquireFailed) throw error;
      throw cannotConnect(error);
    }
    try {
      await this.#prepare(database);
      // On SQLite, the application may hold the only connection while it waits for a push.
      if (firstWork !== undefined && database.dialect.name !== 'sqlite')
        await this.#runOn(database, firstWork).catch(() => undefined);
      return database;
    } catch (error) {
      await this.#release();
      throw error;
    }
  }

  #runOn<T>({ executor, dialect }: SqlDatabase, work: Work<T>, given?: WorkOptions): Promise<T> {
    const options = { acquireTimeoutMs: this.acquireTimeoutMs, ...given };
    const attempt = async (): Promise<T> => {
      try {
        return await executor.session(options, (session) =>
          dialect.mayLackColumns
            ? completeColumns(session, dialect).then(() => work(session, dialect))
            : work(session, dialect),
        );
      } catch (error) {
        // Another tool may have dropped the tables and migrated again.
        if (dialect.addJobColumns && dialect.classify(error) === 'schema') dialect.mayLackColumns = true;
        throw failureOf(dialect, error);
      }
    };
    return retryWhileLocked(attempt, given?.longestLockWaitMs ?? this.#longestLockWaitMs);
  }
}

/** Adds the columns that another tool's migration has left out. A read-only file stays usable for the reads that need none. */
async function completeColumns(session: SqlSession, dialect: SqlDialect): Promise<void> {
  try {
    dialect.mayLackColumns = (await dialect.addJobColumns?.(session)) === false;
  } catch (error) {
    if (storageFaultOf(error) === undefined) throw error;
  }
}

/** Classifies an error of the driver, and removes the payloads from it. */
export function failureOf(dialect: SqlDialect, error: unknown): unknown {
  if (error instanceof AcquireFailed || error instanceof QueueException) return error;
  return new StatementFailed(dialect.classify(error), withoutValues(error));
}
