import { writeFileSync } from 'node:fs';
import { BROKERS } from '../run/feature-servers.js';
import type { TargetName } from '../target.js';
import { isClean } from './field.js';
import { matrixOptions, USAGE } from './matrix-options.js';
import { printFailures, printTable } from './print.js';
import { reportPage } from './report-page.js';
import { runMatrix } from './run-matrix.js';

/**
 * Runs the matrix as the command line asks, and returns how many runs passed and failed. Null when it only printed the
 * usage. `prepare` makes sure that the chosen targets can run.
 */
export async function main(
  argv: readonly string[],
  prepare: (targets: readonly TargetName[]) => Promise<void>,
): Promise<{ passed: number; failed: number } | null> {
  const options = matrixOptions(argv);
  if (options === null) {
    console.log(USAGE);
    return null;
  }
  const needsRedis =
    options.forced.features !== false && options.targets.some((name) => BROKERS.includes(name));
  await prepare([...new Set([...options.targets, ...(needsRedis ? (['redis'] as const) : [])])]);
  const startedAt = performance.now();
  const fields = await runMatrix(options);
  printTable(fields);
  printFailures(fields);
  writeFileSync(
    `${options.writesDocs ? 'docs/internals' : 'build'}/fault-testing.md`,
    reportPage(fields, options),
  );
  const results = fields.flatMap((field) => field.results);
  const passed = results.filter(isClean).length;
  const failed = results.length - passed + fields.reduce((sum, { errors }) => sum + errors.length, 0);
  console.log(
    `\nin ${((performance.now() - startedAt) / 60_000).toFixed(1)} minutes, seeds from ${options.seed}`,
  );
  return { passed, failed };
}
