// The table into which other programs insert jobs. Only the SQL backend has one.
import type { Finding } from '../diagnosis.js';
import type { StoredFailedJob } from '../optional/failed-jobs.js';
import type { QueueBackend } from '../queue-backend.js';
import type { Failure } from '../settlement.js';

/** The columns that a producer sets. None has been validated. */
export interface InboxColumns {
  readonly name: string;
  /** It is also null if it is too large to be read. */
  readonly args: string | null;
  readonly queue: string | null;
  /** Seconds since 1970. */
  readonly runAt: number | null;
  readonly priority: string | null;
  readonly uniqueKey: string | null;
  readonly metadata: string | null;
  /** It is also null if the table lacks the column. */
  readonly onDuplicate: string | null;
}

export interface ListedRow {
  readonly id: string;
  /** The size of `args`. */
  readonly bytes: number;
}

/** Its times are milliseconds since 1970 on the database's clock. */
export interface InboxRow extends ListedRow {
  readonly columns: InboxColumns;
  readonly now: number;
  readonly insertedAt: number;
  /** When a worker first lacked the code for the row, or null if none has. */
  readonly graceFrom: number | null;
}

export interface InboxPage {
  /** In the order of their ids. */
  readonly rows: readonly ListedRow[];
  readonly hasMore: boolean;
}

/** A null leaves that time as it is. */
interface RowPostponement {
  readonly graceFrom: number | null;
  /** For this long, no worker takes the row. */
  readonly retryInMs: number | null;
}

/** The failed job that replaces a row. */
export interface RowFailure {
  readonly job: { readonly id: string; readonly class: string; readonly queue: string };
  readonly failure: Failure;
}

export type RowOutcome = { readonly row: InboxRow } & (
  | { readonly action: 'push' }
  | ({ readonly action: 'postpone' } & RowPostponement)
  | ({ readonly action: 'fail' } & RowFailure)
);

export interface DueRowsQuery {
  readonly names: readonly string[];
  readonly queues: readonly string[];
  readonly graceMs: number;
  readonly limit: number;
}

/** The rows that have one value in the column `queue`, which need not be a valid name. */
export interface InboxCounts {
  readonly queue: string | null;
  readonly ready: number;
  readonly postponed: number;
  readonly oldestSeconds: number;
}

export interface InboxTable {
  /** Whether the connection has the option `inbox`. Without it, the table may be missing. */
  readonly isEnabled: boolean;
  /** Lists the first committed rows that have one of the names and were never postponed. It locks nothing. */
  listNew(names: readonly string[], limit: number): Promise<InboxPage>;
  /**
   * Lists the postponed rows that have one of the names and are due. It adds the rows of `queues` that have another name, if their
   * grace is over or has not begun. A row without a queue belongs to `default`.
   */
  listDue(query: DueRowsQuery): Promise<InboxPage>;
  /**
   * Locks the listed rows up to the first one that is gone or locked, so no row can overtake an earlier one. It then applies the
   * outcomes of `decide` and commits them together with whatever `decide` has pushed in `transaction`. It may call `decide` again
   * after a rollback. If the database does not delete a row, it commits nothing and rejects.
   */
  take<Outcome extends RowOutcome>(
    rows: readonly ListedRow[],
    decide: (rows: readonly InboxRow[], transaction: unknown) => Promise<readonly Outcome[]>,
  ): Promise<readonly Outcome[]>;
  /** Postpones rows without reading them. */
  postpone(rows: readonly ListedRow[], ms: number): Promise<void>;
  /** Call the returned function if the poll leaves no row with these names. It waits until there may be new ones. */
  beforePoll(names: readonly string[]): (signal: AbortSignal) => Promise<void>;
  /**
   * Names the policies of the table, or returns null if it has no row-level security. With a `problem`, this user can convert no
   * row. With a `warning`, it may miss some.
   */
  checkRowSecurity(): Promise<Finding | null>;
  /** Yields all committed rows. A large row has a page to itself. It locks nothing. */
  read(): AsyncIterable<readonly InboxRow[]>;
  /** Waits for the locks of the rows, deletes those that are still there, and returns their ids. Rejects if one stays. */
  remove(ids: readonly string[]): Promise<string[]>;
  /** Returns the row that a failed job holds, or null. It has the queue of the failed job, and the time of the failure. */
  rowOfFailedJob(stored: StoredFailedJob): InboxRow | null;
  /** Reads all waiting rows. */
  count(): Promise<readonly InboxCounts[]>;
}

export function inboxTableOf(
  backend: QueueBackend & { readonly inboxTable?: InboxTable },
): InboxTable | null {
  return backend.inboxTable ?? null;
}
