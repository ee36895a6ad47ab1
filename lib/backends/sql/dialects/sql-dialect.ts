import type { Finding, JobState, NewJob, Settlement } from '../../../contract/index.js';
import type { SqlRow, SqlSession, SqlValue } from '../executor/sql-executor.js';
import type { SqlReceipt } from '../job-row.js';
import type { SQLITE_STATEMENTS } from '../sqlite-statements.generated.js';
import { type TableNames, withTableNames } from '../tables.js';
import type { GrantProbe } from './findings.js';

/** What an error of a statement means. */
export type SqlFailure =
  /** Not applied: another connection was in the way. Worth trying again for a while. */
  | 'locked'
  /** Not applied, for a reason that passes. */
  | 'refused'
  /** Not applied: the database cannot be reached. */
  | 'unreachable'
  /** Applied or not, nobody knows. */
  | 'unknown'
  /** A table or column is missing. */
  | 'schema'
  /** Not applied: the database does not let this user do it. */
  | 'forbidden'
  /** A mistake of this code or of the stored data. */
  | 'defect';

export interface ReserveRequest {
  /** Looked at in this order. */
  readonly queues: readonly string[];
  readonly limit: number;
  readonly token: string;
  /** Lease of a job that names none. */
  readonly leaseSeconds: number;
}

/** A settlement whose receipt is known to be one of this backend. */
export interface FencedSettlement {
  readonly settlement: Settlement;
  readonly receipt: SqlReceipt;
}

/**
 * Ends deliveries for good and reserves in one step; `removed` answers each in order, as `settle()` does. It calls `committing`
 * before it sends what makes them final: until then a failure has ended none.
 */
export type NextStep = (
  session: SqlSession,
  request: ReserveRequest,
  removals: readonly FencedSettlement[],
  committing: () => void,
) => Promise<{ readonly rows: readonly SqlRow[]; readonly removed: readonly boolean[] }>;

export interface CountRow {
  readonly ready: number;
  readonly delayed: number;
  readonly reserved: number;
  readonly failed: number;
  readonly oldestMs: number | null;
  readonly paused: boolean;
}

export interface FailedRange {
  /** null for all queues. */
  readonly queue: string | null;
  readonly after: number;
  readonly last: number;
  readonly limit: number;
}

export interface RetriedBatch {
  /** The queue of each job that was retried. */
  readonly queues: readonly string[];
  readonly duplicates: number;
}

/** Deletes up to `limit` failed jobs that retention no longer covers, and returns the queue of each. */
export interface PruneDialect {
  olderThan(session: SqlSession, maxAgeMs: number, limit: number): Promise<readonly string[]>;
  beyond(session: SqlSession, queue: string, maxCount: number, limit: number): Promise<readonly string[]>;
}

/** The application's transaction that a push runs in. */
export interface CallersTransaction {
  /** The same object for each push in this transaction. */
  readonly id: object;
  /** Runs work on one of the queue's own connections. */
  readonly outside: <T>(work: (session: SqlSession) => Promise<T>) => Promise<T>;
}

export interface InsertOptions {
  /** The queues whose workers are notified in the same step, where the database has notifications. */
  readonly tell?: Iterable<string>;
  /** Set in the caller's transaction. MySQL and MariaDB then wait for a lock as long as the caller's session does. */
  readonly caller?: CallersTransaction;
  /** PostgreSQL's longest wait for a unique key that an open transaction holds. Defaults to 25 ms. */
  readonly lockWaitMs?: number;
}

/** Statements on the failed store. `seq` rises with each failed job. */
export interface FailedJobsDialect {
  /** Rows before `seq`, newest first, of one queue or of all. */
  list(session: SqlSession, queue: string | null, seq: number, limit: number): Promise<readonly SqlRow[]>;
  find(session: SqlSession, id: string): Promise<SqlRow | null>;
  /** The `seq` of the newest failed job, or 0. */
  last(session: SqlSession): Promise<number>;
  /** The `seq` of the oldest failed jobs in a range. */
  oldest(session: SqlSession, range: FailedRange): Promise<readonly number[]>;
  /** Moves jobs back to their queues in one transaction, oldest first. A job whose unique key is held stays failed. */
  retry(session: SqlSession, seqs: readonly number[]): Promise<RetriedBatch>;
  forget(session: SqlSession, id: string): Promise<boolean>;
  /** Deletes up to `limit`, of one queue or of all, and says how many. */
  flush(session: SqlSession, queue: string | null, limit: number): Promise<number>;
}

export interface BrowsePosition {
  readonly queue: string;
  readonly state: JobState;
  /** Rows after this one. */
  readonly seq: number;
  readonly limit: number;
}

/** Statements that look at single jobs. A row's `state` is the one by time. */
export interface BrowseDialect {
  list(session: SqlSession, position: BrowsePosition): Promise<readonly SqlRow[]>;
  find(session: SqlSession, queue: string, id: string): Promise<SqlRow | null>;
  remove(session: SqlSession, queue: string, id: string): Promise<boolean>;
  promote(session: SqlSession, queue: string, id: string): Promise<boolean>;
}

/** How workers are told of work where the database passes that on. */
export interface HintDialect {
  readonly channel: string;
  /** Within a transaction it is passed on at the commit. */
  send(session: SqlSession, queue: string): Promise<void>;
}

/** All that differs by SQL flavour. Each method runs on one connection, and is one step where it writes. */
export interface SqlDialect {
  readonly name: 'sqlite' | 'postgresql' | 'mysql';
  readonly failed: FailedJobsDialect;
  readonly prune: PruneDialect;
  readonly browse: BrowseDialect;
  /** null where the database passes on nothing. */
  readonly hint: HintDialect | null;
  /**
   * Stores jobs in order; false for one whose unique key is taken. Fails as `locked` instead of waiting long for a key.
   * Throws `UnserializableJobException`, and stores nothing, if a job is too large for the server.
   */
  insert(session: SqlSession, jobs: readonly NewJob[], options?: InsertOptions): Promise<readonly boolean[]>;
  /**
   * Brings a bounded number of due rows back and leases up to `limit` ready ones: queues in the order in which they are
   * named, each in its own order. An error after something was leased ends the step with what is leased by then.
   */
  reserve(session: SqlSession, request: ReserveRequest): Promise<readonly SqlRow[]>;
  /** Of one queue; null where the two stay apart (ADR 0026). */
  readonly next: NextStep | null;
  /**
   * Settles in order; false for one whose reservation no longer holds its row. No receipt comes twice. Fails as `locked`
   * instead of waiting long for a row.
   */
  settle(session: SqlSession, settlements: readonly FencedSettlement[]): Promise<readonly boolean[]>;
  count(session: SqlSession, queue: string): Promise<CountRow>;
  queues(session: SqlSession): Promise<readonly string[]>;
  /** Discards up to `limit` ready or delayed jobs and says how many. */
  clear(session: SqlSession, queue: string, limit: number): Promise<number>;
  pause(session: SqlSession, queue: string): Promise<void>;
  resume(session: SqlSession, queue: string): Promise<void>;
  /** Returns the quoted schema of the tables, or null if they do not exist. Only PostgreSQL has a search path. */
  schemaOfTables?(session: SqlSession): Promise<string | null>;
  /** What shows whether the user may do what a role needs. */
  readonly grants: readonly GrantProbe[];
  /** The database's clock, in milliseconds since 1970. */
  now(session: SqlSession): Promise<number>;
  /** Version of the tables. Fails where there are none. */
  schemaVersion(session: SqlSession): Promise<number>;
  /** Version of the tables, 0 where there are none. */
  presentVersion(session: SqlSession): Promise<number>;
  /** Runs a migration while no other process runs one, all or none where the database can. */
  exclusively<T>(session: SqlSession, work: () => Promise<T>): Promise<T>;
  /**
   * What is to run once before anything else, on a database that is the queue's alone (`owned`) or the application's;
   * null for nothing.
   */
  preparation(owned: boolean): ((session: SqlSession) => Promise<void>) | null;
  /** What a connection of the application should be set to and is not, or null. */
  advice(session: SqlSession): Promise<string | null>;
  /** Whether what was committed outlives a crash, by the settings of the server. For whoever looks after it. */
  durability(session: SqlSession): Promise<readonly Finding[]>;
  /** Warnings about the rest of the server's state, such as old snapshots and public grants. */
  hazards(session: SqlSession): Promise<readonly Finding[]>;
  classify(error: unknown): SqlFailure;
}

/** A statement as a dialect's drivers take it, and the name of the value that stands at each place. */
export interface Statement {
  readonly sql: string;
  readonly names: readonly string[];
}

/** What every dialect can say, in its own words. */
export type StatementName = Exclude<keyof typeof SQLITE_STATEMENTS, `prune${string}`>;

export type StatementValues = { readonly [name: string]: SqlValue };

/** The statements of a dialect on an application's tables. */
export function statementsOn<Name extends string>(
  sources: { readonly [N in Name]: Statement },
  tables: TableNames,
): { readonly [N in Name]: Statement } {
  const entries = Object.entries<Statement>(sources).map(([name, { sql, names }]) => [
    name,
    { sql: withTableNames(sql, tables), names },
  ]);
  return Object.fromEntries(entries) as { readonly [N in Name]: Statement };
}

/** Runs a statement and says how many rows it changed. */
export function run(
  session: SqlSession,
  statement: Statement,
  values: StatementValues = {},
): Promise<number> {
  return session.run(statement.sql, placed(statement, values));
}

export function all(
  session: SqlSession,
  statement: Statement,
  values: StatementValues = {},
): Promise<readonly SqlRow[]> {
  return session.all(statement.sql, placed(statement, values));
}

export async function first(
  session: SqlSession,
  statement: Statement,
  values: StatementValues = {},
): Promise<SqlRow | null> {
  const [row] = await all(session, statement, values);
  return row ?? null;
}

/** A list of rows in both forms that statements take: an array for PostgreSQL, and JSON for the others. */
export function seqList(seqs: readonly number[]): StatementValues {
  return { seqs, given: JSON.stringify(seqs) };
}

function placed({ names }: Statement, values: StatementValues): SqlValue[] {
  return names.map((name) => {
    const value = values[name];
    if (value === undefined)
      throw new TypeError(`A statement of the queue expected a value for :${name}, came none.`);
    return value;
  });
}
