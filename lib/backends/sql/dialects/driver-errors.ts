import { QueueConfigurationException } from '../../../contract/index.js';

/** What the error of a statement means. */
export type SqlFailure =
  /** Not applied, because another connection holds a lock. It is worth retrying for a while. */
  | 'locked'
  /** Not applied, because of a transient error. */
  | 'refused'
  /** Not applied, because the database cannot be reached. */
  | 'unreachable'
  /** It may or may not have been applied. */
  | 'unknown'
  /** A table or column is missing. */
  | 'schema'
  /** Not applied, because the user lacks a permission. */
  | 'forbidden'
  /** The statement or its data is invalid. */
  | 'invalid';

/** By SQLSTATE (appendix A of PostgreSQL's manual). The first match wins. */
const BY_STATE: readonly (readonly [state: RegExp, failure: SqlFailure])[] = [
  // serialization_failure, deadlock_detected, lock_not_available
  [/^(40001|40P01|55P03)$/, 'locked'],
  // undefined_table, undefined_column, invalid_schema_name
  [/^(42P01|42703|3F000)$/, 'schema'],
  // insufficient_privilege
  [/^42501$/, 'forbidden'],
  // Connection exceptions, shutdowns, the timeouts that end a session, and statement_completion_unknown
  [/^(08|57P|25P0[34]$|40003$)/, 'unknown'],
  // Resources, cancellation, read-only servers, system and internal errors, and outdated prepared statements
  [/^(53|57|25006$|58|XX|0A000$|26000$|42P05$)/, 'refused'],
  // The statement or its data is wrong, a trigger rejects it, or the caller's transaction has failed or ended
  [/^(21|22|23|25P0[12]$|27|3B|42|44|54|P0)/, 'invalid'],
];

/** Returns the SQLSTATE of an error that the server sent, or null for any other error. */
function stateOf(error: unknown): string | null {
  return error instanceof Error && 'severity' in error && 'code' in error ? String(error.code) : null;
}

/**
 * ERROR rolls the statement back. FATAL and PANIC end the session at any moment, even after a commit. The server translates
 * these words, so an unlisted code with another severity has an unknown outcome.
 */
function classifyState(state: string, severity: unknown): SqlFailure {
  // cannot_connect_now
  if (state === '57P03') return 'unreachable';
  if (severity === 'FATAL' || severity === 'PANIC') return 'unknown';
  const listed = BY_STATE.find(([pattern]) => pattern.test(state))?.[1];
  return listed ?? (severity === 'ERROR' ? 'refused' : 'unknown');
}

/** Returns what an error of pg means for its statement. */
export function classifyPostgresql(error: unknown): SqlFailure {
  if (!(error instanceof Error)) return 'invalid';
  const state = stateOf(error);
  if (state !== null) return classifyState(state, Reflect.get(error, 'severity'));
  // pg's own errors have no code. The message shows whether the client broke before or after it sent the statement.
  if (/not queryable/i.test(error.message)) return 'unreachable';
  if ('code' in error && typeof error.code === 'string') return 'unknown';
  return /connection|terminated|timeout/i.test(error.message) ? 'unknown' : 'invalid';
}

/**
 * Whether a connection must be replaced after this error. A new one may reach the new primary instead of a read-only
 * server (25006), and has no prepared statements from before a migration (0A000).
 */
export function endsPostgresqlConnection(error: unknown): boolean {
  const state = stateOf(error);
  if (state === null || state === '25006' || state === '0A000') return true;
  return ['unknown', 'unreachable'].includes(classifyPostgresql(error));
}

/** Whether the session already has a statement that the client has not prepared, or lacks one that it has. */
export function isNameMismatch(error: unknown): boolean {
  const state = stateOf(error);
  return state === '42P05' || state === '26000';
}

/** The table, the server, the transaction or InnoDB is read-only, as on a former primary after a failover. */
const READ_ONLY = [1036, 1290, 1792, 1836, 1874];

/** The binary log is in statement format, and this statement can only be logged as rows. */
const NEEDS_ROW_FORMAT = [1663, 1665, 1666];

/** A column of an index is longer than the table's row format allows. */
const KEY_TOO_LONG = [1071, 1709];

/** Returns MySQL's error for a row that stays locked. A named lock that is taken causes none. */
export function lockTimeout(message: string): Error {
  return Object.assign(new Error(message), { errno: 1205, sqlState: 'HY000', code: 'ER_LOCK_WAIT_TIMEOUT' });
}

/** MariaDB reports a timeout or a deadlock under this number if it was waiting for the AUTO-INC lock of a table. */
export const AUTOINC_READ_FAILED = 1467;

/** By error number (the same in MySQL and MariaDB below 1900), where the class of the SQLSTATE would mislead. */
const BY_NUMBER: ReadonlyMap<number, SqlFailure> = new Map<number, SqlFailure>([
  // Changed since it was read (innodb_snapshot_isolation), lock wait timeout, deadlock, wait aborted, nowait
  ...[1020, 1205, 1213, 1689, 3572, AUTOINC_READ_FAILED].map((number) => [number, 'locked'] as const),
  // Too many connections, the limits of a user, interrupted, statement timeouts
  ...[1040, 1203, 1226, 1317, 1461, 1969, 3024].map((number) => [number, 'refused'] as const),
  // Values that do not fit their column, collations that do not match, a violated check
  ...[1265, 1267, 1270, 1271, 1300, 1364, 1366, 1869, 3819, 3854, 3988].map(
    (number) => [number, 'invalid'] as const,
  ),
  // No such table, column, database or index
  ...[1049, 1054, 1146, 1176].map((number) => [number, 'schema'] as const),
  ...[1044, 1142, 1143, 1227, 1370].map((number) => [number, 'forbidden'] as const),
  // A failed commit or binary log, connection killed, disconnected by the server
  ...[1026, 1180, 1181, 1598, 1927, 3100, 4031].map((number) => [number, 'unknown'] as const),
]);

/** By the class of the SQLSTATE. After an error of any other class, the server has rolled the statement back. */
const BY_CLASS: readonly (readonly [state: RegExp, failure: SqlFailure])[] = [
  [/^08/, 'unknown'],
  [/^40/, 'locked'],
  // The statement or its data is wrong, or a trigger rejects it
  [/^(21|22|23|42|44|45)/, 'invalid'],
];

interface ServerError {
  readonly errno: number;
  readonly sqlState: string;
  readonly fatal?: unknown;
}

/** Network errors have lower numbers than server errors, and the mariadb driver's own errors have higher ones. */
function isServerError(error: unknown): error is ServerError {
  if (!(error instanceof Error)) return false;
  const { errno, sqlState } = error as { errno?: unknown; sqlState?: unknown };
  return typeof errno === 'number' && errno >= 1_000 && errno < 40_000 && typeof sqlState === 'string';
}

function classifyServerError({ errno, sqlState, fatal }: ServerError): SqlFailure {
  const listed = BY_NUMBER.get(errno) ?? BY_CLASS.find(([pattern]) => pattern.test(sqlState))?.[1];
  return listed ?? (fatal === true ? 'unknown' : 'refused');
}

/** How mysql2 and mariadb report a connection that broke before anything was sent. */
const NEVER_SENT = /closed state|connection (is |has been )?closed|new commands/i;

/** Returns what an error of mysql2 or mariadb means for its statement. */
export function classifyMysql(error: unknown): SqlFailure {
  if (isServerError(error)) return classifyServerError(error);
  if (!(error instanceof Error)) return 'invalid';
  if (NEVER_SENT.test(error.message)) return 'unreachable';
  if ('fatal' in error && error.fatal === true) return 'unknown';
  if ('code' in error && typeof error.code === 'string') return 'unknown';
  return 'invalid';
}

/** Whether a connection must be replaced after this error. A new one may reach the new primary instead of a read-only server. */
export function endsMysqlConnection(error: unknown): boolean {
  if (!isServerError(error) || error.fatal === true) return true;
  return READ_ONLY.includes(error.errno) || classifyServerError(error) === 'unknown';
}

/** Whether a server rejected a write because it, or the transaction, is read-only. */
export function isReadOnly(error: unknown): boolean {
  const { code, errno } = Object(error);
  return code === '25006' || READ_ONLY.includes(errno);
}

/**
 * Whether row-level security rejected a statement. PostgreSQL uses the same code for a missing grant, and translates its messages.
 * An error in the application's transaction has only the message.
 */
export function isRowSecurity(error: unknown): boolean {
  const { code, routine, message } = Object(error);
  return code === '42501' && (routine === 'ExecWithCheckOptions' || /row-level security/.test(message));
}

/** Returns the exception for an error that only a change of the server's settings can fix, or else null. */
export function asConfigurationError(error: unknown): QueueConfigurationException | null {
  if (!isServerError(error)) return null;
  if (KEY_TOO_LONG.includes(error.errno)) {
    return new QueueConfigurationException(
      `sql(): the row format of the queue's tables is too small for their indexes (error ${error.errno}). Set ` +
        'innodb_default_row_format to dynamic, run `alter table … row_format = dynamic` on the table of jobs, and migrate again.',
    );
  }
  if (!NEEDS_ROW_FORMAT.includes(error.errno)) return null;
  return new QueueConfigurationException(
    `sql(): the database has binlog_format = STATEMENT and cannot log the queue's writes (error ${error.errno}), because ` +
      "they use READ COMMITTED. Set binlog_format to ROW or MIXED in the server's configuration.",
  );
}

export function isDuplicateKey(error: unknown): boolean {
  return stateOf(error) === '23505' || (error instanceof Error && 'errno' in error && error.errno === 1062);
}

/** SQLite's primary result codes. better-sqlite3 gives the name, and node:sqlite the number. Any other code is `refused`. */
const RESULT_CODES: readonly (readonly [number: number, name: string, failure: SqlFailure])[] = [
  [1, 'ERROR', 'invalid'],
  [3, 'PERM', 'forbidden'],
  [5, 'BUSY', 'locked'],
  [6, 'LOCKED', 'locked'],
  [10, 'IOERR', 'unknown'],
  [14, 'CANTOPEN', 'unreachable'],
  [15, 'PROTOCOL', 'unknown'],
  [18, 'TOOBIG', 'invalid'],
  [19, 'CONSTRAINT', 'invalid'],
  [20, 'MISMATCH', 'invalid'],
  [21, 'MISUSE', 'invalid'],
  [23, 'AUTH', 'forbidden'],
  [25, 'RANGE', 'invalid'],
  [26, 'NOTADB', 'invalid'],
];

/** An extended result code counts as its primary one. An error without a result code is not from the database. */
function classifyResultCode(error: Error): SqlFailure {
  const { errcode, code } = error as { errcode?: unknown; code?: unknown };
  const primaryNumber = typeof errcode === 'number' ? errcode & 0xff : undefined;
  const primaryName = /^SQLITE_([A-Z]+)/.exec(String(code))?.[1];
  if (primaryNumber === undefined && primaryName === undefined) return 'invalid';
  const found = RESULT_CODES.find(([number, name]) => number === primaryNumber || name === primaryName);
  return found?.[2] ?? 'refused';
}

/** Returns what an error of better-sqlite3 or node:sqlite means for its statement. */
export function classifySqlite(error: unknown): SqlFailure {
  if (!(error instanceof Error)) return 'invalid';
  if (/no such (table|column)|has no column/.test(error.message)) return 'schema';
  // Both drivers report this without a result code.
  if (/database (connection )?is not open/.test(error.message)) return 'unreachable';
  return classifyResultCode(error);
}
