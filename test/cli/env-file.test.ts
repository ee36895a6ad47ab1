import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { readEnvFile } from '../../lib/module/configuration/env-file.js';
import { mentions } from '../support/mentions.js';
import { newJob } from '../support/backends/jobs.js';
import { commandLine } from './support/command-line.js';
import { folderWith } from './support/config-file.js';
import { kinetisQueue } from './support/kinetis-queue.js';
import { sqliteStore } from './support/sqlite-store.js';

const PLAIN = 'A=1\nB=zwö\n';
const utf16 = (text: string) => Buffer.from(text, 'utf16le');
const read = async (content: string | Buffer) =>
  readEnvFile(join(await folderWith({ '.env': content }), '.env'));

describe('an env file', () => {
  test.each<[string, string | Buffer]>([
    ['a byte order mark', `\uFEFF${PLAIN}`],
    ['a byte order mark before a comment', `\uFEFF# queue\n${PLAIN}`],
    ['blank lines and lines of spaces', '\nA=1\n   \n\t\n\u00A0\nB=zwö'],
    ['CRLF', 'A=1\r\n \r\nB=zwö\r\n'],
    ['CR', 'A=1\rB=zwö\r'],
    ['quotes', `A="1"\nB='zwö'`],
    ['export', 'export A=1\n  export \tB=zwö'],
    ['spaces around names and values', '  A = 1 \nB\t=\t"zwö" '],
    ['comments', 'A=1 # one\n  # B="no\n#A=2\nB="zwö" # two'],
    ['a variable that is set again', 'A=0\n \nA=1\nB=zwö'],
    ['UTF-16, as PowerShell writes it', utf16('\uFEFFA=1\r\nB=zwö\r\n')],
    ['big-endian UTF-16', utf16(`\uFEFF${PLAIN}`).swap16()],
    ['a line that PowerShell appended', Buffer.concat([Buffer.from('B=zwö\n'), utf16('A=1\r\n')])],
  ])('may have %s', async (_, content) => {
    expect(await read(content)).toEqual({ variables: { A: '1', B: 'zwö' }, invalidLines: [] });
  });

  test.each([
    ['"p#w=d"', 'p#w=d'],
    ['p#w', 'p'],
    ['a=b?c=d', 'a=b?c=d'],
    ['"a\\nb"', 'a\nb'],
    ["'C:\\new'", 'C:\\new'],
    ['`a"b`', 'a"b'],
    ['"a\n \nC=b"', 'a\n \nC=b'],
    ['"open', '"open'],
    ['${B}', '${B}'],
    ['', ''],
  ])('gives A=%j the value that Node gives it', async (text, value) => {
    expect((await read(`A=${text}\nB=2`)).variables).toEqual({ A: value, B: '2' });
  });
});

describe('--env-file', () => {
  test('warns about a line that is no assignment, without showing it', async () => {
    const { env } = await sqliteStore();
    const folder = await folderWith({ '.env': '\nA="1\n"\nDB_PASSWORD: hunter2\n' });
    const { code, err } = await commandLine(['stats', '--env-file=.env'], { env, folder });
    expect(code).toBe(0);
    expect(err).toMatch(mentions('warning', '.env', 4));
    expect(err).not.toContain('hunter2');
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

  test(
    'reaches the --config file of the built command, from a UTF-16 file',
    { tags: ['release'] },
    async () => {
      const { env, backend } = await sqliteStore();
      await backend.store([newJob({ queue: 'invoices' })]);
      const folder = await folderWith({
        '.env': utf16(`\uFEFF  \r\nQUEUE_FILE=${env['DB_DATABASE']}\r\n`),
        'config.mjs': `
        import { sql } from ${JSON.stringify(`${process.cwd()}/dist/lib/sql.js`)};
        export default { default: sql({ connection: { driver: 'sqlite', file: process.env.QUEUE_FILE } }) };`,
      });
      const { code, out, err } = await kinetisQueue(['stats', '--env-file', '.env', '--config=config.mjs'], {
        folder,
      });
      expect({ code, err }).toEqual({ code: 0, err: '' });
      expect(out).toContain('invoices');
    },
  );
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
