// @module-tag no-server
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { COMMANDS } from '../../lib/cli/command-list.js';
import { COMMON_OPTIONS } from '../../lib/cli/options.js';
import type { Option } from '../../lib/module/configuration/option.js';
import { freePorts } from '../support/network/free-port.mjs';
import { newJob } from '../support/sql/files.js';
import { mentions } from '../support/mentions.js';
import { commandLine } from './support/command-line.js';
import { limitedFolder, folderWith, sqliteFactory } from './support/config-file.js';
import { sqliteStore } from './support/sqlite-store.js';

test.each(['--version', '-v'])('%s prints the version of the package', async (flag) => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'));
  expect(await commandLine([flag])).toMatchObject({ code: 0, out: `${version}\n`, err: '' });
});

describe('help', () => {
  test.each([[[]], [['--help']], [['-h']], [['help']]])('%j lists the commands', async (argv) => {
    const { code, out, err } = await commandLine(argv);
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toMatch(mentions(...COMMANDS.map(({ name }) => name)));
  });

  test.each(COMMANDS.map((command) => [command.name, command] as const))(
    '%s --help lists every flag, and touches nothing',
    async (name, { load }) => {
      const { options } = await load();
      const { code, out } = await commandLine([...name.split(' '), '--help']);
      expect(code).toBe(0);
      for (const { flag } of Object.values<Option<unknown>>({ ...options, ...COMMON_OPTIONS })) {
        expect(out).toContain(`--${flag}`);
      }
    },
  );
});

test.each([
  [['stat'], ['stat', 'stats']],
  [['stats', 'mail'], ['mail']],
  [
    ['stats', '--conection=x'],
    ['--conection', '--connection'],
  ],
  [['--json', 'stats'], ['--json']],
  [['stats', '--json=yes'], ['--json']],
])('%j is a usage error', async (argv, facts) => {
  const { code, out, err } = await commandLine(argv, { env: { QUEUE_CONNECTION: 'memory' } });
  expect({ code, out }).toEqual({ code: 64, out: '' });
  expect(err).toMatch(mentions(...facts));
});

describe('connections', () => {
  test('come from the environment, by --connection or QUEUE_CONNECTION_NAME', async () => {
    const { env, backend } = await sqliteStore('ledger');
    await backend.store([newJob({ queue: 'invoices' })]);
    const all = { ...env, QUEUE_CONNECTION: 'memory', QUEUE_CONNECTIONS: 'default,ledger' };
    const byFlag = await commandLine(['stats', '--connection=ledger'], { env: all });
    expect(byFlag.out).toContain('invoices');
    const byVariable = await commandLine(['stats'], { env: { ...all, QUEUE_CONNECTION_NAME: 'ledger' } });
    expect(byVariable.out).toContain('invoices');
  });

  test('variables of --env-file are below those that are set', async () => {
    const { env, backend } = await sqliteStore();
    await backend.store([newJob({ queue: 'invoices' })]);
    const folder = await folderWith({
      '.env': `QUEUE_CONNECTION=redis\nDB_DATABASE=${env['DB_DATABASE']}\n`,
    });
    const { out } = await commandLine(['stats', '--env-file=.env'], {
      env: { QUEUE_CONNECTION: 'sql' },
      folder,
    });
    expect(out).toContain('invoices');
  });

  test.each([
    ['an object', 'config.mjs', (store: string) => `export default { default: ${store} };`],
    ['a function', 'config.mjs', (store: string) => `export default async () => ({ default: ${store} });`],
    ['CommonJS', 'config.cjs', (store: string) => `module.exports = { default: ${store} };`],
  ])('come from %s of a --config file', async (_, name, textOf) => {
    const store = await sqliteStore();
    await store.backend.store([newJob({ queue: 'invoices' })]);
    const folder = await folderWith({ [name]: textOf(sqliteFactory(store)) });
    const { code, out, err } = await commandLine(['stats', `--config=${name}`], { folder });
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toContain('invoices');
  });

  test.each([
    ['missing.mjs', '', ['missing.mjs']],
    ['broken.mjs', 'export default {', ['broken.mjs']],
    ['throws.mjs', "export default () => { throw new Error('no address'); };", ['throws.mjs', 'no address']],
    ['none.mjs', 'export const x = 1;', ['none.mjs']],
    ['empty.mjs', 'export default {};', ['empty.mjs']],
    ['wrong.mjs', "export default { ledger: 'redis' };", ['wrong.mjs', 'ledger']],
    ['other.mjs', 'export default { ledger: () => 1 };', ['default', 'ledger']],
    ['odd.mjs', 'export default { default: () => 1 };', ['default', 'QueueBackend']],
  ])('a --config file %s is rejected', async (name, text, facts) => {
    const folder = await folderWith(text === '' ? {} : { [name]: text });
    const { code, out, err } = await commandLine(['stats', `--config=${name}`], { folder });
    expect({ code, out }).toEqual({ code: 64, out: '' });
    expect(err).toMatch(mentions(...facts));
  });

  test('a missing env file is rejected', async () => {
    const { code, err } = await commandLine(['stats', '--env-file=none.env']);
    expect(code).toBe(64);
    expect(err).toMatch(mentions('--env-file', 'none.env', 'ENOENT'));
  });
});

describe('exit codes', () => {
  const refusals: readonly (readonly [string, Readonly<Record<string, string>>, number, string[]])[] = [
    ['no connection', {}, 64, ['QUEUE_CONNECTION']],
    [
      'an unknown connection',
      { QUEUE_CONNECTION_NAME: 'ledger', QUEUE_CONNECTION: 'memory' },
      64,
      ['ledger'],
    ],
    ['memory', { QUEUE_CONNECTION: 'memory' }, 1, ['memory']],
    ['sync', { QUEUE_CONNECTION: 'sync' }, 1, ['sync']],
    ["the application's ORM", { QUEUE_CONNECTION: 'sql' }, 64, ['MikroORM', '--config']],
    [
      'a file that is not there',
      { QUEUE_CONNECTION: 'sql', DB_DATABASE: '/nowhere/q.sqlite' },
      64,
      ['/nowhere/q.sqlite'],
    ],
  ];

  test.each(refusals)('%s', async (_, env, expected, facts) => {
    const { code, out, err } = await commandLine(['stats'], { env });
    expect({ code, out }).toEqual({ code: expected, out: '' });
    expect(err).toMatch(mentions(...facts));
    expect(err).not.toContain('\n    at ');
  });

  test('64 where the backend cannot list its queues and none is named', async () => {
    const folder = await limitedFolder(await sqliteStore(), { listQueues: false });
    const argv = ['stats', '--config=config.mjs'];
    const { code, err } = await commandLine(argv, { folder });
    expect(code).toBe(64);
    expect(err).toMatch(mentions('limited', '--queue'));
    expect((await commandLine([...argv, '--queue=mail'], { folder })).code).toBe(0);
  });

  test.each(['redis', 'sql'])('69 where the server of %s is unreachable', async (driver) => {
    const [port = 0] = await freePorts(1);
    const env =
      driver === 'redis'
        ? { QUEUE_CONNECTION: 'redis', REDIS_URL: `redis://:hunter2@127.0.0.1:${port}` }
        : {
            QUEUE_CONNECTION: 'sql',
            DB_DRIVER: 'postgresql',
            DB_URL: `postgres://u:hunter2@127.0.0.1:${port}/q`,
          };
    const { code, out, err } = await commandLine(['stats'], { env });
    expect({ code, out }).toEqual({ code: 69, out: '' });
    expect(err).toContain('ECONNREFUSED');
    expect(err).not.toContain('hunter2');
  });

  test('70 for an internal error, with its stack', async () => {
    const folder = await folderWith({
      'config.mjs': `export default { default: () => { throw new TypeError('x is not y'); } };`,
    });
    const { code, err } = await commandLine(['stats', '--config=config.mjs'], { folder });
    expect(code).toBe(70);
    expect(err).toContain('TypeError: x is not y\n    at ');
  });
});

test.each([
  ['Redis', 'REDIS_URL', 'redis'],
  ['RabbitMQ', 'QUEUE_RABBITMQ_URL', 'amqp'],
])('a URL parameter that %s does not apply causes a warning', async (backend, variable, scheme) => {
  const [port] = await freePorts(1);
  const env = {
    QUEUE_CONNECTION: backend,
    [variable]: `${scheme}://127.0.0.1:${port}?ssl_cert_reqs=hunter2`,
  };
  const { err } = await commandLine(['migrate'], { env });
  expect(err).toMatch(mentions('warning', 'ssl_cert_reqs'));
  expect(err).not.toContain('hunter2');
});

test('a misspelled variable causes a warning', async () => {
  const { env } = await sqliteStore();
  const { code, err } = await commandLine(['stats'], { env: { ...env, QUEUE_PREFX: 'shop' } });
  expect(code).toBe(0);
  expect(err).toMatch(mentions('QUEUE_PREFX', 'QUEUE_PREFIX'));
});
