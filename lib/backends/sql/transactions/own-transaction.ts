import { isNameMismatch } from '../dialects/driver-errors.js';
import { endTurns } from '../dialects/mysql-key-turns.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import type { SqlDialect } from '../dialects/sql-dialect.js';
import { preparingInTransactions } from '../executor/pg.driver.js';
import type { SqlSession } from '../executor/sql-executor.js';
import type { SqlClient } from '../sql-client.js';
import { type AdaptedTransaction, notInTransaction } from './client-adapters.js';

/**
 * Runs a transaction whose locks other workers wait for. On MySQL, the server ends it if its worker is frozen for `idleMs`.
 * The work may run twice.
 */
export async function inLockingTransaction<T>(
  session: SqlSession,
  dialect: SqlDialect,
  idleMs: number,
  work: (session: SqlSession) => Promise<T>,
): Promise<T> {
  // MariaDB has a timeout for idle transactions on every connection. MySQL has only one for idle connections.
  const setsTimeout = dialect instanceof MysqlDialect && !(await dialect.server.isMariadb(session));
  if (setsTimeout) await session.run(`set session wait_timeout = ${Math.ceil(idleMs / 1_000)}`);
  const inside = dialect.name === 'postgresql' ? preparingInTransactions(session) : session;
  const attempt = (): Promise<T> => session.atomically(() => work(inside));
  try {
    return await attempt();
  } catch (error) {
    // A pooler shares its sessions. The transaction was rolled back, and no statement gets a name from now on.
    if (isNameMismatch(error)) return await attempt();
    // An `OwnTransaction` sends nothing after a failed statement, so a push in it could not end its turns.
    if (dialect instanceof MysqlDialect) await endTurns(session, dialect.server);
    throw error;
  } finally {
    // A failure here has ended the connection, and must not hide what was committed.
    if (setsTimeout) await session.run('set session wait_timeout = default').catch(() => undefined);
  }
}

/**
 * An open transaction on one of the queue's connections, as the `transaction` option of a push. It needs none of the checks and
 * savepoints that protect the application's transaction, because any failed statement rolls all of it back.
 */
export class OwnTransaction implements AdaptedTransaction {
  readonly connection = this;
  readonly statements: SqlSession;
  readonly afterCommit: (() => void)[] = [];
  #failure: { readonly error: unknown } | undefined;
  #hasEnded = false;

  constructor(
    readonly client: SqlClient,
    session: SqlSession,
  ) {
    this.statements = {
      run: (sql, values) => this.#send(() => session.run(sql, values)),
      all: (sql, values) => this.#send(() => session.all(sql, values)),
      atomically: (work) => work(),
    };
  }

  readonly isOpen = (): boolean => !this.#hasEnded;

  readonly onCommit = (callback: () => void): void => void this.afterCommit.push(callback);

  /** Rejects all later statements. It throws the error of a failed one, even if the push has caught that. */
  end(): void {
    this.#hasEnded = true;
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** After a deadlock, MySQL has rolled back, and would commit each later statement by itself. */
  async #send<T>(statement: () => Promise<T>): Promise<T> {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#hasEnded) throw notInTransaction();
    try {
      return await statement();
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }
}

export function isOwnTransaction(client: SqlClient, transaction: unknown): transaction is OwnTransaction {
  return transaction instanceof OwnTransaction && transaction.client === client;
}
