// @module-tag no-server
import { expect, test } from 'vitest';
import { Variables } from '../../lib/module/configuration/variables.js';
import { readConnection } from '../../lib/module/environment-connections.js';
import { readUrlFlag } from '../../lib/cli/url-flag.js';
import { temporaryFile } from '../support/sql/files.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { folderWith } from './support/config-file.js';

const newUrl = async () => `sqlite:${await temporaryFile()}`;
const suggestionIn = (text: string) => /npx kinetis-queue (.*)\n$/.exec(text)[1].split(' ');
const isMigrated = async (url: string, env = {}) =>
  (await commandLine(['migrate', '--check', '--url', url], { env })).code === 0;

test('--url replaces the backend and the server of the variables, and keeps their prefix', async () => {
  const url = await newUrl();
  const env = { QUEUE_CONNECTION: 'memory', DB_DATABASE: await temporaryFile(), QUEUE_PREFIX: 'shop_' };
  expect(await commandLine(['migrate', `--url=${url}`], { env })).toMatchObject({ code: 0, err: '' });
  expect([await isMigrated(url), await isMigrated(url, { QUEUE_PREFIX: 'shop_' })]).toEqual([false, true]);
});

test('--url applies to the connection that --connection names', async () => {
  const result = await jsonOf(['migrate', '--connection=ledger', `--url=${await newUrl()}`], {});
  expect(result).toMatchObject({ code: 0, json: { connection: 'ledger' } });
});

const REDIS = { REDIS_URL: 'redis://cache', REDIS_DB: '3', REDIS_TLS: 'true' };
const SQL = { QUEUE_CONNECTION: 'sql', DB_URL: 'postgres://db/shop', DB_SCHEMA: 'a', DB_PASSWORD: 'secret' };

test.each([
  ['REDIS_URL', REDIS, 'redis', { url: 'rediss://cache/3' }],
  ['redis://other', REDIS, 'redis', {}],
  ['amqp://other', { QUEUE_RABBITMQ_URL: 'amqp://broker' }, 'rabbitmq', {}],
  ['postgres://owner@db/shop', SQL, 'sql', { schema: 'a' }],
  ['postgres://other/shop?schema=b', SQL, 'sql', {}],
  ['sqlite:other', SQL, 'sql', {}],
  ['postgres://other/shop', { DB_SCHEMA: 'a' }, 'sql', {}],
])('--url=%s takes only the variables that belong to it', (url, env, backend, options) => {
  const settings = readConnection(new Variables(env), { isCli: true }, () => {}, readUrlFlag(url, env));
  expect(settings).toEqual({ backend, options: { url, ...options } });
});

test.each([
  ['postgres://db/shop', { DB_SCHEMA: 'a' }, true],
  ['postgres://db/shop?schema=a', { DB_SCHEMA: 'a' }, false],
  ['postgres://owner@db/shop', SQL, false],
  ['sqlite:other', { DB_SCHEMA: 'a' }, false],
])('--url=%s warns only if it leaves the schema of DB_SCHEMA for the default one', (url, env, warns) => {
  const warnings: string[] = [];
  readConnection(new Variables(env), { isCli: true }, (text) => warnings.push(text), readUrlFlag(url, env));
  expect(warnings).toEqual(warns ? [expect.stringContaining('DB_SCHEMA')] : []);
});

test.each([
  ['the environment', null, []],
  ['a .env file that was not loaded', '.env', []],
  ['the file of --env-file', 'live.env', ['--env-file=live.env']],
])('with only DATABASE_URL in %s, the error prints a command that works', async (_, file, flags) => {
  const url = await newUrl();
  const folder = await folderWith(file ? { [file]: `DATABASE_URL=${url}` } : {});
  const options = { folder, env: file ? {} : { DATABASE_URL: url } };
  const { code, err } = await commandLine(['migrate', ...flags], options);
  expect(code).toBe(64);
  expect(err).not.toContain(url);
  expect(await commandLine(suggestionIn(err), options)).toMatchObject({ code: 0, err: '' });
  expect(await isMigrated(url)).toBe(true);
});

test('a suggested command keeps the other flags, but repeats no data', async () => {
  const env = { DATABASE_URL: await newUrl() };
  expect(suggestionIn((await commandLine(['migrate', '--check'], { env })).err)).toContain('--check');
  const { err } = await commandLine(['job', 'signal', '--id=a', '--name=b', '--data', '4711'], { env });
  expect(err).toContain('--url=DATABASE_URL');
  expect(err).not.toContain('4711');
});

test('the advice of a command keeps --url, without showing the URL', async () => {
  const url = await newUrl();
  const check = async (env) => (await commandLine(['migrate', '--check', `--url=${url}`], { env })).out;
  expect(await check({ SHOP_URL: url })).toContain('migrate --url=SHOP_URL');
  expect(await check({})).not.toContain(url);
});

test.each([
  ['--url='],
  ['--url=NOT_SET'],
  ['--url=mongodb://ada:hunter2@db/shop'],
  ['--url=postgres://ada:hunter2@db:port/shop'],
  ['--url=sqlite:a', '--config=a.js'],
])('%s %s is rejected without showing a password', async (...flags) => {
  const { code, err } = await commandLine(['migrate', ...flags]);
  expect(code).toBe(64);
  expect(err).not.toContain('hunter2');
});
