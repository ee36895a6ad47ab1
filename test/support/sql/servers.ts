import type { MikroORM } from '@mikro-orm/core';
import { MikroORM as MariaDbOrm } from '@mikro-orm/mariadb';
import { MikroORM as MySqlOrm } from '@mikro-orm/mysql';
import { type AbstractSqlDriver, MikroORM as PostgreSqlOrm } from '@mikro-orm/postgresql';
import { randomUUID } from 'node:crypto';
import { describe, onTestFinished } from 'vitest';
import type { SqlServerConnectionOptions } from '../../../lib/sql.js';
import { isTested } from '../servers.js';
import { SKIP_QUEUE_TABLES, searchPathStatement } from './own-schema.js';

/** The address of a test server, and a user who may create databases there. */
export interface ServerAddress {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password?: string;
}

/** The address in the environment variable, or a server of this machine that trusts it. */
function addressIn(variable: string, otherwise: ServerAddress): ServerAddress {
  const given = process.env[variable];
  if (given === undefined || given === '') return otherwise;
  const { hostname, port, username, password } = new URL(given);
  return {
    host: hostname,
    port: port === '' ? otherwise.port : Number(port),
    user: username === '' ? otherwise.user : decodeURIComponent(username),
    ...(password === '' ? {} : { password: decodeURIComponent(password) }),
  };
}

const POSTGRES = addressIn('KINETIS_TEST_POSTGRES_URL', { host: '127.0.0.1', port: 5432, user: 'postgres' });
const MARIADB = addressIn('KINETIS_TEST_MARIADB_URL', { host: '127.0.0.1', port: 3306, user: 'root' });
const MYSQL = addressIn('KINETIS_TEST_MYSQL_URL', { host: '127.0.0.1', port: 3307, user: 'root' });

/** How a test reaches a server: the ORM's driver, the server that must be there, and the statements of its dialect. */
export interface ServerDriver {
  readonly name: 'postgresql' | 'mariadb' | 'mysql';
  readonly server: 'postgres' | 'mariadb' | 'mysql';
  /** Whose dialect the server speaks. */
  readonly backend: 'postgres' | 'mariadb';
  readonly address: ServerAddress;
  /** A query for the id of the current connection. */
  readonly ownId: string;
  /** A statement that sleeps. */
  sleep(seconds: number): string;
  /** Kills the connection with that id. */
  kill(id: number): string;
  readonly open: (options: object) => Promise<ServerOrm>;
}

/** A MikroORM over any of the drivers, as far as the tests need it. */
export type ServerOrm = MikroORM<AbstractSqlDriver>;

const COMMON = { entities: [], discovery: { warnWhenNoEntities: false }, ...SKIP_QUEUE_TABLES };

const ofMysql = {
  server: 'mariadb',
  backend: 'mariadb',
  address: MARIADB,
  ownId: 'select connection_id() as id',
  sleep: (seconds: number) => `select sleep(${seconds}) as slept`,
  kill: (id: number) => `kill ${id}`,
} as const;

/** MySQL itself, which rejects some statements that MariaDB accepts. */
export const mysqlServer: ServerDriver = {
  name: 'mysql',
  ...ofMysql,
  server: 'mysql',
  address: MYSQL,
  open: (options) => MySqlOrm.init({ ...COMMON, ...MYSQL, ...options }),
};

/** MariaDB is reached through the drivers of both MariaDB and MySQL. */
const drivers: readonly ServerDriver[] = [
  {
    name: 'postgresql',
    server: 'postgres',
    backend: 'postgres',
    address: POSTGRES,
    ownId: 'select pg_backend_pid() as id',
    sleep: (seconds) => `select pg_sleep(${seconds})`,
    kill: (id) => `select pg_terminate_backend(${id})`,
    open: (options) => PostgreSqlOrm.init({ ...COMMON, ...POSTGRES, ...options }),
  },
  {
    name: 'mariadb',
    ...ofMysql,
    open: (options) => MariaDbOrm.init({ ...COMMON, ...MARIADB, ...options }),
  },
  {
    name: 'mysql',
    ...ofMysql,
    open: (options) => MySqlOrm.init({ ...COMMON, ...MARIADB, ...options }),
  },
];

/** The drivers whose server this run tests. */
export function testedDrivers(): readonly ServerDriver[] {
  return [...drivers, mysqlServer].filter(({ server }) => isTested(server));
}

type Suite = (driver: ServerDriver) => void;

function describeFor(some: readonly ServerDriver[], title: string, suite: Suite): void {
  for (const driver of some) {
    const where = `${driver.server}, ${driver.name} driver`;
    describe.runIf(isTested(driver.server))(`${title} (${where})`, () => {
      suite(driver);
    });
  }
}

/** Describes a suite once for PostgreSQL, MariaDB and MySQL. It is skipped where the server is not part of the run. */
export function describeOnEachServer(title: string, suite: Suite): void {
  describeFor([driverNamed('postgresql'), driverNamed('mariadb'), mysqlServer], title, suite);
}

/** The same, plus MariaDB through the MySQL driver. Use it where the driver matters: connections, errors, the wire. */
export function describeWithEachDriver(title: string, suite: Suite): void {
  describeFor([...drivers, mysqlServer], title, suite);
}

/** That driver, whether its server is there or not. */
export function driverNamed(name: ServerDriver['name']): ServerDriver {
  const found = drivers.find((driver) => driver.name === name);
  if (found === undefined)
    throw new Error(`Expected a driver of test/support/sql/servers.ts, but got "${name}".`);
  return found;
}

/** How the queue connects to a database of a shared server by itself. */
export function connectionTo({ name, address }: ServerDriver, database: string): SqlServerConnectionOptions {
  return { driver: name, ...address, database };
}

/** The same as a URL. */
export function urlOf({ name, address }: Pick<ServerDriver, 'name' | 'address'>, database: string): string {
  const { host, port, user, password = '' } = address;
  return `${name}://${encodeURIComponent(user)}:${encodeURIComponent(password)}@${host}:${port}/${database}`;
}

/** Creates a database in which a test's own statements find the queue's tables without a schema. `how` ends the statement. */
export async function createDatabase(driver: ServerDriver, name: string, how = ''): Promise<void> {
  const searchPath = driver.name === 'postgresql' ? [searchPathStatement(name)] : [];
  await administer(driver, [`create database ${name} ${how}`, ...searchPath]);
}

/** The same under a new name. It is dropped when the test ends, whoever is still connected to it. */
export async function newDatabase(driver: ServerDriver, how = ''): Promise<string> {
  const name = `kinetis_test_${randomUUID().replaceAll('-', '').slice(0, 16)}`;
  await createDatabase(driver, name, how);
  onTestFinished(() =>
    administer(driver, `drop database ${name}${driver.name === 'postgresql' ? ' with (force)' : ''}`),
  );
  return name;
}

/** Runs statements over a connection of its own, in the server's own database unless another is named. */
export async function administer(
  driver: ServerDriver,
  sql: string | readonly string[],
  database?: string,
): Promise<void> {
  const orm = await driver.open({
    dbName: database ?? (driver.name === 'postgresql' ? 'postgres' : 'mysql'),
  });
  try {
    for (const statement of [sql].flat()) await orm.em.getConnection().execute(statement);
  } finally {
    await orm.close(true);
  }
}

/** An application's MikroORM over a database of a server, closed when the test ends. */
export async function openServerOrm(
  driver: ServerDriver,
  dbName: string,
  options: object = {},
): Promise<ServerOrm> {
  const orm = await driver.open({ dbName, ...options });
  onTestFinished(() => orm.close(true));
  return orm;
}

/**
 * Creates a PostgreSQL role with the password `secret`, until the test ends. Without `database`, call it before the test
 * creates its database, which is then dropped first. With one, the role may use the queue's schema there.
 */
export async function newRole(database?: string): Promise<string> {
  const role = `kinetis_test_${randomUUID().slice(0, 8)}`;
  const run = (sql: string) => administer(driverNamed('postgresql'), sql, database);
  await run(`create role ${role} login password 'secret'`);
  onTestFinished(() => run(`drop owned by ${role}; drop role ${role}`));
  if (database !== undefined) await run(`grant usage on schema kinetis_queue to ${role}`);
  return role;
}
