// @module-tag no-server
import { describe, expect, onTestFinished, test } from 'vitest';
import { mentions } from '../support/mentions.js';
import { newJob } from '../support/backends/jobs.js';
import { commandLine } from './support/command-line.js';
import { folderWith } from './support/config-file.js';
import { kinetisQueue } from './support/kinetis-queue.js';
import { sqliteStore } from './support/sqlite-store.js';

const utf16 = (text: string) => Buffer.from(text, 'utf16le');

async function statsWith(content: string | Buffer) {
  const env = { ...(await sqliteStore()).env, QUEUE_CONNECTION: undefined };
  return commandLine(['stats', '--env-file=.env'], { env, folder: await folderWith({ '.env': content }) });
}

describe('--env-file', () => {
  test.each([
    '\uFEFFQUEUE_CONNECTION=sql\r\n \r\nA=1\r\n',
    'A=1\rQUEUE_CONNECTION=sql\r',
    '  # A="no\nexport QUEUE_CONNECTION = "sql" # or redis',
    'QUEUE_CONNECTION: sql',
  ])('reads %j as @nestjs/config does', async (content) => {
    expect((await statsWith(content)).code).toBe(0);
  });

  test.each([
    ['as PowerShell writes it', utf16('\uFEFFQUEUE_CONNECTION=sql\r\n')],
    ['in an appended line', Buffer.concat([Buffer.from('QUEUE_CONNECTION=sql\n'), utf16('A=1\r\n')])],
  ])('rejects UTF-16 %s, which the application cannot read either', async (_, content) => {
    expect(await statsWith(content)).toMatchObject({ code: 64, err: expect.stringContaining('UTF-8') });
  });

  test('warns of a variable that the environment overrides or that is not expanded, without its value', async () => {
    const env = { ...(await sqliteStore()).env, QUEUE_PREFIX: undefined };
    const folder = await folderWith({ 'a.env': 'DB_DATABASE=hunter2\nPATH=other' });
    const { err } = await commandLine(['stats', '--env-file=a.env'], { env: { ...env, PATH: 'x' }, folder });
    expect(err).toMatch(mentions('DB_DATABASE', 'a.env'));
    expect(err).not.toMatch(/hunter2|PATH/);
    const unexpanded = await folderWith({ 'a.env': 'QUEUE_PREFIX=${APP}_' });
    const result = await commandLine(['stats', '--env-file=a.env'], { env, folder: unexpanded });
    expect(result.err).toMatch(/warning: QUEUE_PREFIX/);
  });

  test('is part of a command that an error suggests', async () => {
    const env = { ...(await sqliteStore()).env, QUEUE_PREFIX: undefined };
    const folder = await folderWith({ 'a b.env': 'QUEUE_PREFIX=other_' });
    const { err } = await commandLine(['stats', '--env-file=a b.env'], { env, folder });
    expect(err).toContain("migrate --env-file='a b.env'");
  });

  test('reaches the --config file of the built command', { tags: ['release'] }, async () => {
    const { env, backend } = await sqliteStore();
    await backend.store([newJob({ queue: 'invoices' })]);
    const folder = await folderWith({
      '.env': `\uFEFF  \r\nQUEUE_FILE=${env['DB_DATABASE']}\r\n`,
      'config.mjs': `
        import { sql } from ${JSON.stringify(`${process.cwd()}/dist/lib/sql.js`)};
        export default { default: sql({ connection: { driver: 'sqlite', file: process.env.QUEUE_FILE } }) };`,
    });
    const { code, out, err } = await kinetisQueue(['stats', '--env-file', '.env', '--config=config.mjs'], {
      folder,
    });
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toContain('invoices');
  });
});

describe('a .env file that was not loaded', () => {
  test.each<[string, Record<string, string>, string[]]>([
    ['QUEUE_CONNECTION=sql', {}, []],
    ['DATABASE_URL=postgres://u:hunter2@db/shop', { QUEUE_CONNECTION: 'sql' }, []],
    ['DB_DATABASE=hunter2', { QUEUE_CONNECTION: 'sql', DB_DRIVER: 'mysql' }, []],
    ['QUEUE_CONNECTIONS=default,ledger', { QUEUE_CONNECTION: 'memory' }, ['--connection=ledger']],
  ])('is named with the fix, if it has %s', async (line, env, flags) => {
    const folder = await folderWith({ '.env': line });
    const { code, err } = await commandLine(['stats', ...flags], { env, folder });
    expect(code).toBe(64);
    expect(err).toMatch(mentions(line.replace(/=.*/, ''), '--env-file=.env'));
    expect(err).not.toContain('hunter2');
  });

  test('is not advised while another env file is in use', async () => {
    const folder = await folderWith({
      '.env': 'DB_URL=postgres://db/live',
      'staging.env': 'QUEUE_CONNECTION=sql',
    });
    const byCli = await commandLine(['stats', '--env-file=staging.env'], { folder });
    const { execArgv } = process;
    onTestFinished(() => void (process.execArgv = execArgv));
    process.execArgv = ['--enable-source-maps', '--env-file', 'staging.env'];
    const byNode = await commandLine(['stats'], { folder, env: { QUEUE_CONNECTION: 'sql' } });
    for (const { code, err } of [byCli, byNode]) {
      expect(code).toBe(64);
      expect(err).toMatch(mentions('DB_URL', 'staging.env'));
      expect(err).not.toMatch(/[ =]\.env/);
    }
  });

  test('is not named if it has no queue variable', async () => {
    const { code, err } = await commandLine(['stats'], { folder: await folderWith({ '.env': 'PORT=3000' }) });
    expect(code).toBe(64);
    expect(err).not.toContain('--env-file');
  });
});
