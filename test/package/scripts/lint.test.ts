// @module-tag no-server
import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { importProblems } from '../../../scripts/check-layers.mjs';

interface Case {
  readonly file: string;
  readonly source: string;
  readonly rule: string;
}

const rejected: readonly Case[] = [
  { file: 'lib/worker/loud.ts', source: `console.log('x');\nexport {};\n`, rule: 'no-console' },
  { file: 'lib/jobs/top.ts', source: `export const x = await fetch('x');\n`, rule: 'no-top-level-await' },
  {
    file: 'lib/queue/long-function.ts',
    source: `export function f(): void {\n${'  f();\n'.repeat(61)}}\n`,
    rule: 'max-lines-per-function',
  },
  { file: 'lib/queue/floating.ts', source: `Promise.resolve();\nexport {};\n`, rule: 'no-floating-promises' },
  {
    file: 'test/x/misused.ts',
    source: `export const truthy = Promise.resolve(false) ? 1 : 0;\n`,
    rule: 'no-misused-promises',
  },
  {
    file: 'test/x/only.test.ts',
    source: `import { test } from 'vitest';\ntest.only('x', () => {});\n`,
    rule: 'no-focused-tests',
  },
  {
    file: 'test/x/skip.test.ts',
    source: `import { test } from 'vitest';\ntest.skip('x', () => {});\n`,
    rule: 'no-disabled-tests',
  },
];

let folder: string;
const complaints = new Map<string, string>();

/** Runs the linter over all cases at once, with one of the project's configurations. */
async function lint(root: string, configuration: string): Promise<void> {
  await cp(configuration, join(root, configuration));
  const oxlint = resolve('node_modules/oxlint/bin/oxlint');
  const stdout = await new Promise<string>((done) => {
    execFile(
      process.execPath,
      [oxlint, '-c', configuration, '--format=json', 'lib', 'test'],
      { cwd: root, maxBuffer: 1e8 },
      (_error, out) => done(out),
    );
  });
  const { diagnostics } = JSON.parse(stdout) as {
    diagnostics: { filename: string; code: string }[];
  };
  for (const { filename, code } of diagnostics) {
    complaints.set(filename, `${complaints.get(filename) ?? ''}${code}\n`);
  }
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kinetis-lint-'));
  for (const { file, source } of rejected) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), source);
  }
  await lint(folder, '.oxlintrc.json');
  await lint(folder, '.oxlintrc.promises.json');
});

afterAll(() => rm(folder, { recursive: true, force: true }));

test.each(rejected)('lint rejects $file by $rule', ({ file, rule }) => {
  expect(complaints.get(file)).toContain(rule);
});

test.each([
  ['contract/a.ts', '../jobs/job.js', false],
  ['contract/a.ts', '../encryption/keys.js', false],
  ['contract/a.ts', '@nestjs/common', false],
  ['contract/a.ts', '../internal/time.js', true],
  ['worker/a/b.ts', '../../backends/memory/memory.js', false],
  ['worker/a/b.ts', '../../queue/queue.js', true],
  ['backends/sql/a.ts', '../redis/redis.js', false],
  ['backends/redis/a.ts', 'ioredis', true],
  ['listeners/a.ts', '@nestjs/event-emitter', false],
  ['listeners/emitter/a.ts', '@nestjs/event-emitter', true],
  ['index.ts', './backends/sql/sql.js', false],
  ['unlisted/a.ts', 'node:fs', false],
])('%s may import %s: %s', (file, specifier, isAllowed) => {
  expect(importProblems({ [file]: `await import('${specifier}');` })).toHaveLength(isAllowed ? 0 : 1);
});

test('an import cycle is rejected even if it only has types', () => {
  const sources = {
    'queue/a.ts': "import type { B } from './b.js';",
    'queue/b.ts': "export type { A } from './a.js';",
  };
  expect(importProblems(sources)).toHaveLength(1);
});
