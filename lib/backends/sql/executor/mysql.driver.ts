import { asConfigurationError, endsMysqlConnection } from '../dialects/driver-errors.js';
import type { ServerProtocol } from './server.executor.js';
import type { SqlRow, SqlValue, Statements } from './sql-executor.js';
import { withoutOption } from './without-option.js';

/** How long a statement waits for a row that another transaction has locked, in seconds. */
const LOCK_WAIT_SECONDS = 1;

/** The capability flag MARIADB_CLIENT_STMT_BULK_OPERATIONS. */
const BULK_OPERATIONS = 1n << 34n;

/** The error of a server that has reached max_prepared_stmt_count. */
const TOO_MANY_PREPARED = 1_461;

/** A connection of mysql2 or of mariadb/callback. */
interface MysqlConnection {
  /** Only mysql2 has it. */
  readonly config?: { readonly typeCast?: unknown };
  query(options: object, values: unknown[], done: (error: Error | null, result: MysqlResult) => void): void;
  /** Only mariadb has these two. */
  readonly info?: { readonly clientCapabilities?: bigint };
  batch(options: object, rows: readonly unknown[], done: (error: Error | null) => void): void;
}

type MysqlResult = { readonly affectedRows: number } | SqlRow[];

/** The shape of the values and the results, whatever the application chose for its own queries. */
const SHAPE = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  // Only mariadb has these.
  bigIntAsNumber: true,
  checkNumberRange: false,
  metaAsArray: false,
};

/** The server's defaults, its init_connect and the application's hooks may each have chosen something else. */
const SETTINGS = [
  // Without these, a statement or a commit leaves a transaction open, and later writes are never committed.
  'session autocommit = 1',
  "session completion_type = 'NO_CHAIN'",
  // A server can ignore the character set of the login.
  'names utf8mb4 collate utf8mb4_general_ci',
  // Strict mode keeps values from being truncated. Setting the mode also turns on backslash escapes, which mysql2 needs.
  "session sql_mode = 'STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION'",
  // These would cut results short, reject statements or let a unique key be stored twice. `default` is the server's value.
  'session sql_select_limit = 18446744073709551615',
  'session sql_big_selects = 1',
  'session sql_safe_updates = 0',
  'session unique_checks = 1',
  `session innodb_lock_wait_timeout = ${LOCK_WAIT_SECONDS}`,
];

export function mysqlProtocol(idleTimeoutMs: number, readOnlyCheck: string): ServerProtocol {
  return {
    begin: 'begin',
    async setUp(raw) {
      const { run } = mysqlStatements(raw);
      await run('set session transaction isolation level read committed');
      // MariaDB then frees the rows of a frozen worker. MySQL has no such setting, and reads this as a comment.
      const timeout = `/*M! , session idle_transaction_timeout = ${Math.ceil(idleTimeoutMs / 1_000)} */`;
      await run(`set ${SETTINGS.join(', ')} ${timeout}`);
    },
    readOnlyCheck: () => readOnlyCheck,
    statements: mysqlStatements,
    endsConnection: endsMysqlConnection,
  };
}

/** Statements on a connection of mysql2 or mariadb. Both expand an array to the list in `in (?)`. */
export function mysqlStatements(raw: object): Statements {
  const connection = raw as MysqlConnection;
  const typeCast = defaultTypeCast(connection);
  const query = (sql: string, values: readonly SqlValue[] = []): Promise<MysqlResult> =>
    new Promise((resolve, reject) => {
      // A custom format would not fill in the queue's placeholders.
      withoutOption(connection.config, 'queryFormat', () =>
        connection.query({ sql, typeCast, ...SHAPE }, values.map(bindable), (error, result) => {
          if (error) reject(asConfigurationError(error) ?? error);
          else resolve(result);
        }),
      );
    });
  return {
    async run(sql, values) {
      const result = await query(sql, values);
      return Array.isArray(result) ? result.length : result.affectedRows;
    },
    async all(sql, values) {
      const result = await query(sql, values);
      return Array.isArray(result) ? result : [];
    },
    runBulk: hasBulkProtocol(connection) ? (sql, rows) => runBulk(connection, sql, rows) : undefined,
  };
}

/** MySQL and some proxies lack the protocol, and an application can turn it off. `batch()` then sends each row by itself. */
function hasBulkProtocol({ info }: MysqlConnection): boolean {
  return ((info?.clientCapabilities ?? 0n) & BULK_OPERATIONS) !== 0n;
}

function runBulk(connection: MysqlConnection, sql: string, rows: readonly unknown[]): Promise<boolean> {
  return new Promise((resolve, reject) => {
    connection.batch({ sql, ...SHAPE, fullResult: false }, rows, (error) => {
      if (!error) resolve(true);
      else if (Reflect.get(error, 'errno') === TOO_MANY_PREPARED) resolve(false);
      else reject(asConfigurationError(error) ?? error);
    });
  });
}

/** Restores the driver's own parsing of values. A function is slow, but nothing else overrides a function in mysql2. */
function defaultTypeCast({ config }: MysqlConnection): unknown {
  if (config === undefined) return null;
  return typeof config.typeCast === 'function' ? (_column: unknown, cast: () => unknown) => cast() : true;
}

/** Both drivers accept bytes only as a Buffer. */
function bindable(value: SqlValue): unknown {
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.byteLength) : value;
}
