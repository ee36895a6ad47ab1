import { FAILED_JOBS_KEYS } from '../../contract/failed-jobs-retention.js';
import {
  type FailedJobsOption,
  failedJobsRetention,
  type FailedJobsRetention,
  QueueConfigurationException,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { describe } from '../../internal/describe.js';
import { type OptionKeys, unknownOptionWarnings } from '../../internal/unknown-options.js';
import { isMikroOrm, type MikroOrmLike } from './executor/mikro-orm.js';
import { assertSchemaName, assertTablePrefix, DEFAULT_TABLE_PREFIX, type TableNames } from './tables.js';

/**
 * A database file of the queue's own.
 *
 * @publicApi
 */
export interface SqliteConnectionOptions {
  readonly driver: 'sqlite';
  /** Path of the file, which `migrateSqlQueue()` creates. `:memory:` serves tests. */
  readonly file: string;
}

/**
 * A database server that the queue connects to by itself.
 *
 * @publicApi
 */
export interface SqlServerConnectionOptions {
  readonly driver: 'postgresql' | 'mariadb' | 'mysql';
  /** An address such as `postgresql://user:password@host:5432/database`; the other options go before its parts. */
  readonly url?: string;
  /** Default: the server on this machine. */
  readonly host?: string;
  /** Default: the port that such a server has. */
  readonly port?: number;
  readonly user?: string;
  readonly password?: string;
  readonly database?: string;
  /**
   * `true`, or the options of `tls.connect()`, for an encrypted connection. The server's certificate is checked, its name
   * too, unless the options say otherwise.
   */
  readonly ssl?: boolean | object;
}

/**
 * A database that the queue opens by itself.
 *
 * @publicApi
 */
export type SqlConnectionOptions = SqliteConnectionOptions | SqlServerConnectionOptions;

export const SQLITE_KEYS: OptionKeys<SqliteConnectionOptions> = { driver: true, file: true };

export const SERVER_KEYS: OptionKeys<SqlServerConnectionOptions> = {
  driver: true,
  url: true,
  host: true,
  port: true,
  user: true,
  password: true,
  database: true,
  ssl: true,
};

const DRIVERS = ['sqlite', 'postgresql', 'mariadb', 'mysql'];

/** How the address of such a server begins. */
const SCHEMES = {
  postgresql: ['postgresql:', 'postgres:'],
  mariadb: ['mariadb:', 'mysql:'],
  mysql: ['mysql:'],
};

function refuseConnection(option: string, expected: string, came: string): never {
  throw new QueueConfigurationException(`sql(): connection.${option}: expected ${expected}, came ${came}.`);
}

function assertText(option: string, value: unknown, expected: string, isSecret = false): void {
  if (value === undefined || (typeof value === 'string' && value !== '')) return;
  refuseConnection(option, expected, isSecret ? 'something else' : describe(value));
}

function checkFile({ driver, file }: SqliteConnectionOptions): SqlConnectionOptions {
  if (typeof file !== 'string' || file === '') refuseConnection('file', 'the path of a file', describe(file));
  // Not shown: an address holds a password as often as not.
  if (file.includes('://')) refuseConnection('file', 'the path of a file', 'an address');
  return { driver, file };
}

function assertScheme(driver: keyof typeof SCHEMES, url: string): void {
  const expected = SCHEMES[driver];
  if (expected.includes(new URL(url).protocol)) return;
  refuseConnection(
    'url',
    `an address that begins with ${expected.join('// or ')}//, as the driver is ${driver}`,
    'another',
  );
}

function checkServer(options: SqlServerConnectionOptions): SqlConnectionOptions {
  const { url, host, port, user, password, database, ssl } = options;
  if (url !== undefined && (typeof url !== 'string' || !URL.canParse(url))) {
    refuseConnection('url', 'an address such as postgresql://user:password@host:5432/database', 'something else');
  }
  if (url !== undefined) assertScheme(options.driver, url);
  assertText('host', host, 'the name of a host');
  assertText('user', user, 'the name of a user');
  assertText('database', database, 'the name of a database');
  assertText('password', password, 'text', true);
  if (port !== undefined && !(Number.isInteger(port) && port > 0 && port < 65_536)) {
    refuseConnection('port', 'a port number', describe(port));
  }
  if (ssl !== undefined && typeof ssl !== 'boolean' && (typeof ssl !== 'object' || ssl === null)) {
    refuseConnection('ssl', 'true, false or the options of tls.connect()', describe(ssl));
  }
  const asked = unheardEncryption(options);
  if (asked !== null) {
    refuseConnection(
      'url',
      `no "${asked}" in the address, which nobody reads there, but the option "ssl" (DB_SSL=true)`,
      'one',
    );
  }
  const named = database ?? (url === undefined ? '' : new URL(url).pathname.slice(1));
  if (named === '') refuseConnection('database', 'the name of a database, here or in `url`', 'none');
  return options;
}

/** Throws `QueueConfigurationException` for what cannot be connected to; never shows an address or a password. */
export function checkConnection(options: SqlConnectionOptions): SqlConnectionOptions {
  switch (options.driver) {
    case 'sqlite':
      return checkFile(options);
    case 'postgresql':
    case 'mariadb':
    case 'mysql':
      return checkServer(options);
    default:
      refuseConnection('driver', `one of ${DRIVERS.join(', ')}`, describe((options as { driver: unknown }).driver));
  }
}

/** What tools of the databases call it in an address: `sslmode`, `ssl-mode`, `ssl`, `sslrootcert`, `useSSL`, `tls`, … */
const OF_ENCRYPTION = /^(use|require)?_?(ssl|tls)/i;

/** Values that ask for no encryption, or are content without. */
const WITHOUT = new Set(['disable', 'disabled', 'allow', 'prefer', 'preferred', 'false', '0', 'no', 'off']);

/**
 * The parameter by which an address asks for an encrypted connection that the options do not make; null where there is none.
 * MikroORM passes over it, so the password would be sent in the clear.
 */
export function unheardEncryption({ url, ssl }: SqlServerConnectionOptions): string | null {
  if (url === undefined || (ssl !== undefined && ssl !== false)) return null;
  for (const [name, value] of new URL(url).searchParams) {
    if (OF_ENCRYPTION.test(name) && !WITHOUT.has(value.toLowerCase())) return name.slice(0, 20);
  }
  return null;
}

/**
 * Where the jobs are kept, and for how long a worker may hold one. With none of `orm`, `contextName` and `connection`
 * the application's only MikroORM is used.
 *
 * @publicApi
 */
export interface SqlOptions {
  /** Name of the MikroORM context (`contextName` of `MikroOrmModule.forRoot`). */
  readonly contextName?: string;
  /** A MikroORM of the application, which stays responsible for closing it. */
  readonly orm?: MikroOrmLike;
  /** A database that the queue opens itself (a SQLite file in WAL mode) and closes with the application. */
  readonly connection?: SqlConnectionOptions;
  /** What the names of tables and indexes begin with. Default `kinetis_queue_`. */
  readonly tablePrefix?: string;
  /** The schema (PostgreSQL) or database (MySQL, MariaDB) of the tables. Default: the connection's own. */
  readonly schema?: string;
  /** Visibility timeout in seconds: how long a delivery is a worker's alone. A job may name its own. Default 90. */
  readonly leaseSeconds?: number;
  /** How long failed jobs are kept; `false` keeps none. Default: 30 days and 10,000 of a queue. */
  readonly failedJobs?: FailedJobsOption;
  /**
   * Longest wait in milliseconds for a connection that others hold. On SQLite the application and the queue share one:
   * a push that waits longer is refused and asks for the `transaction` option. Default 5,000, and never more than a
   * sixth of `leaseSeconds`.
   */
  readonly acquireTimeoutMs?: number;
  /**
   * PostgreSQL, MySQL, MariaDB: connections that the queue opens beside those of the application at most, so that
   * handlers that hold all of the application's cannot keep it from settling. A worker on PostgreSQL has one more, that
   * listens for new jobs. Default 4.
   */
  readonly poolSize?: number;
  /**
   * PostgreSQL, MySQL, MariaDB: longest wait in milliseconds for the answer to one statement. Then its outcome is
   * unknown, and its connection is given up: a server or a network that has gone silent says so no other way. PostgreSQL
   * and MariaDB in turn end a transaction of the queue that is silent for so long. Default 30,000.
   */
  readonly commandTimeoutMs?: number;
  /**
   * Hears of new jobs of other processes: on PostgreSQL at once, by LISTEN and NOTIFY, on SQLite within 20 ms, by a look
   * at the file. With `false`, or behind a pooler that drops notifications, an idle worker polls every second. MariaDB and
   * MySQL have no notifications and are polled every 100 ms. Default true.
   */
  readonly notify?: boolean;
  /**
   * PostgreSQL: statements are prepared once for each connection. The queue stops doing so by itself behind a pooler that
   * does not support it. Default true.
   */
  readonly prepareStatements?: boolean;
}

/** `SqlOptions`, checked and complete. */
export interface SqlSettings {
  readonly source:
    | { readonly kind: 'context'; readonly contextName: string | null }
    | { readonly kind: 'orm'; readonly orm: MikroOrmLike }
    | { readonly kind: 'own'; readonly connection: SqlConnectionOptions };
  readonly tables: TableNames;
  readonly leaseSeconds: number;
  /** null where none are kept. */
  readonly failedJobs: FailedJobsRetention | null;
  readonly acquireTimeoutMs: number;
  readonly poolSize: number;
  readonly commandTimeoutMs: number;
  readonly notify: boolean;
  readonly prepareStatements: boolean;
}

const DEFAULT_LEASE_SECONDS = 90;
const DEFAULT_ACQUIRE_TIMEOUT_MS = 5_000;
const DEFAULT_POOL_SIZE = 4;
const DEFAULT_COMMAND_TIMEOUT_MS = 30_000;

const KEYS: OptionKeys<SqlOptions> = {
  contextName: true,
  orm: true,
  connection: SERVER_KEYS,
  tablePrefix: true,
  schema: true,
  leaseSeconds: true,
  failedJobs: FAILED_JOBS_KEYS,
  acquireTimeoutMs: true,
  poolSize: true,
  commandTimeoutMs: true,
  notify: true,
  prepareStatements: true,
};

/** Returns a warning for each option that is not known. `owner` begins the message, such as "sql()". */
export function unknownSqlOptions(owner: string, options: SqlOptions): string[] {
  const keys = options.connection?.driver === 'sqlite' ? { ...KEYS, connection: SQLITE_KEYS } : KEYS;
  return unknownOptionWarnings(owner, options, keys);
}

function refuse(option: string, expected: string, came: string): never {
  throw new QueueConfigurationException(`sql(): ${option}: expected ${expected}, came ${came}.`);
}

function positive(option: string, value: unknown): number {
  if (typeof value !== 'number' || !Number.isFinite(value) || value <= 0) {
    refuse(option, 'a positive finite number', describe(value));
  }
  return value;
}

function sourceOf({ contextName, orm, connection }: SqlOptions): SqlSettings['source'] {
  const given = [contextName, orm, connection].filter((option) => option !== undefined).length;
  if (given > 1) refuse('contextName, orm, connection', 'at most one of them', String(given));
  if (orm !== undefined) {
    if (!isMikroOrm(orm)) refuse('orm', 'an instance of MikroORM', describe(orm));
    return { kind: 'orm', orm };
  }
  if (connection !== undefined) return { kind: 'own', connection: checkConnection(connection) };
  if (contextName === undefined) return { kind: 'context', contextName: null };
  if (typeof contextName !== 'string' || contextName === '') {
    refuse('contextName', 'the name of a MikroORM context', describe(contextName));
  }
  return { kind: 'context', contextName };
}

function count(option: string, value: unknown): number {
  if (typeof value !== 'number' || !Number.isInteger(value) || value < 1) {
    refuse(option, 'an integer of 1 or more', describe(value));
  }
  return value;
}

function flag(option: string, value: unknown): boolean {
  if (typeof value !== 'boolean') refuse(option, 'true or false', describe(value));
  return value;
}

/** The tables that options name. Throws `QueueConfigurationException` for a name that cannot be used. */
export function tablesOf({
  tablePrefix = DEFAULT_TABLE_PREFIX,
  schema,
}: Pick<SqlOptions, 'tablePrefix' | 'schema'>): TableNames {
  assertTablePrefix(tablePrefix);
  if (schema !== undefined) assertSchemaName(schema);
  return { prefix: tablePrefix, schema: schema ?? null };
}

/** Throws `QueueConfigurationException` for an option that cannot be used. */
export function sqlSettings(options: SqlOptions): SqlSettings {
  const leaseSeconds = positive('leaseSeconds', options.leaseSeconds ?? DEFAULT_LEASE_SECONDS);
  const acquireTimeoutMs = positive(
    'acquireTimeoutMs',
    options.acquireTimeoutMs ?? DEFAULT_ACQUIRE_TIMEOUT_MS,
  );
  return {
    source: sourceOf(options),
    tables: tablesOf(options),
    leaseSeconds,
    failedJobs: failedJobsRetention(options.failedJobs, 'sql()'),
    acquireTimeoutMs: Math.min(acquireTimeoutMs, longestWaitMs(leaseSeconds)),
    commandTimeoutMs: Math.min(
      positive('commandTimeoutMs', options.commandTimeoutMs ?? DEFAULT_COMMAND_TIMEOUT_MS),
      LONGEST_TIMER_MS,
    ),
    poolSize: count('poolSize', options.poolSize ?? DEFAULT_POOL_SIZE),
    notify: flag('notify', options.notify ?? true),
    prepareStatements: flag('prepareStatements', options.prepareStatements ?? true),
  };
}

/** A wait for a lock or a connection must leave room for the renewals of a lease, which come at a third of it. */
export function longestWaitMs(leaseSeconds: number): number {
  return (leaseSeconds * 1_000) / 6;
}
