import { asConfigurationError, endsMysqlConnection } from '../dialects/driver-errors.js';
import type { SqlRow, SqlValue } from './sql-executor.js';
import type { Statements } from './transaction.js';
import type { PooledDriver } from './pooled/pooled-driver.js';

/** How long a statement waits for a row that another transaction holds, in seconds. */
const LOCK_WAIT_SECONDS = 1;

/** A connection of mysql2, or of mariadb/callback, as far as it is used here. */
interface MysqlConnection {
  /** Of mysql2 alone. */
  readonly config?: { readonly typeCast?: unknown };
  query(
    options: object,
    values: unknown[],
    done: (error: Error | null, result: MysqlResult | readonly SqlRow[]) => void,
  ): void;
}

interface MysqlResult {
  readonly affectedRows: number;
}

/** The shape of the answers, whatever the application chose for its own queries. */
const SHAPE = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  bigIntAsNumber: true,
};

/** How a client is told to read values in its own way. A function is dear, but nothing else displaces one in mysql2. */
function typeCastOf({ config }: MysqlConnection): unknown {
  if (config === undefined) return null;
  return typeof config.typeCast === 'function' ? (_column: unknown, cast: () => unknown) => cast() : true;
}

/** MySQL and MariaDB through mysql2 or mariadb. Both bind an array as the list in `in (?)`. */
export const mysqlDriver: PooledDriver = {
  begin: () => 'begin',
  statements: (raw) => mysqlStatements(raw as MysqlConnection),
  async setUp({ run }, silenceMs) {
    await run('set session transaction isolation level read committed');
    // A definite mode: strict, so that nothing is cut to fit, and with backslash escapes, which mysql2 counts on.
    await run(
      `set session sql_mode = 'STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION', session innodb_lock_wait_timeout = ${LOCK_WAIT_SECONDS}` +
        // To MySQL, which has no such setting, this is a comment.
        ` /*M! , session idle_transaction_timeout = ${Math.ceil(silenceMs / 1_000)} */`,
    );
  },
  endsConnection: endsMysqlConnection,
};

function mysqlStatements(connection: MysqlConnection): Statements {
  const typeCast = typeCastOf(connection);
  const query = (sql: string, values: readonly SqlValue[] = []): Promise<MysqlResult | readonly SqlRow[]> =>
    new Promise((resolve, reject) => {
      connection.query({ sql, typeCast, ...SHAPE }, values.map(bindable), (error, result) => {
        if (error === null || error === undefined) resolve(result);
        else reject(asConfigurationError(error) ?? error);
      });
    });
  return {
    async run(sql, values) {
      const result = await query(sql, values);
      return isRows(result) ? result.length : result.affectedRows;
    },
    async all(sql, values) {
      const result = await query(sql, values);
      return isRows(result) ? result : [];
    },
  };
}

function isRows(result: MysqlResult | readonly SqlRow[]): result is readonly SqlRow[] {
  return Array.isArray(result);
}

/** Both drivers know bytes as a Buffer only. */
function bindable(value: SqlValue): unknown {
  return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.byteLength) : value;
}
