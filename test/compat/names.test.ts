import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { assert, describe, test } from 'vitest';
import { brokenTypes } from './broken-types.js';
import { cli, outputOf } from './processes.js';
import {
  current,
  findAll,
  previousRelease,
  readAll,
  type Release,
  releases,
  type Version,
} from './versions.js';

/** The text of those pages that the release has. */
function pagesOf({ source }: Release, ...names: string[]): string {
  const files = names.map((name) => join(source, 'docs', name)).filter((file) => existsSync(file));
  return files.map((file) => readFileSync(file, 'utf8')).join('\n');
}

function assertKept(before: readonly string[], now: readonly string[]): void {
  assert.isNotEmpty(before);
  const missing = before.filter((name) => !now.includes(name));
  assert(missing.length === 0, `Missing in the current package: ${missing.join(', ')}`);
}

/** Runs a probe of app/probe.ts, which prints a list of names. */
async function probe(version: Version, ...args: string[]): Promise<string[]> {
  return JSON.parse(await outputOf(version, ['probe.js', ...args]));
}

function stringLiterals(): string[] {
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isStringLiteralLike(node)) found.push(node.text);
    node.forEachChild(visit);
  };
  for (const code of readAll(current.packageFolder, '.js'))
    visit(ts.createSourceFile('code.js', code, ts.ScriptTarget.Latest));
  return found;
}

let literals: string[] | undefined;

/** Each name must be a string literal in the code of the current package. A comment does not count. */
function assertInCode(names: readonly string[]): void {
  assertKept(names, (literals ??= stringLiterals()));
}

/** The values of the flags that do not accept 1, by flag or by placeholder. */
const VALUES: Record<string, string> = {
  '<age>': '1h',
  '<rate>': '1/s',
  '<time>': '2030-01-31T09:00:00Z',
  '<states>': 'failed',
  '--metadata': 'tenant=acme',
};
const STATES: Record<string, string> = {
  'batch list': 'running',
  'batch show': 'failed',
  clear: 'ready',
  'history clear': 'failed',
};

function withValue(usage: string, command: string): string {
  const [, flag, placeholder] = /^([^=]+)=(.*)$/.exec(usage) ?? [];
  if (flag === undefined) return usage;
  return `${flag}=${VALUES[flag] ?? VALUES[placeholder!] ?? (flag === '--state' ? STATES[command] : 1)}`;
}

/** The current program must accept every released flag, and still list it in its help. */
async function assertFlagsKept(
  release: Release,
  run: (version: Version, args: string[]) => Promise<string>,
  command = '',
) {
  const usages = findAll(await run(release, ['--help']), /^ {2}(--(?!help)[\w-]+(?:=\S+)?)/gm);
  const flags = usages.map((usage) => withValue(usage, command));
  const help = await run(current, [...flags, '--help']);
  assertKept(findAll(usages.join(' '), /(--[\w-]+)/g), findAll(help, /(--[\w-]+)/g));
}

describe('released names still exist', () => {
  test('exported types, with their members and options', () => {
    const broken = brokenTypes();
    assert(broken.length === 0, broken.join('\n'));
  });

  test.for(releases)('exported values of $name', async (release) => {
    const exportsOf = (version: Version) => probe(version, 'exports', ...release.entryPoints);
    assertKept(await exportsOf(release), await exportsOf(current));
  });

  test.for(releases)('commands and their flags of $name', async (release) => {
    for (const command of findAll(await cli(release, ['--help']), /^ {2}([a-z]+(?: [a-z]+)?) {2,}/gm)) {
      await assertFlagsKept(
        release,
        (version, args) => cli(version, [...command.split(' '), ...args]),
        command,
      );
    }
  });

  // A database that has applied a migration never gets a later edit of it.
  test(`the migrations of ${previousRelease.name}, unchanged`, () => {
    const [before, now] = [previousRelease, current].map(({ packageFolder }) =>
      join(packageFolder, 'migrations'),
    );
    const files = readdirSync(before!, { recursive: true, encoding: 'utf8' }).filter((file) =>
      file.endsWith('.sql'),
    );
    assert.isNotEmpty(files);
    const textOf = (folder: string, file: string) => readFileSync(join(folder, file), 'utf8');
    const edited = files.filter((file) => textOf(before!, file) !== textOf(now!, file));
    assert(edited.length === 0, `Edited after the release: ${edited.join(', ')}. Add a migration instead.`);
  });

  test.for(releases)('worker flags of $name', async (release) => {
    await assertFlagsKept(release, (version, args) => outputOf(version, ['worker.js', ...args]));
  });

  test.for(releases)('environment variables of $name', async (release) => {
    const documented = findAll(
      pagesOf(release, 'configuration.md', 'reference/configuration.md'),
      /\| `((?:QUEUE|DB|REDIS)_[A-Z_<>]+)` +(?=\|)/g,
    );
    const variables = documented.map((variable) => variable.replace('<NAME>', 'OTHER'));
    // These take precedence over DB_USERNAME, which then counts as unused.
    const fallbacks = variables.filter((variable) => !/^DB_(URL|DATABASE|USER)$/.test(variable));
    const used = [
      await probe(current, 'variables', ...variables),
      await probe(current, 'variables', ...fallbacks),
    ];
    assertKept(variables, used.flat());
  });

  // A worker does not list this variable, because an application's MikroORM would take precedence.
  test('the variable DATABASE_URL', async () => {
    const file = join(current.folder, 'database-url.sqlite');
    await cli(current, ['migrate'], { QUEUE_CONNECTION: 'sql', DATABASE_URL: `sqlite:${file}` });
    assert(existsSync(file), 'DATABASE_URL did not select the database.');
  });

  // The type check above ties each code to its class, because `code` has a literal type.
  test.for(releases)('error codes of $name', (release) => {
    assertInCode(findAll(pagesOf(release, 'errors.md', 'reference/errors.md'), /^### ([A-Z_]+)$/gm));
  });

  // Most events need a fault, so only the common ones are observed in a running worker.
  test.for(releases)('log event names of $name', async (release) => {
    const pages = pagesOf(release, 'operations.md', 'observability.md', 'reference/telemetry.md');
    assertInCode(findAll(pages, /^\| `((?:job|worker|schedule|outbox|inbox|timer)\.[a-z-]+)`/gm));
    assertKept(await probe(release, 'events'), await probe(current, 'events'));
  });
});
