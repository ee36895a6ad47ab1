// @module-tag no-server
// @module-tag release
// Each test starts the built command.
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { commandLine } from './support/command-line.js';
import { folderWith } from './support/config-file.js';
import { kinetisQueue } from './support/kinetis-queue.js';

const SQL = JSON.stringify(join(process.cwd(), 'dist/lib/sql.js'));
const BACKEND = `sql({ url: process.env.SHOP_URL, tablePrefix: 'shop_' })`;
const COMPILED = `Object.defineProperty(exports, '__esModule', { value: true }); const { sql } = require(${SQL});`;

const packageJson = (settings: unknown) => JSON.stringify({ 'kinetis-queue': settings });

function project(settings: unknown, files = {}) {
  return folderWith({
    'package.json': packageJson(settings),
    '.env': 'QUEUE_CONNECTION=sql\nDB_DATABASE=/nowhere/env.sqlite\nSHOP_URL=sqlite:shop.sqlite',
    ...files,
  });
}

// Vitest would load these files in its own way, so the built command runs.
test.each([
  ['an ES module', 'mjs', `import { sql } from ${SQL}; export default () => ({ default: ${BACKEND} });`],
  [
    'a compiled function',
    'js',
    `${COMPILED} exports.default = async (optional) => ({ default: ${BACKEND} });`,
  ],
  ['a compiled object', 'js', `${COMPILED} exports.default = { default: ${BACKEND} };`],
  ['a compiled backend', 'js', `${COMPILED} exports.default = ${BACKEND};`],
])('a command in a subfolder uses the env file and %s that package.json names', async (_, ending, code) => {
  const config = `queue.config.${ending}`;
  const folder = await project({ config, envFile: '.env' }, { [config]: code });
  mkdirSync(join(folder, 'src'));
  const result = await kinetisQueue(['migrate'], { folder: join(folder, 'src') });
  expect(result).toMatchObject({ code: 0, locations: [expect.stringContaining('shop_')] });
  expect(existsSync(join(folder, 'shop.sqlite'))).toBe(true);
});

test.each([
  ['uses its context', `(context) => ${BACKEND}({ warn: context.warn })`],
  ['ignores its context', `async () => ${BACKEND}({ warn() {} })`],
])('a compiled file can export one custom backend that %s', async (_, factory) => {
  const config = 'queue.config.js';
  const folder = await project(
    { config, envFile: '.env' },
    { [config]: `${COMPILED} exports.default = ${factory};` },
  );
  expect(await kinetisQueue(['migrate'], { folder })).toMatchObject({ code: 0 });
});

test('a variable of the env file names the same SQLite file in a subfolder', async () => {
  const folder = await project({ envFile: '.env' });
  mkdirSync(join(folder, 'src'));
  await kinetisQueue(['migrate', '--url=SHOP_URL'], { folder: join(folder, 'src') });
  expect(existsSync(join(folder, 'shop.sqlite'))).toBe(true);
});

test('--url warns that the connections file does not apply', async () => {
  const folder = await project({ config: 'queue.config.js', envFile: '.env' });
  expect((await commandLine(['migrate', '--sql', '--url=SHOP_URL'], { folder })).err).toContain(
    'queue.config.js',
  );
});

const configOf = (file: string) =>
  `import { sql } from ${JSON.stringify(join(process.cwd(), 'lib/sql.ts'))};
   export default { default: sql({ url: 'sqlite:/nowhere/${file}' }) };`;

const FILES = {
  'a.mjs': configOf('a.sqlite'),
  'b.mjs': configOf('b.sqlite'),
  'other.env': 'QUEUE_CONNECTION=sql\nDB_DATABASE=/nowhere/other.sqlite',
};

test.each([
  [{ envFile: '.env' }, [], 'env.sqlite'],
  [{ envFile: '.env' }, ['--env-file=other.env'], 'other.sqlite'],
  [{ config: 'a.mjs', envFile: '.env' }, [], 'a.sqlite'],
  [{ config: 'a.mjs', envFile: 'absent.env' }, [], 'a.sqlite'],
  [{ config: 'a.mjs' }, ['--config=b.mjs'], 'b.sqlite'],
  [{ config: 'absent.js', envFile: '.env' }, ['--url=SHOP_URL'], 'shop.sqlite'],
])('with %j and the flags %j, a command uses %s', async (settings, flags, file) => {
  const { locations } = await commandLine(['stats', ...flags], { folder: await project(settings, FILES) });
  expect(locations).toEqual([expect.stringContaining(`/${file}`)]);
});

test('package.json may have a byte order mark', async () => {
  const folder = await project({}, { 'package.json': `\uFEFF${packageJson({ envFile: '.env' })}\r\n` });
  expect((await commandLine(['stats'], { folder })).locations).toHaveLength(1);
});

test.each([
  [{ config: 'dist/unbuilt.js' }, {}, 'dist/unbuilt.js'],
  [{ envfile: '.env' }, {}, 'envFile'],
  [{ config: ['a.mjs'] }, {}, 'config'],
  ['a.mjs', {}, 'kinetis-queue'],
  [{}, { 'package.json': '{ "kinetis-queue": { "config": "a.mjs", } }' }, 'JSON'],
  [{ config: 'a.mjs' }, { 'a.mjs': `export default { default: 'redis://:hunter2@cache' }` }, 'redis()'],
])('%j with %j is an error, and the variables are not used instead', async (settings, files, named) => {
  const env = { QUEUE_CONNECTION: 'sql', DB_DATABASE: '/nowhere/env.sqlite' };
  const { code, err, locations } = await commandLine(['migrate'], {
    env,
    folder: await project(settings, files),
  });
  expect([code, locations]).toEqual([64, []]);
  expect(err).toContain('package.json');
  expect(err).toContain(named);
  expect(err).not.toContain('hunter2');
});
