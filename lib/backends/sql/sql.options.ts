import * as v from 'valibot';
import {
  checkMissingServer,
  FAILED_JOBS,
  type FailedJobsOption,
  backendOptions,
  type OwnEntriesOf,
  type FeatureOptions,
  parseBackendOptions,
  QueueConfigurationException,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import {
  BOOLEAN,
  DIGITS,
  type EntriesOf,
  integer,
  must,
  oneOf,
  positive,
  strictOptions,
} from '../../internal/options.js';
import { PASSWORD_FUNCTION, type PasswordFunction } from '../../internal/password.js';
import { HOST } from '../../internal/server-url.js';
import {
  assertNotWeakerThanPgSslMode,
  readServerUrl,
  readUrl,
  type Server,
  type UrlContext,
} from './database-url.js';
import { isPool, type SqlPoolLike } from './executor/connectors.js';
import { isMikroOrm, type MikroOrmLike } from './executor/mikro-orm.js';
import { assertInEffect } from './ignored-settings.js';
import type { SqlSource } from './source.js';
import { identifier, TABLE_PREFIX } from './tables.js';

/**
 * A SQLite file that the queue opens itself.
 *
 * @publicApi
 */
export interface SqliteConnectionOptions {
  readonly driver: 'sqlite';
  /** The path of the file, which `migrateSqlQueue()` creates. */
  readonly file: string;
}

/**
 * A database server that the queue connects to itself.
 *
 * @publicApi
 */
export interface SqlServerConnectionOptions {
  readonly driver: 'postgresql' | 'mariadb' | 'mysql';
  /** A URL such as `postgresql://user:password@host:5432/database`. The other options override its parts. */
  readonly url?: string;
  /** Defaults to this machine. */
  readonly host?: string;
  /** Defaults to 5432 for PostgreSQL, and to 3306 for MySQL and MariaDB. It may be a string of digits, as variables are. */
  readonly port?: number;
  readonly user?: string;
  /** A function is called for each new connection. */
  readonly password?: string | PasswordFunction;
  readonly database?: string;
  /** See `SqlOptions.ssl`. */
  readonly ssl?: boolean | object;
  /** Lets a login to MySQL without TLS fetch the server's public key, which an impostor could replace. Prefer `ssl`. */
  readonly allowPublicKeyRetrieval?: boolean;
}

/**
 * A database that the queue opens itself.
 *
 * @publicApi
 */
export type SqlConnectionOptions = SqliteConnectionOptions | SqlServerConnectionOptions;

/**
 * The options of `sql()`. Set at most one of `url`, `pool`, `connection`, `orm` and `contextName`. With none of them, the
 * application's default MikroORM is used.
 *
 * @publicApi
 */
export interface SqlOptions extends FeatureOptions {
  /**
   * A `postgresql:`, `mysql:`, `mariadb:`, `sqlite:` or `file:` URL. Install pg, mysql2 or better-sqlite3 for it. Passing
   * `undefined` throws, so that a missing environment variable is noticed.
   */
  readonly url?: string | undefined;
  /**
   * Encrypts the connections to `url` or `connection`, and wins over `sslmode`. Pass `true` or the options of `tls.connect()`. The
   * server's certificate and host name are verified unless those options turn that off. If nothing sets a mode, a server on
   * another machine gets `sslmode=prefer`.
   */
  readonly ssl?: boolean | object;
  /** A function that is called for each new connection to `url` or `connection`. A string must equal the password in effect. */
  readonly password?: PasswordFunction | string | undefined;
  /** A pool of pg or mysql2. The queue copies its settings and opens its own connections. */
  readonly pool?: SqlPoolLike;
  /** The database in parts, instead of a URL. */
  readonly connection?: SqlConnectionOptions;
  /** A MikroORM instance. The application stays responsible for closing it. */
  readonly orm?: MikroOrmLike;
  /** The `contextName` of a `MikroOrmModule.forRoot()`. */
  readonly contextName?: string;
  /** The prefix of table and index names. Defaults to `kinetis_queue_`. */
  readonly tablePrefix?: string;
  /**
   * The schema (PostgreSQL) or database (MySQL, MariaDB) of the tables. Defaults to that of the connection. If that is `public`
   * and has no queue tables, the schema is `kinetis_queue`.
   */
  readonly schema?: string;
  /** How many seconds a reserved job is hidden from other workers. A job can override it. Defaults to 90. */
  readonly leaseSeconds?: number;
  /** How long failed jobs are kept. `false` keeps none. Defaults to 30 days and 10,000 jobs per queue. */
  readonly failedJobs?: FailedJobsOption;
  /**
   * The longest wait for a free connection, in milliseconds. On SQLite the queue shares MikroORM's only connection, so a
   * push inside a transaction needs the `transaction` option. Defaults to 5,000, and is at most a sixth of `leaseSeconds`.
   */
  readonly acquireTimeoutMs?: number;
  /**
   * The most connections that the queue opens to a server. They are separate from the application's, so busy handlers
   * cannot block acks. A worker on PostgreSQL opens one more for LISTEN. Defaults to 4.
   */
  readonly poolSize?: number;
  /**
   * The longest wait for a server's response to one statement, in milliseconds. After it, the outcome is unknown and the
   * connection is closed. PostgreSQL and MariaDB also end a queue transaction that is idle for this long. Defaults to 30,000.
   */
  readonly commandTimeoutMs?: number;
  /**
   * Wakes idle workers when another process pushes a job: at once on PostgreSQL, and within 20 ms on SQLite. Without
   * notifications, as on MySQL and MariaDB, a job waits for the next poll. Defaults to true.
   */
  readonly notify?: boolean;
  /**
   * How often an idle worker polls, in seconds. A delayed job, a retry, an expired lease or a job without a notification
   * can wait this long. Defaults to 1, and to 0.1 on MySQL and MariaDB. Except on PostgreSQL, a worker polls more often
   * just after a job.
   */
  readonly idlePollSeconds?: number;
  /**
   * Uses named prepared statements on PostgreSQL. The queue stops using them if a pooler rejects one. Defaults to true,
   * or to false if the URL has `pgbouncer=true`.
   */
  readonly prepareStatements?: boolean;
  /**
   * For a SQLite file that the queue opens itself. With `full`, a push resolves when its job is on the disk. `normal` is
   * faster, but a power failure can lose the newest jobs. Defaults to `full`.
   */
  readonly synchronous?: 'full' | 'normal';
  /**
   * Lets triggers and programs in any language push jobs, by inserting rows into the table `kinetis_queue_inbox`. Whoever
   * can insert there can run any registered job. On PostgreSQL, a new installation must also set `schema`. Defaults to false.
   */
  readonly inbox?: boolean;
}

const text = (expected: string, secret = false) =>
  must(expected, v.pipe(v.string(), v.nonEmpty()), { secret });
/** These names are written into statements. */
const URL_TEXT = text('a URL such as postgresql://user:password@host:5432/database', true);
const SSL = must(
  'true, false or the options of tls.connect()',
  v.custom<boolean | object>((ssl) => typeof ssl === 'boolean' || (typeof ssl === 'object' && ssl !== null)),
);

const FILE = strictOptions({
  driver: v.literal('sqlite'),
  file: must('the path of a file', v.pipe(v.string(), v.nonEmpty(), v.excludes('://'))),
} satisfies EntriesOf<SqliteConnectionOptions>);

const SERVER = strictOptions({
  // "sqlite" is listed for the error message. It selects the schema above.
  driver: oneOf('sqlite', 'postgresql', 'mariadb', 'mysql') as v.GenericSchema<unknown, Server['driver']>,
  url: v.optional(URL_TEXT),
  host: v.optional(
    v.lazy((given) => (given === '' || String(given).startsWith('/') ? text('a host name') : HOST)),
  ),
  port: v.optional(v.pipe(DIGITS, integer(1, 65_535))),
  user: v.optional(text('a user name')),
  password: v.optional(
    v.lazy((given) =>
      typeof given === 'function' ? PASSWORD_FUNCTION : text('a non-empty string or a function', true),
    ),
  ),
  database: v.optional(text('a database name')),
  ssl: v.optional(SSL),
  allowPublicKeyRetrieval: v.optional(
    v.pipe(
      v.unknown(),
      v.transform((on) => String(on) === 'true'),
    ),
  ),
} satisfies EntriesOf<SqlServerConnectionOptions>);

export const SQL_OPTIONS = backendOptions({
  url: v.optional(URL_TEXT),
  ssl: v.optional(SSL),
  password: v.optional(v.unknown()),
  pool: v.optional(must('a pool of pg or mysql2', v.custom<SqlPoolLike>(isPool), { secret: true })),
  connection: v.optional(v.lazy((given) => (Object(given).driver === 'sqlite' ? FILE : SERVER))),
  orm: v.optional(must('a MikroORM instance', v.custom<MikroOrmLike>(isMikroOrm))),
  contextName: v.optional(text('the name of a MikroORM context')),
  tablePrefix: TABLE_PREFIX,
  schema: v.optional(identifier(63)),
  leaseSeconds: v.nullish(positive('seconds'), 90),
  failedJobs: FAILED_JOBS,
  acquireTimeoutMs: v.nullish(positive('milliseconds'), 5_000),
  poolSize: v.nullish(integer(1), 4),
  commandTimeoutMs: v.nullish(positive('milliseconds'), 30_000),
  notify: v.nullish(BOOLEAN, true),
  idlePollSeconds: v.nullish(positive('seconds', 3_600)),
  prepareStatements: v.nullish(BOOLEAN),
  synchronous: v.nullish(oneOf('full', 'normal')),
  inbox: v.nullish(BOOLEAN, false),
} satisfies OwnEntriesOf<SqlOptions>);

type Parsed = v.InferOutput<typeof SQL_OPTIONS>;

export type SqlSettings = ReturnType<typeof sqlSettings>;

/** Validates the options and applies their defaults. `owner` begins each message, such as "sql()". */
export function sqlSettings(options: SqlOptions, owner = 'sql()') {
  const parsed = parseBackendOptions(owner, SQL_OPTIONS, options);
  const { leaseSeconds, failedJobs, poolSize, notify, inbox } = parsed;
  if (inbox && parsed.outbox !== undefined) {
    throw new QueueConfigurationException(
      `${owner}: a connection cannot have both inbox and outbox. Set inbox on the connection "${parsed.outbox}" instead.`,
    );
  }
  const warnings: string[] = [];
  const source = sourceOf(parsed, owner, (warning) => warnings.push(warning));
  assertInEffect(owner, parsed, source);
  if (parsed.synchronous && source.kind !== 'file') {
    fail(
      `${owner}: the option "synchronous" applies only to a SQLite file that the queue opens itself. Remove it. On ` +
        "MikroORM's SQLite connection, run `pragma synchronous` instead.",
    );
  }
  const isBehindPgbouncer = source.kind === 'server' && source.server.isBehindPgbouncer === true;
  return {
    source,
    warnings,
    /** A URL can change the schema, and so can the search for the tables on PostgreSQL. `SqlDialect.tables` has the final names. */
    tables: { prefix: parsed.tablePrefix, schema: parsed.schema ?? null },
    leaseSeconds,
    failedJobs,
    poolSize,
    notify,
    inbox,
    idlePollSeconds: parsed.idlePollSeconds ?? undefined,
    limits: parsed.limits,
    acquireTimeoutMs: Math.min(parsed.acquireTimeoutMs, longestWaitMs(leaseSeconds)),
    commandTimeoutMs: Math.min(parsed.commandTimeoutMs, LONGEST_TIMER_MS),
    prepareStatements: parsed.prepareStatements ?? !isBehindPgbouncer,
    synchronous: parsed.synchronous ?? 'full',
  };
}

/** A wait for a lock or a connection must leave time for a lease renewal, which is due after a third of the lease. */
export function longestWaitMs(leaseSeconds: number): number {
  return (leaseSeconds * 1_000) / 6;
}

function sourceOf(options: Parsed, owner: string, warn: UrlContext['warn']): SqlSource {
  const { url, pool, connection, orm, contextName } = options;
  const given = Object.entries({ url, pool, connection, orm, contextName })
    .filter(([, value]) => value !== undefined)
    .map(([name]) => name);
  if (given.length > 1) fail(`${owner}: ${given.join(' and ')} each name a database. Set only one of them.`);
  const empty = ['url', 'pool'].find((name) => name in options);
  if (given.length === 0 && empty !== undefined) {
    fail(`${owner}: ${empty} is undefined. If it comes from a variable, set it or load .env first.`);
  }
  const label = `${owner}: ${url === undefined ? 'connection.url' : 'url'}`;
  const ssl = sslOf(options, label);
  const context = { owner: label, ssl, hasSchema: options.schema !== undefined, warn };
  const target = url === undefined ? connection && targetOf(connection, context) : readUrl(url, context);
  if (pool !== undefined) return { kind: 'pool', pool };
  if (orm !== undefined) return { kind: 'orm', orm };
  if (target === undefined) return { kind: 'context', contextName };
  if (target.driver === 'sqlite') return { kind: 'file', file: target.file };
  if (ssl === undefined) assertNotWeakerThanPgSslMode(label, target);
  const password = v.is(PASSWORD_FUNCTION, options.password) && { password: options.password };
  if (target.database) return { kind: 'server', server: { ...target, ...password } };
  const fix = url === undefined ? 'Set connection.database, or end the URL with it' : 'End the url with it';
  return fail(`${owner}: the database name is missing. ${fix}, as in postgresql://host/shop.`);
}

/**
 * Alongside `connection`, the option `ssl` can turn TLS on, or add options such as a CA. It cannot turn off TLS that was
 * asked for or a certificate check, and the connection's own TLS options win.
 */
function sslOf({ ssl, connection }: Parsed, owner: string): UrlContext['ssl'] {
  if (connection === undefined || connection.driver === 'sqlite') return ssl;
  const { url, driver, ssl: own } = connection;
  if (ssl === undefined || typeof own === 'object') return own;
  const addsOptions = typeof ssl === 'object' && Reflect.get(ssl, 'rejectUnauthorized') !== false;
  if (addsOptions) return ssl;
  const tls = url === undefined ? [own] : readServerUrl(url, { owner, driver, ssl: own, warn() {} }).tls;
  if (ssl === false) return tls[0] === undefined && !process.env['PGSSLMODE'] ? false : own;
  return tls.every(Boolean) ? own : ssl;
}

function targetOf(connection: NonNullable<Parsed['connection']>, context: UrlContext) {
  if (connection.driver === 'sqlite') return connection;
  const { url, ssl: _, ...parts } = connection;
  const { driver } = parts;
  const local = driver === 'postgresql' ? { port: 5432, user: 'postgres' } : { port: 3306, user: 'root' };
  const empty = ['url', 'host'].find((name) => name in connection);
  if (url === undefined && parts.host === undefined && empty !== undefined) {
    context.warn(
      checkMissingServer(`${context.owner.replace(/url$/, empty)} is undefined`, "host: '127.0.0.1'"),
    );
  }
  const base: Server =
    url === undefined
      ? { driver, host: '127.0.0.1', ...local, tls: [context.ssl] }
      : readServerUrl(url, { ...context, driver });
  return { ...base, ...Object.fromEntries(Object.entries(parts).filter(([, value]) => value !== undefined)) };
}

function fail(message: string): never {
  throw new QueueConfigurationException(message);
}
