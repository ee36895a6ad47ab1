import type { ReadOnlyWatch } from '../../../contract/index.js';
import { NO_PASSWORD_ADVICE } from '../../../internal/password.js';

/** PostgreSQL binds a list as an array. MySQL expands it to the values of `in (?)`. */
export type SqlValue = string | number | null | Uint8Array | readonly (string | number | null)[];

/** A row as the driver returns it, by column name. */
export type SqlRow = { readonly [column: string]: unknown };

/** Statements on one connection. Values are bound, and never written into the text. */
export interface SqlSession {
  /** On a connection of the queue to PostgreSQL, the identity of the database at the login. */
  readonly server?: unknown;
  /** Runs a statement and returns the number of rows that it changed. */
  run(sql: string, values?: readonly SqlValue[]): Promise<number>;
  /** Only `SharedReads` needs the names of the values. */
  all(sql: string, values?: readonly SqlValue[], names?: readonly string[]): Promise<readonly SqlRow[]>;
  /**
   * Runs an insert for all rows as one statement, with the bulk protocol of MariaDB. Returns false, and has run nothing, if
   * the server has no room for another prepared statement.
   */
  readonly runBulk?: ((sql: string, rows: readonly (readonly SqlValue[])[]) => Promise<boolean>) | undefined;
  /** Applies all statements of the work or none. In the application's transaction, it only runs the work (ADR 0033). */
  atomically<T>(work: () => Promise<T>): Promise<T>;
}

export interface SessionOptions {
  readonly acquireTimeoutMs: number;
  /** A settlement does not wait for the ping after a freeze. `FreezeWatch` says why. */
  readonly isSettlement?: boolean | undefined;
}

/** How the backend reaches a database. */
export interface SqlExecutor {
  /** The connection object of the MikroORM that the database came from, if any. */
  readonly ormConnection?: unknown;
  /** SQLite has none. */
  readonly readOnlyWatch?: ReadOnlyWatch;
  /**
   * Runs work on one connection, outside any transaction of the application. If there is no connection in time, it
   * rejects with `AcquireFailed` and the work never runs.
   */
  session<T>(options: SessionOptions, work: (session: SqlSession) => Promise<T>): Promise<T>;
  /** Closes the sockets that no work is using. Later work opens new ones. */
  closeIdle?(): void;
  /** Closes the connections that this executor opened. */
  close(): Promise<void>;
}

/**
 * There was no connection for the work. The reason is `held` when the application has the only one, `timeout` when none
 * was free or open in time, and `lost` when none can be opened.
 */
export class AcquireFailed extends Error {
  override readonly name = 'AcquireFailed';

  constructor(
    readonly reason: 'held' | 'timeout' | 'lost',
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** Whether all connections were busy. The work never ran, so it can be retried. */
export function waitedInVain(error: unknown): error is AcquireFailed {
  return error instanceof AcquireFailed && error.reason !== 'lost';
}

/** What to do about a failure to connect, by its code and message. The first match applies. */
const ADVICE: readonly (readonly [RegExp, string])[] = [
  [/^the password function/, NO_PASSWORD_ADVICE],
  [
    /RSA public key/,
    'Use TLS: add sslmode=verify-full to the URL, or sslmode=require for a self-signed certificate. On a network that you ' +
      'trust, you can add allowPublicKeyRetrieval=true instead.',
  ],
  [/mysql_clear_password|plugin dialog/, 'This login method needs TLS. Add sslmode=verify-full to the URL.'],
  [
    /ALTNAME|TLS_IDENTITY|does not match certificate/i,
    'Connect with a host name that the certificate lists, or use sslmode=verify-ca in the URL to skip the name check.',
  ],
  [
    /self.signed|unable to (verify|get)/i,
    "The server's certificate is not trusted, or is for another host. To trust its CA, set `ssl: { ca }`, NODE_EXTRA_CA_CERTS " +
      'or ?sslrootcert=<CA file> in the URL. To skip the check, use ?sslmode=require. `ssl` and DB_SSL win over the URL.',
  ],
  [/not support (SSL|secure)|SSL_DISABLED/i, 'Enable TLS on the server, or turn it off for this connection.'],
  [/no encryption|SSL off|insecure transport/i, 'If the server needs TLS, add sslmode=require to the URL.'],
  [/28P01|28000|ACCESS_DENIED|password/, 'Check the user and the password, which a URL must percent-encode.'],
  [/3D000|ER_BAD_DB/, 'Create the database, or correct its name.'],
  [/SQLITE_(FULL|IOERR)|53100|No space left/, 'Check whether its disk is full, or has reached a quota.'],
  [/SQLITE/, 'Check the path and the permissions of the file.'],
  [/ECONN|ENOTFOUND|EAI_|ETIMEDOUT|UNREACH|ENOENT/, 'Check the host and the port, and that the server runs.'],
];

/** Returns the error for a failure to connect. Its message gives the cause, and the fix if that is known. */
export function cannotConnect(cause: unknown): AcquireFailed {
  const { code, message = cause } = Object(cause) as { code?: unknown; message?: unknown };
  const reason = [code, message].filter(Boolean).join(': ');
  const advice = ADVICE.find(([pattern]) => pattern.test(reason))?.[1] ?? '';
  const text = `Could not connect to the database (${reason}). ${advice}`;
  return new AcquireFailed('lost', text.trimEnd(), { cause });
}

/** Statements on one connection, without transactions. */
export type Statements = Pick<SqlSession, 'run' | 'all' | 'runBulk'>;

/** Returns a session whose `atomically()` opens a transaction. No one else may use the connection meanwhile. */
export function withTransactions(
  { run, all, runBulk }: Statements,
  begin: string,
  server?: unknown,
): SqlSession {
  let isOpen = false;
  return {
    server,
    run,
    all,
    runBulk,
    async atomically(work) {
      if (isOpen) return work();
      await run(begin);
      isOpen = true;
      try {
        const result = await work();
        await run('commit');
        return result;
      } catch (error) {
        // The database may have rolled back already, and the first error is the one that matters.
        await run('rollback').catch(() => undefined);
        throw error;
      } finally {
        isOpen = false;
      }
    },
  };
}
