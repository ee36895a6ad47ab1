import { setTimeout as pause } from 'node:timers/promises';
import type { SqlExecutor } from './sql-executor.js';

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
