import { existsSync, mkdirSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { SchemaOutdatedException } from '../../../contract/index.js';
import {
  AcquireFailed,
  type SqlExecutor,
  type SqlRow,
  type SqlValue,
  type Statements,
  withTransactions,
} from './sql-executor.js';
import { SqliteFileGuard } from './sqlite-file-guard.js';

/**
 * The longest time for which one statement waits for another connection's lock, in milliseconds. SQLite blocks the event
 * loop while it waits, so the queue waits in short slices.
 */
export const LOCK_SLICE_MS = 100;

/** How often an idle worker checks the file for changes, and how long a check waits for the connection, in milliseconds. */
const WATCH_INTERVAL_MS = 20;
const WATCH_ACQUIRE_MS = 100;

interface PreparedStatement {
  all(...values: readonly SqlValue[]): SqlRow[];
  run(...values: readonly SqlValue[]): { readonly changes: number };
  columns(): readonly unknown[];
  /** Only better-sqlite3 has these three. */
  readonly reader?: boolean;
  readonly readonly?: boolean;
  safeIntegers?(on: boolean): unknown;
}

/** A database of better-sqlite3 or node:sqlite. */
interface SqliteHandle {
  prepare(sql: string): PreparedStatement;
  close(): void;
}

export interface BetterSqliteHandle extends SqliteHandle {
  readonly open: boolean;
  readonly name: string;
  readonly inTransaction: boolean;
}

export type SqliteClass = new (file: string) => SqliteHandle;

/** The queue has a fixed set of statements, so each is prepared once per handle. */
const prepared = new WeakMap<SqliteHandle, Map<string, PreparedStatement>>();

function prepare(handle: SqliteHandle, sql: string): PreparedStatement {
  const statements = prepared.getOrInsertComputed(handle, () => new Map());
  let statement = statements.get(sql);
  if (statement === undefined) {
    statement = handle.prepare(sql);
    // The application may have asked its handle for bigint. The queue's numbers are all safe.
    statement.safeIntegers?.(false);
    // SQLite runs these pragmas while they are prepared.
    if (!/^pragma (busy_timeout =|cache_size)/.test(sql)) statements.set(sql, statement);
  }
  return statement;
}

/** Talks to the driver itself. MikroORM's `execute()` writes values into the text, which SQLite ends at a NUL. */
export function sqliteStatements(handle: SqliteHandle): Statements {
  return {
    async run(sql, values = []) {
      const statement = prepare(handle, sql);
      // With the pragma count_changes, a write returns one row, however many it has changed.
      const returnsRows =
        statement.readonly !== false && (statement.reader ?? statement.columns().length > 0);
      return returnsRows ? statement.all(...values).length : statement.run(...values).changes;
    },
    async all(sql, values = []) {
      return prepare(handle, sql).all(...values);
    },
  };
}

/** Opens a file for the queue alone. Only a migration may create it, or jobs would pile up in a mistyped path. */
export function openSqliteFile(Database: SqliteClass, file: string, mayCreate: boolean): SqlExecutor {
  const isInMemory = file === ':memory:';
  if (!isInMemory && !existsSync(file)) {
    if (!mayCreate) {
      throw new SchemaOutdatedException(
        `sql(): the file "${file}" does not exist. If the path is right, create the file and its tables with ` +
          '`npx kinetis-queue migrate`, or with migrateSqlQueue(). For a connection in code, name its file in ' +
          'package.json, or pass --url=sqlite:<path>.',
      );
    }
    mkdirSync(dirname(file), { recursive: true });
  }
  const path = resolve(file);
  SqliteFileGuard.assertUsable(path);
  const handle = new Database(file);
  const guard = isInMemory ? null : new SqliteFileGuard(path, handle);
  handle.prepare(`pragma busy_timeout = ${LOCK_SLICE_MS}`).all();
  const statements = sqliteStatements(handle);
  const key = isInMemory ? handle : path;
  let isClosed = false;
  return {
    session: (_options, work) =>
      withFileLock(key, () => {
        if (isClosed) throw new AcquireFailed('lost', 'The connection to the database was closed.');
        guard?.assertSafe();
        return work(withTransactions(statements, 'begin immediate'));
      }),
    close: () =>
      withFileLock(key, async () => {
        if (!isClosed && guard?.mayClose() !== false) handle.close();
        isClosed = true;
      }),
  };
}

/** The last work in line for each file. */
const fileLocks = new Map<unknown, Promise<void>>();

/**
 * Runs the queue's work on one file in sequence, across all connections of this process. Two interleaved transactions would
 * block the event loop while one waits for the other. `key` is the absolute path, or any identity of an in-memory database.
 */
export function withFileLock<T>(key: unknown, work: () => Promise<T>): Promise<T> {
  const result = (fileLocks.get(key) ?? Promise.resolve()).then(work);
  const unlock = (): void => void (fileLocks.get(key) === lock && fileLocks.delete(key));
  const lock = result.then(unlock, unlock);
  fileLocks.set(key, lock);
  return result;
}

/**
 * SQLite has no notifications, but it counts the commits of other connections. Reading the counter takes microseconds and no
 * lock (https://sqlite.org/pragma.html#pragma_data_version). The watch does not keep the process running.
 */
export function watchSqlite(executor: SqlExecutor, onChange: () => void): { close(): Promise<void> } {
  const stop = new AbortController();
  const { signal } = stop;
  const watch = async (): Promise<void> => {
    let seen: unknown;
    while (!signal.aborted) {
      const version = await executor
        .session({ acquireTimeoutMs: WATCH_ACQUIRE_MS }, (session) => session.all('pragma data_version'))
        .then(
          ([row]) => row?.['data_version'],
          () => seen,
        );
      if (seen !== undefined && version !== seen) onChange();
      seen = version;
      await delay(WATCH_INTERVAL_MS, undefined, { signal, ref: false }).catch(() => undefined);
    }
  };
  const done = watch();
  return {
    close() {
      stop.abort();
      return done;
    },
  };
}
