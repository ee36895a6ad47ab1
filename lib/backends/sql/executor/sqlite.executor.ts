import { resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { QueueConfigurationException } from '../../../contract/index.js';
import type { SqlExecutor, SqlRow, SqlValue } from './sql-executor.js';
import type { Statements } from './transaction.js';

interface Statement {
  readonly reader: boolean;
  all(...values: readonly SqlValue[]): SqlRow[];
  run(...values: readonly SqlValue[]): { readonly changes: number };
  safeIntegers(on: boolean): Statement;
}

/** A database handle of better-sqlite3, as far as it is used here. */
export interface BetterSqliteHandle {
  readonly open: boolean;
  /** The file's path as it was given. */
  readonly name: string;
  readonly inTransaction: boolean;
  prepare(sql: string): Statement;
}

export function assertBetterSqlite(handle: unknown): asserts handle is BetterSqliteHandle {
  const fits =
    typeof handle === 'object' &&
    handle !== null &&
    'prepare' in handle &&
    typeof handle.prepare === 'function' &&
    'inTransaction' in handle;
  if (fits) return;
  throw new QueueConfigurationException(
    'sql(): expected a MikroORM over better-sqlite3, came another driver. Use @mikro-orm/better-sqlite (MikroORM 6).',
  );
}

/** The statements that the queue uses are a fixed set, so they are prepared once for a handle. */
const prepared = new WeakMap<BetterSqliteHandle, Map<string, Statement>>();

export function prepareOn(handle: BetterSqliteHandle, sql: string): Statement {
  let statements = prepared.get(handle);
  if (statements === undefined) prepared.set(handle, (statements = new Map()));
  let statement = statements.get(sql);
  if (statement === undefined) {
    // An application may have asked its handle for bigint; the queue's numbers are all safe.
    statement = handle.prepare(sql).safeIntegers(false);
    statements.set(sql, statement);
  }
  return statement;
}

/** Talks to better-sqlite3 itself: MikroORM's `execute()` writes values into the text, and SQLite ends that at a NUL. */
export function betterSqliteSession(handle: BetterSqliteHandle): Statements {
  return {
    async run(sql, values = []) {
      const statement = prepareOn(handle, sql);
      return statement.reader ? statement.all(...values).length : statement.run(...values).changes;
    },
    async all(sql, values = []) {
      return prepareOn(handle, sql).all(...values);
    },
  };
}

/**
 * The longest time in milliseconds that one statement of the queue waits for a lock of another connection. SQLite waits
 * by stopping this process's event loop, so the queue waits in short slices and lets the loop turn between them.
 */
export const LOCK_SLICE_MS = 100;

/** Shortens SQLite's wait for the queue's statements; the function that comes back restores the application's. */
export function limitBusyTimeout(handle: BetterSqliteHandle): () => void {
  const current = prepareOn(handle, 'pragma busy_timeout').all()[0]?.['timeout'];
  if (typeof current !== 'number' || current <= LOCK_SLICE_MS) return () => undefined;
  setBusyTimeout(handle, LOCK_SLICE_MS);
  return () => {
    if (handle.open) setBusyTimeout(handle, current);
  };
}

/** Prepared anew each time: SQLite runs this pragma while it is prepared. */
function setBusyTimeout(handle: BetterSqliteHandle, milliseconds: number): void {
  handle.prepare(`pragma busy_timeout = ${milliseconds}`).all();
}

/** Work of this process on one file, in line; the promise resolves when the last of it has ended. */
const turns = new Map<string, Promise<void>>();

/**
 * Lets only one piece of the queue's work at a time into a file, over however many connections of this process: two
 * transactions that took turns within one event loop would stop it, each waiting for the other.
 */
export async function inTurn<T>(file: string, work: () => Promise<T>): Promise<T> {
  if (file === '' || file === ':memory:') return work();
  const key = resolve(file);
  const before = turns.get(key);
  let done = (): void => undefined;
  const turn = new Promise<void>((end) => (done = end));
  turns.set(key, turn);
  try {
    if (before !== undefined) await before;
    return await work();
  } finally {
    if (turns.get(key) === turn) turns.delete(key);
    done();
  }
}

/** Pause between two looks, in milliseconds. */
const PAUSE_MS = 20;

/** A look that cannot have the connection leaves it to the next. */
const ACQUIRE_TIMEOUT_MS = 100;

export interface ChangeWatch {
  /** Stops to look; resolves when the last look has ended. */
  close(): Promise<void>;
}

/**
 * SQLite tells nobody of what another process commits, but counts it for each connection: reading that takes microseconds
 * and locks nothing (https://sqlite.org/pragma.html#pragma_data_version). Keeps no process from ending.
 */
export function watchSqlite(executor: SqlExecutor, onChange: () => void): ChangeWatch {
  const stop = new AbortController();
  const { signal } = stop;
  const look = async (): Promise<unknown> => {
    const rows = await executor.session({ acquireTimeoutMs: ACQUIRE_TIMEOUT_MS }, (session) =>
      session.all('pragma data_version'),
    );
    return rows[0]?.['data_version'];
  };
  const keepLooking = async (): Promise<void> => {
    let seen: unknown;
    while (!signal.aborted) {
      const version = await look().catch(() => seen);
      if (seen !== undefined && version !== seen) onChange();
      seen = version;
      await pause(PAUSE_MS, undefined, { signal, ref: false }).catch(() => undefined);
    }
  };
  const done = keepLooking();
  return {
    close() {
      stop.abort();
      return done;
    },
  };
}
