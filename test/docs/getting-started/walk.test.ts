// @module-tag no-server
// @module-tag release
// Tests the tool that follows the walkthrough in a new Nest project. It needs a shell, and only that tier uses it.
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { missingLine } from '../../../scripts/package/getting-started/printed.mjs';
import { readPage } from '../../../scripts/package/getting-started/read-page.mjs';
import { Walk } from '../../../scripts/package/getting-started/walk.mjs';

const step = (comment: string, text: string) => `<!-- ${comment} -->\n\n\`\`\`sh\n${text}\n\`\`\`\n`;

/** Follows a page in a folder of its own; answers the commands and the folder. */
async function follow(page: string, { commonJs = false, holding = ['here'], instead = {} } = {}) {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-test-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const walk = new Walk(folder, { commonJs });
  try {
    await walk.follow(readPage(page), holding, instead);
  } finally {
    await walk.end();
  }
  return { folder, commands: walk.commands };
}

test('commands are done in order, and those for another place are left out', async () => {
  const page = [step('run', 'mkdir a\ncd a\npwd'), step('prints', '…/a'), step('run, on elsewhere', 'false')];
  expect((await follow(page.join('\n'))).commands).toEqual(['mkdir a', 'cd a', 'pwd']);
});

test('a command that fails, or prints something else than the page shows, fails the walk', async () => {
  await expect(follow(step('run', 'false'))).rejects.toThrow(/false.*\b1\b/);
  const page = `${step('run', 'echo one')}\n${step('prints', 'two')}`;
  await expect(follow(page)).rejects.toThrow(/two.*one/s);
});

test('what a terminal prints is waited for while its command runs, and Ctrl-C ends all that it started', async () => {
  const both = `require('child_process').spawn('sleep', ['60'], { stdio: 'inherit' }).on('spawn', () => console.log('up'))`;
  const page = [step('start: application', `node -e "${both}"`), step('prints: application', 'up')];
  await follow(`${page.join('\n')}\n<!-- stop: application -->\n`);
  const ends = [step('start: application', 'echo down'), step('prints: application', 'up')];
  await expect(follow(ends.join('\n'))).rejects.toThrow(/"up".*down/s);
});

test('a worker that Ctrl-C does not end in order fails the walk', async () => {
  const page = `${step('start: worker', 'sleep 60')}\n<!-- stop: worker -->\n`;
  await expect(follow(page)).rejects.toThrow('SIGINT');
});

test('a file is written whole, in a CommonJS project without ".js"', async () => {
  const line = "import { a } from './a.js';";
  const page = step('file: test/docs/getting-started/shop/mail/a.ts', line);
  const read = async (commonJs: boolean) =>
    readFile(join((await follow(page, { commonJs })).folder, 'src/mail/a.ts'), 'utf8');
  expect(await read(false)).toBe(`${line}\n`);
  expect(await read(true)).toBe("import { a } from './a';\n");
});

test("an override replaces a value of the page's .env, and adds no variable", async () => {
  const { folder } = await follow(step('write: .env', 'A=x\nB=x'), { instead: { A: 'y', C: 'z' } });
  expect(await readFile(join(folder, '.env'), 'utf8')).toBe('A=y\nB=x\n');
});

test('a diff changes a file, and fails the walk if the file lacks its lines', async () => {
  const file = step('write: a.txt', 'one\ntwo\nthree');
  const { folder } = await follow(`${file}\n${step('changes: a.txt', ' one\n+more\n // …\n-three\n+end')}`);
  expect(await readFile(join(folder, 'a.txt'), 'utf8')).toBe('one\nmore\ntwo\nend\n');
  await expect(follow(`${file}\n${step('changes: a.txt', '-four\n+five')}`)).rejects.toThrow('four');
});

test('a misspelled step, or one without a block, is rejected', () => {
  expect(() => readPage(step('runs', 'true'))).toThrow('<!-- runs -->');
  expect(() => readPage('<!-- run -->\n\nNo block.\n')).toThrow('<!-- run -->');
});

test('output must have every line of the page, in order, except for ids and ages', () => {
  const output = 'mail   1  23 s\npushed 11cabe2da64c8620dd03debfd0d9e400\n';
  expect(missingLine('mail 1 2 s\npushed 6f91586ec02a0cdab2c9144b3b025fac', output)).toBeNull();
  expect(missingLine('mail 2 2 s', output)).toBe('mail 2 2 s');
  expect(missingLine('pushed …\nmail …', output)).toBe('mail …');
});
