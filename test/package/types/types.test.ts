// @module-tag no-server
import { existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { binOf, runNode } from '../../../scripts/run.mjs';

const folder = resolve('test/package/types');
const builtTypes = resolve('dist/lib/index.d.ts');

/** Compiles the cases against the built declarations. Each error begins with the path of its file. */
async function compile(config: string) {
  const args = [binOf('typescript-7', 'tsc'), '-p', config, '--noEmit', '--pretty', 'false', '--listFiles'];
  const { code, output } = await runNode(args, { cwd: folder, capture: true });
  const lines = output.split('\n');
  return { code, lines, errors: lines.filter((line) => line.includes('error TS')) };
}

const casesOf = (...folders: string[]): string[] =>
  folders.flatMap((name) => readdirSync(join(folder, 'cases', name)).map((file) => `cases/${name}/${file}`));

describe.each([
  { mode: 'strictNullChecks on', config: 'tsconfig.strict.json', cases: casesOf('both', 'strict') },
  { mode: 'strictNullChecks off', config: 'tsconfig.loose.json', cases: casesOf('both') },
  { mode: 'strictJobs', config: 'tsconfig.strict-jobs.json', cases: casesOf('strict-jobs') },
])('with $mode', ({ config, cases }) => {
  let result: Awaited<ReturnType<typeof compile>>;

  beforeAll(async () => {
    if (!existsSync(builtTypes)) throw new Error(`Expected ${builtTypes}; run "npm run build:lib" first.`);
    result = await compile(config);
  });

  test.each(cases)('%s compiles, and what it expects to be refused is refused', (file) => {
    expect(result.lines).toContain(join(folder, file));
    expect(result.errors.filter((error) => error.startsWith(file))).toEqual([]);
  });

  test('no other file complains', () => {
    expect(result.errors).toEqual([]);
    expect(result.code).toBe(0);
  });
});
