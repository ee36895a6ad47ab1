import type { ProbeResult, ServerReport } from '../../../contract/index.js';
import { timed } from '../../../contract/request-timing.js';
import { formatAge } from '../../../internal/format.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import type { Table } from '../permissions.js';

/** How long a statement of the probe waits for a lock. */
export const LOCK_WAIT_MS = 1_000;
/** The server ends a statement after this long, so that none is left running when the probe gives up. */
export const STATEMENT_MS = 2_500;
/** A younger transaction may hold row locks without being reported. */
export const HELD_SECONDS = 5;
/** Over a slow network, a worker's own fetch from a queue with groups can take this long. */
export const FETCH_SECONDS = 20;

/** The bytes that `useDisk()` writes. */
export const DISK_TEST_BYTES = 256 * 1_024;

export const MAY_BE_HANDLER =
  "a handler that has called complete() locks its job's row until it commits, so check whose transaction this is";

export type Lock = NonNullable<ServerReport['lock']>;
/** It replaces `write` if no write can commit. */
export type FoundLock = Pick<ServerReport, 'lock' | 'write'>;

/** Runs work on the probe's connection. Rejects like `SqlClient.session()`. */
export type OnSession = <T>(work: (session: SqlSession) => Promise<T>) => Promise<T>;

/** What differs between the databases in a check of the server. */
export interface Inspector {
  /** Times a statement and rolls it back. It waits only briefly for a lock. */
  attempt(sql: string): Promise<ProbeResult>;
  /**
   * Writes more than fits into the pages that the tables have, and keeps none of it. A small test row passes on a full disk
   * while real jobs fail.
   */
  useDisk?(): Promise<unknown>;
  /** An expression for the body of the test job, if that job tests the disk instead. */
  readonly testBody?: string;
  /** Says who holds the lock that a statement on this table has met. */
  holderOf(table: Table): Promise<Lock>;
  /** Finds what keeps jobs from being stored or seen without failing the probe's statements. `needed` are among the `tables`. */
  findSilentFault?(tables: readonly Table[], needed: readonly Table[]): Promise<ProbeResult | undefined>;
  /** Finds a lock that holds up workers, although the probe's own statements have passed. */
  findLock?(tables: readonly Table[]): Promise<FoundLock>;
  transactions?(): Promise<Pick<ServerReport, 'oldestTransaction' | 'note'>>;
  /** Whether a write was rejected as read-only because of the account, and not because of the server. */
  isViewer?(table: Table): Promise<boolean>;
  /** Whether the server is read-only for ordinary accounts, whatever this one may do. */
  isReadOnlyForOthers?(): Promise<boolean>;
}

export async function timeAndRollBack(session: SqlSession, sql: string): Promise<ProbeResult> {
  await session.run('begin');
  try {
    return await timed(() => session.run(sql));
  } finally {
    // The database may have rolled back already. A server's connection is closed if this fails.
    await session.run('rollback').catch(() => undefined);
  }
}

/** Names a connection without its user, host or query. */
export function describeConnection({ pid, application, state, seconds }: SqlRow): string {
  if (pid === null) return 'a prepared transaction';
  // PgBouncer can append the client's address.
  const name = String(application ?? '').replace(/ - \S+:\d+$/, '');
  const facts = [
    name && `application ${JSON.stringify(name)}`,
    state,
    seconds !== null && seconds !== undefined && `its transaction is ${formatAge(Number(seconds))} old`,
  ].filter(Boolean);
  return `the connection with pid ${Number(pid)}${facts.length > 0 ? ` (${facts.join(', ')})` : ''}`;
}

export function transactionOf(row: SqlRow | null): ServerReport['oldestTransaction'] {
  if (row === null || row['seconds'] === null) return undefined;
  return {
    seconds: Math.max(0, Number(row['seconds'])),
    owner: describeConnection({ ...row, seconds: null }),
    ...(Boolean(row['waiters']) && { waiters: Number(row['waiters']) }),
  };
}
