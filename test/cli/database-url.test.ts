import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { mentions } from '../support/mentions.js';
import { isTested } from '../support/servers.js';
import { temporaryFile } from '../support/sql/files.js';
import { administer, connectionTo, driverNamed, newDatabase } from '../support/sql/servers.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { folderWith } from './support/config-file.js';

/** Runs a command in a project that does not have MikroORM. */
const run = async (argv: string[], env: Record<string, string>) =>
  commandLine(argv, { env, folder: await folderWith({}) });

test('DATABASE_URL can name a SQLite file', { tags: ['no-server'] }, async () => {
  const env = { QUEUE_CONNECTION: 'SQLite', DATABASE_URL: `file:${await temporaryFile()}` };
  expect(await run(['migrate'], env)).toMatchObject({ code: 0, err: '' });
  expect((await run(['doctor'], env)).out).toMatch(mentions('DATABASE_URL'));
});

test('the CLI warns about DATABASE_URL in a project that has MikroORM', { tags: ['no-server'] }, async () => {
  const env = { QUEUE_CONNECTION: 'sql', DATABASE_URL: `file:${await temporaryFile()}` };
  const { code, err } = await commandLine(['migrate'], { env });
  expect(code).toBe(0);
  expect(err).toMatch(mentions('warning', 'DATABASE_URL', 'MikroORM', 'DB_URL'));
});

test(
  'a MikroORM that the project does not depend on causes no warning',
  { tags: ['no-server'] },
  async () => {
    const folder = await folderWith({ 'package.json': '{ "dependencies": { "pg": "8" } }' });
    await mkdir(join(folder, 'node_modules/@mikro-orm/core'), { recursive: true });
    const env = { QUEUE_CONNECTION: 'sql', DATABASE_URL: `file:${await temporaryFile()}` };
    expect(await commandLine(['migrate'], { env, folder })).toMatchObject({ code: 0, err: '' });
  },
);

test('an unrelated DATABASE_URL does not affect another connection', { tags: ['no-server'] }, async () => {
  const env = {
    QUEUE_CONNECTIONS: 'default,ledger',
    QUEUE_CONNECTION: 'sql',
    DATABASE_URL: 'mongodb://db/shop',
    QUEUE_LEDGER_CONNECTION: 'sql',
    DB_LEDGER_DATABASE: await temporaryFile(),
  };
  expect(await run(['migrate', '--connection=ledger'], env)).toMatchObject({ code: 0, err: '' });
});

describe.runIf(isTested('postgres')).each(['DATABASE_URL', 'DB_URL'])('PostgreSQL from %s', (variable) => {
  async function newUrl() {
    const driver = driverNamed('postgresql');
    const database = await newDatabase(driver);
    const { host, port, user = '', password = '' } = connectionTo(driver, database);
    const envOf = (query: string, login = `${user}:${encodeURIComponent(password)}@`) => ({
      QUEUE_CONNECTION: 'postgres',
      [variable]: `postgres://${login}${host}:${port}/${database}?${query}`,
    });
    return { envOf, user, password, execute: (statement: string) => administer(driver, statement, database) };
  }

  test.each(['schema=app', 'options=-c%20search_path%3Dapp'])(
    '?%s puts the tables in that schema',
    async (query) => {
      const { envOf, execute } = await newUrl();
      await execute('create schema app');
      const env = envOf(`${query}&pgbouncer=true&sslmode=prefer`);
      expect(await run(['migrate'], env)).toMatchObject({ code: 0, err: '' });
      await execute('select from app.kinetis_queue_jobs');
      expect(await jsonOf(['migrate', '--check'], { env: envOf('') })).toMatchObject({
        json: { present: 0 },
      });
    },
  );

  test('tables that exist only in the default schema stay in use, with a warning', async () => {
    const { envOf, execute } = await newUrl();
    await execute('create schema app');
    await run(['migrate'], envOf(''));
    const { code, err } = await run(['stats'], envOf('schema=app'));
    expect(code).toBe(0);
    expect(err).toMatch(mentions('warning', 'schema'));
  });

  test('a parameter that is not applied is named, even by a doctor that finds no tables', async () => {
    const env = (await newUrl()).envOf('connection_limit=5');
    expect((await run(['doctor'], env)).out).toMatch(mentions('warning', 'connection_limit'));
    expect((await run(['migrate'], env)).err).toMatch(mentions('warning', 'connection_limit'));
  });

  test('DB_USERNAME is the user if the URL has none', async () => {
    const { envOf, user, password } = await newUrl();
    const stranger = { DB_USERNAME: 'no_such_role' };
    expect((await run(['migrate'], { ...envOf('', ''), ...stranger })).err).toContain('no_such_role');
    expect(
      (await run(['migrate'], { ...envOf('', ''), DB_USERNAME: user, DB_PASSWORD: password })).code,
    ).toBe(0);
    expect((await run(['stats'], { ...envOf(''), ...stranger })).code).toBe(0);
  });
});
