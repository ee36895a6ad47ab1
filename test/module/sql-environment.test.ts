import { access, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { MikroORM as SqliteOrm } from '@mikro-orm/sqlite';
import { MikroORM } from '@mikro-orm/core';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { createConnection } from 'mysql2/promise';
import { sqlSettings } from '../../lib/backends/sql/sql.options.js';
import { KinetisQueueModule, provideJobs, QueueConfigurationException } from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { inspectEnvironment } from '../../lib/module/configuration/inspect-environment.js';
import { migrateSqlQueue, type SqlOptions, type SqlServerConnectionOptions } from '../../lib/sql.js';
import { openBackend } from '../support/sql/files.js';
import { administer, newDatabase, type ServerDriver, testedDrivers } from '../support/sql/servers.js';
import { Journal, Note } from './support/jobs.js';
import { connectionOf } from './support/environment.js';
import { start } from './support/run.js';
import { mentions } from '../support/mentions.js';

let folder = '';
let file = '';

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-test-'));
  file = join(folder, 'jobs.sqlite');
  vi.stubEnv('QUEUE_CONNECTION', 'sql');
  vi.stubEnv('DB_DATABASE', file);
  vi.stubEnv('QUEUE_PREFIX', 'shop_');
});

afterEach(async () => {
  vi.unstubAllEnvs();
  await rm(folder, { recursive: true });
});

function application() {
  @Module({ imports: [KinetisQueueModule.forRoot()], providers: [Journal, ...provideJobs(Note)] })
  class AppModule {}
  return AppModule;
}

test(
  'the environment alone gives a SQLite queue, opened at its first use',
  { tags: ['no-server'] },
  async () => {
    const app = await NestFactory.createApplicationContext(application(), {
      logger: false,
      abortOnError: false,
    });
    await expect(access(file)).rejects.toMatchObject({ code: 'ENOENT' });
    await app.close();

    await migrateSqlQueue({ driver: 'sqlite', file }, { tablePrefix: 'shop_' });
    const run = start(application(), ['--once'], async (worker) => {
      await worker.get(Queue).push(new Note('stored'));
    });
    expect(await run.ended).toBe(0);
    expect((await run.app).get(Journal, { strict: false }).lines).toEqual(['stored']);
  },
);

test(
  'a worker on a file without tables exits with 64 and names the fix',
  { tags: ['no-server'] },
  async () => {
    const run = start(application());
    expect(await run.ended).toBe(64);
    expect(JSON.stringify(run.log.event('worker.stopped'))).toMatch(/migrat/i);
  },
);

test('boot says which variables it read, and shows no value of them', { tags: ['no-server'] }, async () => {
  const lines: string[] = [];
  const logger = Object.fromEntries(
    ['log', 'warn', 'error', 'debug', 'verbose', 'fatal'].map((level) => [
      level,
      (line: unknown) => lines.push(String(line)),
    ]),
  );
  const app = await NestFactory.createApplicationContext(application(), {
    logger: logger as never,
    abortOnError: false,
  });
  await app.close();
  expect(lines).toContainEqual(
    expect.stringMatching(mentions('DB_DATABASE', 'QUEUE_CONNECTION', 'QUEUE_PREFIX')),
  );
  expect(lines.join('\n')).not.toContain(folder);
});

describe('a database that the environment describes', { tags: ['no-server'] }, () => {
  const read = (variables: Record<string, string>) =>
    connectionOf({ QUEUE_CONNECTION: 'sql', ...variables }).options;

  test.each<[string, Record<string, string>, unknown]>([
    [
      'a server, from its parts',
      { DB_DRIVER: 'mysql', DB_HOST: 'h', DB_PORT: '3307', DB_DATABASE: 'shop' },
      { connection: { driver: 'mysql', host: 'h', port: 3307, database: 'shop' } },
    ],
    [
      'a file, where nothing else is said',
      { DB_DATABASE: 'shop.sqlite' },
      { connection: { driver: 'sqlite', file: 'shop.sqlite' } },
    ],
    [
      'a URL whose parts are overridden',
      { DB_DRIVER: 'mariadb', DB_URL: 'mysql://h/a', DB_USER: 'u' },
      { connection: { driver: 'mariadb', url: 'mysql://h/a', user: 'u' } },
    ],
    [
      'TLS and a schema',
      { DB_DRIVER: 'postgresql', DB_URL: 'postgres://h/a', DB_SSL: 'true', DB_SCHEMA: 'jobs' },
      { connection: { driver: 'postgresql', url: 'postgres://h/a', ssl: true }, schema: 'jobs' },
    ],
    [
      "nothing: variables of the application's own",
      { DB_HOST: 'h', DB_USER: 'u', DB_PORT: 'any', DB_SCHEMA: '-' },
      {},
    ],
    [
      "switches for the application's MikroORM",
      { QUEUE_DB_NOTIFY: 'false', QUEUE_DB_PREPARE_STATEMENTS: 'false', QUEUE_DB_IDLE_POLL_SECONDS: '30' },
      { notify: false, prepareStatements: false, idlePollSeconds: 30 },
    ],
    [
      'a switch and a URL',
      { DB_URL: 'postgres://h/a', QUEUE_DB_PREPARE_STATEMENTS: 'false' },
      { connection: { driver: 'postgresql', url: 'postgres://h/a' }, prepareStatements: false },
    ],
    [
      "a platform's port is none",
      { DB_DRIVER: 'postgresql', DB_DATABASE: 'a', DB_PORT: 'tcp://10.0.0.1:5432' },
      { connection: { driver: 'postgresql', database: 'a' } },
    ],
  ])('%s', (_, variables, database) => {
    expect(read(variables)).toEqual(database);
  });

  test.each([
    ['postgresql', 'postgresql'],
    ['postgres', 'postgresql'],
    ['mysql', 'mysql'],
    ['mariadb', 'mariadb'],
  ])('a server that the URL alone names: %s', (scheme, driver) => {
    const url = `${scheme}://h/a`;
    expect(read({ DB_URL: url })).toEqual({ connection: { driver, url } });
  });

  test.each<[Record<string, string>, string[]]>([
    [{ DB_DRIVER: 'postgresql' }, ['DB_DATABASE', 'DB_URL']],
    [{ DB_DRIVER: 'postgresql', DB_URL: 'postgresql://user:pass-word@host' }, ['DB_DATABASE', 'DB_URL']],
    [{ DB_DRIVER: 'sqlite' }, ['DB_DATABASE']],
    [{ DB_DATABASE: 'shop', DB_HOST: 'db' }, ['DB_HOST', 'DB_DRIVER']],
    [{ DB_URL: 'pass-word:user@host/shop' }, ['DB_URL', 'postgresql://']],
    [{ DB_DRIVER: 'sqlite', DB_DATABASE: 'f', DB_PASSWORD: 'pass-word' }, ['DB_PASSWORD', 'DB_DRIVER']],
    [{ DB_DRIVER: 'postgresql', DB_URL: 'mysql://user:pass-word@host/shop' }, ['DB_URL', 'DB_DRIVER']],
    [{ DB_DRIVER: 'mysql', DB_URL: 'pass-word:x@host/shop' }, ['DB_URL', 'mysql://']],
    [{ DB_DRIVER: 'mysql', DB_URL: 'pass-word' }, ['DB_URL']],
    [
      { DB_DRIVER: 'postgresql', DB_DATABASE: 'postgresql://user:pass-word@host/shop' },
      ['DB_DATABASE', 'DB_URL'],
    ],
    [{ DB_DRIVER: 'oracle', DB_DATABASE: 'a' }, ['DB_DRIVER', 'oracle']],
    [{ DB_DRIVER: 'mysql', DB_DATABASE: 'a', DB_PORT: '0' }, ['DB_PORT', '0']],
    [{ DB_DRIVER: 'mysql', DB_DATABASE: 'a', DB_SSL: 'require' }, ['DB_SSL', 'require']],
    [{ DB_DRIVER: 'mysql', DB_DATABASE: 'a', DB_SCHEMA: 'a b' }, ['DB_SCHEMA', 'a b']],
  ])('%j is rejected, and no secret is shown', (variables, facts) => {
    expect(() => read(variables)).toThrow(QueueConfigurationException);
    expect(() => read(variables)).toThrow(mentions(...facts));
    expect(() => read(variables)).not.toThrow('pass-word');
  });

  test('the variables of a connection carry its name, in errors too', () => {
    const environment = {
      QUEUE_LEDGER_CONNECTION: 'sql',
      DB_LEDGER_DRIVER: 'postgresql',
      DB_LEDGER_URL: 'mysql://h/a',
      DB_DATABASE: 'shop.sqlite',
    };
    expect(() => connectionOf(environment, 'ledger')).toThrow(mentions('DB_LEDGER_URL', 'DB_LEDGER_DRIVER'));
  });

  test('variables of the application that the queue does not read are not named as used', () => {
    const used = (variables: Record<string, string>) => inspectEnvironment(variables, ['default']).used;
    expect(used({ QUEUE_CONNECTION: 'sql', DB_HOST: 'h', DB_PASSWORD: 'p' })).toEqual(['QUEUE_CONNECTION']);
    expect(used({ QUEUE_CONNECTION: 'memory', DB_DATABASE: 'a' })).toEqual(['QUEUE_CONNECTION']);
    expect(used({ QUEUE_CONNECTION: 'sql', DB_DATABASE: 'a', DB_PASSWORD: 'p' })).toEqual([
      'DB_DATABASE',
      'DB_PASSWORD',
      'QUEUE_CONNECTION',
    ]);
  });
});

describe('variables as people write them', { tags: ['no-server'] }, () => {
  const read = (variables: Record<string, string>, hasMikroOrm = false) =>
    connectionOf({ QUEUE_CONNECTION: 'sql', ...variables }, 'default', { hasMikroOrm });
  const DATABASE_URL = 'postgres://u:p@h/a';
  const connection = { driver: 'postgresql', database: 'a' };

  test.each<[Record<string, string>, unknown]>([
    [{ DB_DRIVER: 'Postgres', DB_DATABASE: 'a' }, { connection }],
    [{ QUEUE_CONNECTION: 'postgres', DB_DATABASE: 'a' }, { connection }],
    [
      { QUEUE_CONNECTION: 'MariaDB', DB_URL: 'mysql://h/a' },
      { connection: { driver: 'mariadb', url: 'mysql://h/a' } },
    ],
    [{ DB_DRIVER: 'pg', DB_DATABASE: 'a', DB_USERNAME: 'n' }, { connection: { ...connection, user: 'n' } }],
    [
      { DB_DRIVER: 'pg', DB_DATABASE: 'a', DB_USERNAME: 'n', DB_USER: 'u' },
      { connection: { ...connection, user: 'u' } },
    ],
    [{ DB_URL: DATABASE_URL, DB_USERNAME: 'n' }, { connection: { driver: 'postgresql', url: DATABASE_URL } }],
    [
      { DB_URL: 'postgres://h/a', PGUSER: 'u', DB_USERNAME: 'n' },
      { connection: { driver: 'postgresql', url: 'postgres://h/a' } },
    ],
    [{ DB_DATABASE: 'f', DB_USERNAME: 'n', DATABASE_URL }, { connection: { driver: 'sqlite', file: 'f' } }],
    [{ DB_URL: 'sqlite:f' }, { url: 'sqlite:f' }],
    [
      { DATABASE_URL, DB_USER: 'other', DB_PASSWORD: 'other', DB_PORT: 'any', DB_HOST: 'h' },
      { url: DATABASE_URL },
    ],
    [
      { DATABASE_URL, DB_SSL: 'true', DB_SCHEMA: 's' },
      { url: DATABASE_URL, ssl: true, schema: 's' },
    ],
    [
      { DATABASE_URL: `${DATABASE_URL}?sslmode=require`, DB_SSL: 'false' },
      { url: `${DATABASE_URL}?sslmode=require` },
    ],
    [
      { DATABASE_URL: 'mysql://h/a', DB_DRIVER: 'mariadb', DB_USERNAME: 'n', DB_PASSWORD: 'p&w' },
      { url: 'mariadb://h/a?user=n&password=p%26w' },
    ],
  ])('%j', (variables, options) => {
    expect(read(variables)).toEqual({ backend: 'sql', options, warnings: [] });
  });

  test.each<[Record<string, string>, string[]]>([
    [{ DATABASE_URL: 'postgres://u:pass-word#1@h/a' }, ['DATABASE_URL', 'encodeURIComponent']],
    [{ DB_URL: 'postgres://u:pass-word/1@h/a' }, ['DB_URL', 'encodeURIComponent']],
    [{ DATABASE_URL: 'mongodb://u:pass-word@h/a' }, ['DATABASE_URL', 'postgresql://']],
    [{ QUEUE_CONNECTION: 'mysql', DATABASE_URL }, ['QUEUE_CONNECTION', 'DATABASE_URL']],
    [
      { QUEUE_CONNECTION: 'postgres', DB_DRIVER: 'sqlite', DB_DATABASE: 'a' },
      ['QUEUE_CONNECTION', 'DB_DRIVER'],
    ],
  ])('%j is rejected without showing the password', (variables, facts) => {
    expect(() => read(variables)).toThrow(QueueConfigurationException);
    expect(() => read(variables)).toThrow(mentions(...facts));
    expect(() => read(variables)).not.toThrow('pass-word');
  });

  test('a DB_HOST that contradicts DATABASE_URL causes a warning', () => {
    expect(read({ DATABASE_URL, DB_HOST: 'other' })).toMatchObject({
      options: { url: DATABASE_URL },
      warnings: [expect.stringMatching(mentions('DB_HOST', 'DATABASE_URL'))],
    });
  });

  test('DATABASE_URL is not even validated if MikroORM is registered', () => {
    expect(read({ DATABASE_URL: 'mongodb://h/a' }, true)).toEqual({
      backend: 'sql',
      options: {},
      warnings: [],
    });
  });

  test('a named connection never uses DATABASE_URL', () => {
    const variables = { QUEUE_B_CONNECTION: 'sql', DATABASE_URL };
    expect(() => connectionOf(variables, 'b', { hasMikroOrm: false })).toThrow(mentions('DB_B_URL'));
    const { options, warnings } = connectionOf(variables, 'b', { hasMikroOrm: false, isCli: true });
    expect(options).toEqual({ contextName: 'b' });
    expect(warnings).toEqual([expect.stringMatching(mentions('DB_B_URL'))]);
  });

  test.each([
    ['DATABASE_URL without MikroORM', false],
    ['a registered MikroORM, and not DATABASE_URL', true],
  ])('an application stores its jobs in %s', async (_, hasMikroOrm) => {
    const ormFile = join(folder, 'orm.sqlite');
    for (const each of [file, ormFile])
      await migrateSqlQueue({ driver: 'sqlite', file: each }, { tablePrefix: 'shop_' });
    vi.stubEnv('DB_DATABASE', undefined);
    vi.stubEnv('DATABASE_URL', `sqlite:${file}`);
    const useFactory = async () => {
      const orm = await SqliteOrm.init({
        schemaGenerator: { skipTables: [/^shop_/] },
        dbName: ormFile,
        entities: [],
        discovery: { warnWhenNoEntities: false },
      });
      onTestFinished(() => orm.close());
      return orm;
    };
    @Module({ imports: [application()], providers: hasMikroOrm ? [{ provide: MikroORM, useFactory }] : [] })
    class RootModule {}
    const app = await NestFactory.createApplicationContext(RootModule, {
      logger: false,
      abortOnError: false,
    });
    await app.get(Queue).push(new Note('stored'));
    await app.close();
    const backend = await openBackend({
      url: `sqlite:${hasMikroOrm ? ormFile : file}`,
      tablePrefix: 'shop_',
    });
    expect(await backend.count('default')).toMatchObject({ ready: 1 });
  });
});

/** A user with a password, and a schema of the queue's own that belongs to it: what an operator would hand over. */
async function handedOver(driver: ServerDriver): Promise<{ database: string; schema: string; user: string }> {
  const database = await newDatabase(driver);
  const user = `${database}_u`;
  if (driver.name === 'postgresql') {
    await administer(driver, `create role ${user} login password 'pass-word'`);
    onTestFinished(() => administer(driver, `drop role ${user}`));
    await administer(driver, `create schema jobs authorization ${user}`, database);
    onTestFinished(() => administer(driver, `drop schema jobs cascade`, database));
    return { database, schema: 'jobs', user };
  }
  const schema = await newDatabase(driver);
  await administer(driver, `create user ${user} identified by 'pass-word'`);
  onTestFinished(() => administer(driver, `drop user ${user}`));
  await administer(driver, `grant all on ${database}.* to ${user}`);
  await administer(driver, `grant all on ${schema}.* to ${user}`);
  // Without TLS, MySQL accepts a password only once it has cached it.
  const login = { ...driver.address, user, password: 'pass-word', allowPublicKeyRetrieval: true };
  await (await createConnection(login)).end();
  return { database, schema, user };
}

describe.each(testedDrivers())('$name at $server from the environment', (driver) => {
  test.each(['parts', 'a URL'])('a worker runs what was pushed; the server is given as %s', async (form) => {
    const { database, schema, user } = await handedOver(driver);
    const { host, port } = driver.address;
    const connection: SqlServerConnectionOptions =
      form === 'parts'
        ? { driver: driver.name, host, port, database, user, password: 'pass-word' }
        : { driver: driver.name, url: `${driver.name}://${user}:pass-word@${host}:${port}/${database}` };
    await migrateSqlQueue(connection, { tablePrefix: 'shop_', schema });
    const { url, password } = connection;
    const variables = {
      DB_DRIVER: driver.name,
      DB_SCHEMA: schema,
      DB_URL: url,
      DB_DATABASE: connection.database,
    };
    const others = {
      DB_HOST: connection.host,
      DB_PORT: connection.port?.toString(),
      DB_USER: connection.user,
      DB_PASSWORD: password,
    };
    for (const [name, value] of Object.entries({ ...variables, ...others })) vi.stubEnv(name, value);
    const run = start(application(), ['--once'], async (worker) => {
      await worker.get(Queue).push(new Note('stored'));
    });
    expect(await run.ended).toBe(0);
    expect((await run.app).get(Journal, { strict: false }).lines).toEqual(['stored']);
    expect(JSON.stringify(run.log.lines)).not.toContain('pass-word');
  });

  test('a password that is rejected is not shown, nor is one in a URL', async () => {
    const { database, user } = await handedOver(driver);
    const { host, port } = driver.address;
    // PostgreSQL trusts this machine here and asks for no password: there the role is one that does not exist.
    const unknown = driver.name === 'postgresql' ? `${user}_gone` : user;
    vi.stubEnv('DB_DRIVER', driver.name);
    vi.stubEnv('DB_DATABASE', undefined);
    vi.stubEnv('DB_URL', `${driver.name}://${unknown}:wrong-pass-word@${host}:${port}/${database}`);
    const run = start(application(), ['--max-connection-failures=1']);
    expect(await run.ended).not.toBe(0);
    expect(JSON.stringify(run.log.lines)).not.toContain('pass-word');
    expect(run.log.event('worker.stopped')).toHaveLength(1);
  });

  test('DB_SSL=true asks for TLS, and does not go on without it', async () => {
    const { database, user } = await handedOver(driver);
    const variables = {
      DB_DRIVER: driver.name,
      DB_HOST: driver.address.host,
      DB_PORT: String(driver.address.port),
      DB_DATABASE: database,
      DB_SSL: 'true',
    };
    const others = { DB_USER: user, DB_PASSWORD: 'pass-word' };
    for (const [name, value] of Object.entries({ ...variables, ...others })) vi.stubEnv(name, value);
    const { connection } = connectionOf({ ...process.env } as Record<string, string>).options as SqlOptions;
    const backend = await openBackend({ connection: connection as SqlServerConnectionOptions });
    const failure: unknown = await backend.connect().catch((error: unknown) => error);
    // The servers of the tests have no TLS, or a certificate of their own, as each client says in its words.
    expect(inspect(failure)).toMatch(
      /does not support SSL|ER_SERVER_SSL_DISABLED|does not support secure connection|certificate/,
    );
  });
});

describe('DB_SSL=false', { tags: ['no-server'] }, () => {
  const tlsOf = (variables: Record<string, string>) => {
    const { options } = connectionOf({ QUEUE_CONNECTION: 'sql', DB_SSL: 'false', ...variables });
    const { source } = sqlSettings(options as SqlOptions);
    return source.kind === 'server' ? source.server.tls : null;
  };

  test.each([
    { DB_DRIVER: 'postgresql', DB_DATABASE: 'shop' },
    { DB_URL: 'postgresql://h/shop' },
    { DB_URL: 'postgresql://h/shop?sslmode=prefer' },
  ])('turns TLS off and does not leave the choice to PGSSLMODE: %j', (variables) => {
    expect(tlsOf(variables)).toEqual([false]);
  });

  test('keeps the TLS that the URL requires', () => {
    expect(tlsOf({ DB_URL: 'postgresql://h/shop?sslmode=verify-full' })).toEqual([{ host: 'h' }]);
  });
});
