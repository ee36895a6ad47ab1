import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { assert, describe, test } from 'vitest';
import { brokenTypes } from './broken-types.js';
import {
  current,
  entryPoints,
  findAll,
  readAll,
  released,
  releasedSource,
  type Version,
} from './versions.js';

const releasedPage = (name: string) => readFileSync(join(releasedSource, 'docs', name), 'utf8');

function assertKept(before: readonly string[], now: readonly string[]): void {
  assert.isNotEmpty(before);
  const missing = before.filter((name) => !now.includes(name));
  assert(missing.length === 0, `Missing in the current package: ${missing.join(', ')}`);
}

/** Runs a probe of app/probe.ts, which prints a list of names. */
async function probe(version: Version, ...args: string[]): Promise<string[]> {
  return JSON.parse(await version.node(['probe.js', ...args]));
}

/** Each name must be a string literal in the code of the current package. A comment does not count. */
function assertInCode(names: readonly string[]): void {
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isStringLiteralLike(node)) found.push(node.text);
    node.forEachChild(visit);
  };
  for (const code of readAll(current.packageFolder, '.js')) {
    if (names.some((name) => code.includes(name)))
      visit(ts.createSourceFile('code.js', code, ts.ScriptTarget.Latest));
  }
  assertKept(names, found);
}

/** The current program must accept every released flag, and still list it in its help. */
async function assertFlagsKept(run: (version: Version, args: string[]) => Promise<string>): Promise<void> {
  const usages = findAll(await run(released, ['--help']), /^ {2}(--(?!help)[\w-]+=?)/gm);
  const help = await run(current, [...usages.map((usage) => usage.replace('=', '=1')), '--help']);
  assertKept(findAll(usages.join(' '), /(--[\w-]+)/g), findAll(help, /(--[\w-]+)/g));
}

describe('released names still exist', () => {
  test('exported values', async () => {
    const exportsOf = (version: Version) => probe(version, 'exports', ...entryPoints);
    assertKept(await exportsOf(released), await exportsOf(current));
  });

  test('exported types, with their members and options', () => {
    const broken = brokenTypes();
    assert(broken.length === 0, broken.join('\n'));
  });

  test('commands and their flags', async () => {
    for (const command of findAll(await released.cli(['--help']), /^ {2}([a-z]+(?: [a-z]+)?) {2,}/gm)) {
      await assertFlagsKept((version, args) => version.cli([...command.split(' '), ...args]));
    }
  });

  test('worker flags', async () => {
    await assertFlagsKept((version, args) => version.node(['worker.js', ...args]));
  });

  test('environment variables', async () => {
    const documented = findAll(
      releasedPage('configuration.md'),
      /\| `((?:QUEUE|DB|REDIS)_[A-Z_<>]+)` +(?=\|)/g,
    );
    const variables = documented.map((variable) => variable.replace('<NAME>', 'OTHER'));
    assertKept(variables, await probe(current, 'variables', ...variables));
  });

  // The type check above ties each code to its class, because `code` has a literal type.
  test('error codes', () => {
    assertInCode(findAll(releasedPage('errors.md'), /^### ([A-Z_]+)$/gm));
  });

  // Most events need a fault, so only the common ones are observed in a running worker.
  test('log event names', async () => {
    assertInCode(findAll(releasedPage('operations.md'), /^\| `((?:job|worker)\.[a-z-]+)`/gm));
    assertKept(await probe(released, 'events'), await probe(current, 'events'));
  });
});
