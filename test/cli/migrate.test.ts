import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { kinetisQueueSql, sql } from '../../lib/sql.js';
import { testBackendContext } from '../../lib/testing/conformance/harness.js';
import { isTested } from '../support/servers.js';
import { temporaryFile } from '../support/sql/files.js';
import { administer, driverNamed, newDatabase } from '../support/sql/servers.js';
import { mentions } from '../support/mentions.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { findingsOf } from './support/findings.js';

type Environment = Record<string, string>;

async function sqliteDatabase(): Promise<Environment> {
  return { QUEUE_CONNECTION: 'sql', DB_DATABASE: await temporaryFile() };
}

async function serverDatabase(name: 'postgresql' | 'mariadb'): Promise<Environment> {
  const driver = driverNamed(name);
  const { host, port, user, password } = driver.address;
  return {
    QUEUE_CONNECTION: 'sql',
    DB_DRIVER: name,
    DB_HOST: host,
    DB_PORT: String(port),
    DB_USER: user,
    DB_DATABASE: await newDatabase(driver),
    ...(password === undefined ? {} : { DB_PASSWORD: password }),
  };
}

/** On MariaDB, a command would report the tables that other tests have with the default prefix. */
function withOwnPrefix(env: Environment): Environment {
  return { ...env, QUEUE_PREFIX: `p${randomBytes(6).toString('hex')}_` };
}

/** Databases without tables, on all that this run tests. */
const DATABASES: readonly (readonly [
  string,
  'sqlite' | 'postgresql' | 'mysql',
  () => Promise<Environment>,
])[] = [
  ...(isTested('sqlite') ? [['sqlite', 'sqlite', sqliteDatabase] as const] : []),
  ...(isTested('postgres') ? [['postgres', 'postgresql', () => serverDatabase('postgresql')] as const] : []),
  ...(isTested('mariadb') ? [['mariadb', 'mysql', () => serverDatabase('mariadb')] as const] : []),
];

test.each(DATABASES)('migrate makes the tables, once, on %s', async (_, __, open) => {
  const env = withOwnPrefix(await open());
  const missing = await commandLine(['migrate', '--check'], { env });
  expect(missing).toMatchObject({
    code: 1,
    out: expect.stringContaining('kinetis-queue migrate'),
    err: '',
  });
  const refused = await commandLine(['stats'], { env });
  expect(refused.code).toBe(64);
  expect(refused.err).toContain('kinetis-queue migrate');
  expect(await commandLine(['migrate'], { env })).toMatchObject({
    code: 0,
    out: expect.stringMatching(mentions('default', 6)),
    err: '',
  });
  expect(await jsonOf(['migrate'], { env })).toMatchObject({ code: 0, json: { before: 6, version: 6 } });
  expect(await commandLine(['migrate', '--check'], { env })).toMatchObject({
    code: 0,
    out: expect.stringMatching(mentions('default', 6)),
    err: '',
  });
  expect((await commandLine(['stats'], { env })).code).toBe(0);
});

test.each(DATABASES)(
  'migrate --sql prints what is missing, and runs none of it, on %s',
  async (_, dialect, open) => {
    const env = await open();
    const { code, out } = await commandLine(['migrate', '--sql'], { env });
    expect(code).toBe(0);
    const statements = kinetisQueueSql(dialect).flatMap((migration) => migration.statements);
    const withoutSchema = out.replace(/^create schema .*\n\n/, '').replaceAll('kinetis_queue.', '');
    expect(withoutSchema).toBe(statements.map((statement) => `${statement};\n\n`).join(''));
    expect((await commandLine(['migrate', '--check'], { env })).code).toBe(1);
    await commandLine(['migrate'], { env });
    expect(await commandLine(['migrate', '--sql'], { env })).toMatchObject({ code: 0, out: '' });
  },
);

test('several that migrate at once all end well', { tags: ['no-server'] }, async () => {
  const env = await sqliteDatabase();
  const results = await Promise.all([1, 2, 3].map(() => commandLine(['migrate'], { env })));
  expect(results.map(({ code }) => code)).toEqual([0, 0, 0]);
});

test('checking the tables creates no SQLite file', { tags: ['no-server'] }, async () => {
  const env = await sqliteDatabase();
  for (const flag of ['--check', '--sql']) await commandLine(['migrate', flag], { env });
  expect(existsSync(env['DB_DATABASE'] ?? '')).toBe(false);
});

test('the prefix of the environment names the tables', { tags: ['no-server'] }, async () => {
  const env: Environment = { ...(await sqliteDatabase()), QUEUE_PREFIX: 'shop_' };
  expect((await commandLine(['migrate', '--sql'], { env })).out).toContain(
    'create table if not exists shop_jobs',
  );
  const { out } = await commandLine(['migrate', '--json'], { env });
  expect(JSON.parse(out)).toEqual({ connection: 'default', before: 0, version: 6 });
  const backend = await sql({
    connection: { driver: 'sqlite', file: env['DB_DATABASE'] ?? '' },
    tablePrefix: 'shop_',
  })(testBackendContext());
  onTestFinished(() => backend.close());
  await backend.connect();
});

test('--check prints JSON', { tags: ['no-server'] }, async () => {
  const env = await sqliteDatabase();
  const { code, out } = await commandLine(['migrate', '--check', '--json'], { env });
  expect({ code, ...(JSON.parse(out) as object) }).toEqual({
    code: 1,
    connection: 'default',
    present: 0,
    needed: 6,
    isCurrent: false,
  });
});

test('newer tables are left alone, and serve this code', { tags: ['no-server'] }, async () => {
  const env = await sqliteDatabase();
  await commandLine(['migrate'], { env });
  const { openOrm } = await import('../support/sql/files.js');
  const orm = await openOrm(env['DB_DATABASE'] ?? '');
  await orm.em
    .getConnection()
    .execute('insert into kinetis_queue_schema (version, applied_at) values (7, 0)');
  expect(await jsonOf(['migrate'], { env })).toMatchObject({ code: 0, json: { before: 7, version: 7 } });
  expect((await commandLine(['migrate', '--check'], { env })).code).toBe(0);
});

test('--check and --sql together are rejected', { tags: ['no-server'] }, async () => {
  const { code, err } = await commandLine(['migrate', '--check', '--sql'], { env: await sqliteDatabase() });
  expect({ code, err }).toEqual({ code: 64, err: expect.stringMatching(mentions('--check', '--sql')) });
});

test('a path that is not a file is reported, with exit code 69', { tags: ['no-server'] }, async () => {
  const env = { QUEUE_CONNECTION: 'sql', DB_DATABASE: dirname(await temporaryFile()) };
  const { code, err } = await commandLine(['migrate'], { env });
  expect(code).toBe(69);
  expect(err).toMatch(/SQLITE_CANTOPEN|unable to open/);
});

test.runIf(isTested('postgres'))('a schema that is not there is asked for', async () => {
  const env: Environment = { ...(await serverDatabase('postgresql')), DB_SCHEMA: 'shop' };
  const { code, err } = await commandLine(['migrate'], { env });
  expect(code).toBe(64);
  expect(err).toMatch(mentions('shop'));
  await administer(driverNamed('postgresql'), 'create schema shop', env['DB_DATABASE']);
  expect((await commandLine(['migrate'], { env })).code).toBe(0);
});

describe.each(DATABASES)('tables in another place on %s', (_, dialect, newEnvironment) => {
  async function newSchema(env: Environment): Promise<string> {
    if (dialect === 'mysql') return newDatabase(driverNamed('mariadb'));
    await administer(driverNamed('postgresql'), 'create schema "Shop"', env['DB_DATABASE']);
    return 'Shop';
  }

  async function expectReported(env: Environment, place: string): Promise<void> {
    const { code, about } = await findingsOf(env);
    expect(code).toBe(1);
    expect(about('other tables')).toMatchObject([
      { level: 'warning', message: expect.stringContaining(place) },
    ]);
    for (const line of ['stats', 'migrate --check', 'migrate --sql', 'migrate'])
      expect((await commandLine(line.split(' '), { env })).err, line).toContain(place);
  }

  test('are reported if they have another prefix', async () => {
    const env = withOwnPrefix(await newEnvironment());
    await commandLine(['migrate'], { env: { ...env, QUEUE_PREFIX: 'shop_' } });
    await expectReported(env, 'shop_');
    expect(await commandLine(['migrate'], { env })).toMatchObject({ code: 0, err: '' });
  });

  test.runIf(dialect !== 'sqlite')('are reported if they are in another schema', async () => {
    const env = withOwnPrefix(await newEnvironment());
    const schema = await newSchema(env);
    const ofApplication = { ...env, DB_SCHEMA: schema };
    await commandLine(['migrate'], { env: ofApplication });
    expect((await findingsOf(ofApplication)).about('other tables')).toEqual([]);
    await expectReported(env, schema);

    // Both schemas have tables now.
    expect((await findingsOf(env)).about('other tables')).toMatchObject([
      { level: dialect === 'mysql' ? 'ok' : 'warning', message: expect.stringContaining(schema) },
    ]);
    expect((await findingsOf(ofApplication)).about('other tables')).toMatchObject([{ level: 'ok' }]);
  });

  test.runIf(dialect === 'postgresql')('are its own if the search path finds them', async () => {
    const env = withOwnPrefix(await newEnvironment());
    await commandLine(['migrate'], { env: { ...env, DB_SCHEMA: await newSchema(env) } });
    await administer(
      driverNamed('postgresql'),
      `alter database ${env['DB_DATABASE']} set search_path = public, "Shop"`,
    );
    expect(await commandLine(['migrate'], { env })).toMatchObject({
      err: '',
      locations: [expect.stringContaining('Shop')],
    });
  });
});
