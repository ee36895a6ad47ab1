import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { countResults } from './count-results.mjs';
import { binOf, root, runNode } from './run.mjs';

/**
 * Runs vitest, and returns how many tests passed and failed, with the result of each. A run that writes no report counts
 * as one failure. The other options go to `launch`.
 */
export async function runVitest(
  args,
  { reporter = 'default', launch = runNode, env = process.env, ...options } = {},
) {
  const file = join(root, `build/test-results-${process.pid}.json`);
  mkdirSync(dirname(file), { recursive: true });
  const reporters = [`--reporter=${reporter}`, '--reporter=json', `--outputFile.json=${file}`];
  const { code } = await launch([binOf('vitest'), 'run', ...reporters, ...args], {
    // The tests start hundreds of processes that load the same modules.
    env: { NODE_COMPILE_CACHE: join(root, 'build/compile-cache'), ...env },
    ...options,
  });
  if (!existsSync(file)) return { passed: 0, failed: 1, tests: [] };
  const results = JSON.parse(readFileSync(file, 'utf8'));
  rmSync(file);
  return {
    ...countResults(results, code),
    tests: results.testResults.flatMap(({ assertionResults }) => assertionResults),
  };
}
