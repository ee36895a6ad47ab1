import * as v from 'valibot';
import { readServerUrl, readUrl } from '../../backends/sql/database-url.js';
import type { SqlOptions } from '../../backends/sql/sql.options.js';
import { positive } from '../../internal/options.js';
import { DEFAULT_CONNECTION } from '../../queue/index.js';
import { CONNECTION_OPTIONS, DATABASE_SPELLINGS } from './connection-options.js';
import {
  choiceOf,
  type Given,
  matching,
  numeric,
  type Option,
  type OptionTable,
  PORT,
  SECRET,
  TEXT,
  TRUE_OR_FALSE,
} from './option.js';
import type { Variables } from './variables.js';

/** The variables of a database that the queue opens itself. */
const DATABASE = {
  driver: {
    ...choiceOf(DATABASE_SPELLINGS),
    variable: 'DB_<NAME>_DRIVER',
    summary: '`sqlite`, `postgresql` (or `postgres`), `mariadb` or `mysql`.',
    defaultText: 'the scheme of the URL, or `sqlite`',
  },
  url: {
    ...SECRET,
    variable: 'DB_<NAME>_URL',
    summary: 'A connection string such as `postgresql://user:password@host:5432/database`.',
  },
  database: {
    ...TEXT,
    variable: 'DB_<NAME>_DATABASE',
    summary:
      "The database name or SQLite file. Leave it unset if the application's MikroORM has the same file open.",
    defaultText: "the application's MikroORM",
  },
  host: {
    ...TEXT,
    variable: 'DB_<NAME>_HOST',
    summary: 'The hostname. This and the `DB_` variables below do not apply to SQLite.',
    defaultText: 'localhost',
  },
  port: { ...PORT, variable: 'DB_<NAME>_PORT', summary: 'The port.', defaultText: "the driver's default" },
  user: {
    ...TEXT,
    variable: 'DB_<NAME>_USER',
    summary: 'The username.',
    defaultText: "the driver's default",
  },
  password: { ...SECRET, variable: 'DB_<NAME>_PASSWORD', summary: 'The password.' },
  ssl: {
    ...TRUE_OR_FALSE,
    variable: 'DB_<NAME>_SSL',
    summary: "Use TLS and verify the server's certificate. `true` overrides the URL's `sslmode`.",
    defaultText: "the URL's `sslmode`, or `prefer` for another machine",
  },
  schema: {
    ...matching(/^[A-Za-z_]\w{0,62}$/, '1 to 63 letters, digits or "_", and must not start with a digit'),
    variable: 'DB_<NAME>_SCHEMA',
    summary: "The schema (PostgreSQL) or database (MariaDB, MySQL) of the queue's tables.",
    defaultText: "the connection's default, with `kinetis_queue` in place of `public` for new tables",
  },
} satisfies OptionTable;

const DB_USERNAME = {
  ...TEXT,
  variable: 'DB_<NAME>_USERNAME',
  summary: 'The username, if `DB_USER`, the URL and `PGUSER` name none.',
};

const DATABASE_URL = {
  ...SECRET,
  variable: 'DATABASE_URL',
  summary: 'The connection string, if no MikroORM is registered and `DB_URL` and `DB_DATABASE` are unset.',
};

/** These also apply to the application's MikroORM, so their names must not clash with its `DB_` variables. */
const SWITCHES = {
  notify: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_DB_NOTIFY',
    summary:
      "Wake idle workers when another process pushes a job. Also applies to the application's MikroORM.",
    defaultText: 'true',
  },
  idlePollSeconds: {
    ...numeric(positive('seconds', 3_600), 'seconds'),
    variable: 'QUEUE_<NAME>_DB_IDLE_POLL_SECONDS',
    summary: "How often an idle worker polls. Also applies to the application's MikroORM.",
    defaultText: '1, or 0.1 on MySQL and MariaDB',
  },
  prepareStatements: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_DB_PREPARE_STATEMENTS',
    summary: "Use named prepared statements on PostgreSQL. Also applies to the application's MikroORM.",
    defaultText: 'true',
  },
} satisfies OptionTable;

/** Its name keeps its distance from `DB_SYNCHRONIZE`, which many applications have. */
const SQLITE = {
  synchronous: {
    ...choiceOf({ full: [], normal: [] }),
    variable: 'QUEUE_<NAME>_DB_SYNCHRONOUS',
    summary: 'For a SQLite file that the queue opens. `normal` is faster, but a power failure can lose jobs.',
    defaultText: '`full`',
  },
} satisfies OptionTable;

export const SQL_OPTIONS = {
  ...DATABASE,
  username: DB_USERNAME,
  databaseUrl: DATABASE_URL,
  ...SWITCHES,
  ...SQLITE,
};

type Driver = keyof typeof DATABASE_SPELLINGS;

type DatabaseTable = OptionTable & { readonly url: Option };

/** Only looks at the URL. `sql()` reads its TLS files and reports its parameters. */
function parseUrl(variables: Variables, option: Option) {
  const text = variables.text(option);
  return text === undefined
    ? undefined
    : readUrl(text, { owner: variables.name(option), ssl: true, warn() {} });
}

function requiresTls(variables: Variables, option: Option): boolean {
  const text = variables.text(option);
  return (
    text !== undefined && readServerUrl(text, { owner: variables.name(option), warn() {} }).tls.every(Boolean)
  );
}

/**
 * Decides which variables a SQL connection reads. Returns null if none selects a database. The other `DB_` variables then
 * belong to the application, and are not even validated.
 */
function selectVariables(variables: Variables, hasMikroOrm: boolean): DatabaseTable | null {
  const { driver, url, database, user, password, ssl, schema } = DATABASE;
  const hasDatabase = variables.has(url) || variables.has(database);
  const mayUseFallback = !hasMikroOrm && variables.connection === DEFAULT_CONNECTION;
  const usesFallback = !hasDatabase && mayUseFallback && variables.has(DATABASE_URL);
  if (!hasDatabase && !usesFallback && !variables.has(driver)) return null;
  const parsed = parseUrl(variables, usesFallback ? DATABASE_URL : url);
  if (parsed?.driver === 'sqlite') return usesFallback ? { driver, url: DATABASE_URL } : DATABASE;
  // pg reads PGUSER if the URL has no user.
  const hasPgUser = parsed?.driver === 'postgresql' && variables.textOf('PGUSER') !== undefined;
  const username = variables.has(user) || parsed?.user || hasPgUser ? user : DB_USERNAME;
  if (!usesFallback) return { ...DATABASE, user: username };
  // The `DB_` variables may describe another server, so they only add what DATABASE_URL lacks.
  const credentials = { ...(!parsed?.user && { user: username }), ...(!parsed?.password && { password }) };
  return { driver, url: DATABASE_URL, ssl, schema, ...credentials };
}

export function sqlOptionsInUse(variables: Variables, hasMikroOrm: boolean): Option[] {
  try {
    return Object.values({ ...selectVariables(variables, hasMikroOrm), ...SWITCHES, ...SQLITE });
  } catch {
    // The URL is invalid, which readDatabase() reports.
    return Object.values({ ...DATABASE, ...SWITCHES, ...SQLITE });
  }
}

export function selectingVariables(variables: Variables): string[] {
  const fallback = variables.connection === DEFAULT_CONNECTION ? [DATABASE_URL] : [];
  return [...fallback, DATABASE.url, DATABASE.database].map((option) => variables.name(option));
}

/** Returns the options of `sql()`. Without `url` or `connection`, it uses the application's MikroORM. */
export function readDatabase(
  variables: Variables,
  hasMikroOrm: boolean,
  warn: (message: string) => void,
): SqlOptions {
  const switches = variables.readAll({ ...SWITCHES, ...SQLITE });
  const table = selectVariables(variables, hasMikroOrm);
  if (table !== null) return { ...switches, ...readSelected(variables, table, warn) };
  const { connection } = variables;
  return connection === DEFAULT_CONNECTION ? switches : { ...switches, contextName: connection };
}

/** Returns the options for the CLI's `--url`. If the variables configure a database, its schema and TLS are the defaults. */
export function readWithUrl(variables: Variables, url: string, warn: (message: string) => void): SqlOptions {
  const options = { ...variables.readAll(SWITCHES), url };
  const parsed = readUrl(url, { owner: '--url', ssl: true, warn() {} });
  const hasDatabase = selectingVariables(variables).some((name) => variables.textOf(name));
  if (parsed.driver === 'sqlite') return { ...options, ...variables.readAll(SQLITE) };
  if (!hasDatabase || !variables.has(CONNECTION_OPTIONS.backend)) {
    // The variable may belong to the application's own tables, so it is not applied.
    if (parsed.schema === undefined && variables.has(DATABASE.schema))
      warn(
        `${variables.name(DATABASE.schema)} does not apply to --url. If the queue's tables are in that schema, add the parameter schema=<name> to the URL.`,
      );
    return options;
  }
  // Prisma's usual `?schema=public` is not a choice.
  const schema = (parsed.schema ?? 'public') === 'public' && variables.read(DATABASE.schema);
  return { ...options, ...(schema && { schema }), ...(variables.read(DATABASE.ssl) && { ssl: true }) };
}

function readSelected(
  variables: Variables,
  table: DatabaseTable,
  warn: (message: string) => void,
): SqlOptions {
  const parsed = parseUrl(variables, table.url);
  const driver = chooseDriver(variables, table.url, parsed?.driver);
  if (driver === 'sqlite' || parsed?.driver === 'sqlite') {
    assertNoServerVariable(variables, table);
    const file = variables.readAll({ file: DATABASE.database }, table.url).file;
    const url = variables.text(table.url);
    if (file !== undefined) return { connection: { driver: 'sqlite', file } };
    if (url !== undefined) return { url };
    throw variables.error(DATABASE.database, 'is not set. Set it to the path of the SQLite file.');
  }
  const { schema, ssl, ...parts } = variables.readAll(table, table.url) as Given<typeof DATABASE>;
  if (parts.database === undefined && !parsed?.database) {
    throw variables.error(
      DATABASE.database,
      `is not set, and ${variables.name(table.url)} names no database. Set one of them.`,
    );
  }
  // DB_SSL=false overrides PGSSLMODE, but it must not turn off the TLS that the URL requires.
  const tls = (ssl === true || (ssl === false && !requiresTls(variables, table.url))) && { ssl };
  const tables = schema !== undefined && { schema };
  if (table.url !== DATABASE_URL) return { connection: { ...parts, ...tls, driver }, ...tables };
  if (variables.has(DATABASE.host) && variables.text(DATABASE.host) !== parsed?.host) {
    warn(
      'DB_HOST is ignored, because DATABASE_URL names another host. To use DB_HOST, set DB_DRIVER and DB_DATABASE too.',
    );
  }
  // Unlike `connection.url`, `url` also takes the server and the credentials from its parameters.
  let { url = '' } = parts;
  for (const name of ['user', 'password'] as const) {
    const value = parts[name];
    if (value !== undefined) url += `${url.includes('?') ? '&' : '?'}${name}=${encodeURIComponent(value)}`;
  }
  return { url: driver === 'mariadb' ? url.replace(/^mysql:/i, 'mariadb:') : url, ...tls, ...tables };
}

/** `DB_DRIVER`, the URL and a backend such as `QUEUE_CONNECTION=postgres` can each name the driver. They must agree. */
function chooseDriver(variables: Variables, url: Option, ofUrl: Driver | undefined): Driver {
  const { backend } = CONNECTION_OPTIONS;
  const ofBackend = v.safeParse(DATABASE.driver.schema, DATABASE.driver.parse(variables.text(backend) ?? ''));
  const candidates: [Option, Driver | undefined][] = [
    [DATABASE.driver, variables.read(DATABASE.driver)],
    [url, ofUrl],
    [backend, ofBackend.success ? ofBackend.output : undefined],
  ];
  const [source = url, driver = 'sqlite'] = candidates.find(([, named]) => named !== undefined) ?? [];
  // MariaDB speaks MySQL's protocol, so the two names may be mixed.
  const family = (name: Driver): Driver => (name === 'mariadb' ? 'mysql' : name);
  for (const [option, other = driver] of candidates) {
    if (family(other) === family(driver)) continue;
    throw variables.error(
      option,
      `is for ${other}, but ${variables.name(source)} is for ${driver}. Change one of them.`,
    );
  }
  return candidates.some(([, named]) => named === 'mariadb') ? 'mariadb' : driver;
}

/** A server variable next to a SQLite file usually means that `DB_DRIVER` was forgotten. */
function assertNoServerVariable(variables: Variables, table: DatabaseTable): void {
  const harmless: Option[] = [DATABASE.driver, DATABASE.database, table.url, DB_USERNAME];
  const stray = Object.values(table).find((option) => !harmless.includes(option) && variables.has(option));
  if (stray === undefined) return;
  throw variables.error(
    stray,
    `does not apply to SQLite, which is the default driver. Remove it, or set ${variables.name(DATABASE.driver)} to postgresql, mariadb or mysql.`,
  );
}
