import type { Statements } from '../transaction.js';

/** What differs between the client libraries, on one of their raw connections. */
export interface PooledDriver {
  /**
   * Opens a transaction in which each statement sees what was committed before it. By this or by `setUp()` the server ends one
   * that hears nothing for `silenceMs`: the rows that a frozen or vanished worker has locked would be nobody's for hours.
   * MySQL cannot; MariaDB can.
   */
  begin(silenceMs: number): string;
  statements(raw: object, isInTransaction: () => boolean): Statements;
  /** Settings of a connection of the queue's own; run once for each. */
  setUp(statements: Statements, silenceMs: number): Promise<void>;
  /**
   * Has a connection plan its prepared statements anew, from time to time; absent where it keeps no plans. A plan is made for
   * the size that a table has then, and a queue is often empty one second and holds a million jobs some seconds later:
   * the server's own statistics, which would have it plan anew, come a minute behind.
   */
  readonly forgetPlans?: string | undefined;
  /** Whether a connection is of no more use after this error of a statement. */
  endsConnection(error: unknown): boolean;
}
