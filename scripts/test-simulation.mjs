// npm run test:simulation: bundles test/simulation with the library's source, and runs it in a process of its own.
import { rm } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { mustRun, root, runNode } from './run.mjs';
import { reportCoverage } from './simulation-coverage.mjs';

/** Calls `use` with the path of the simulation's program. */
export async function withSimulation(use) {
  const file = join(root, `build/simulation/${process.pid}/main.js`);
  await mustRun(process.execPath, ['scripts/embed-sources.mjs']);
  await build({
    input: join(root, 'test/simulation/main.ts'),
    external: (id) => !/^(\.|@oxc-project\/runtime\/)/.test(id) && !isAbsolute(id),
    platform: 'node',
    // The coverage must count the code that nothing imports, and no comment.
    treeshake: false,
    output: { file, keepNames: true, codeSplitting: false, comments: false, sourcemap: 'hidden' },
  });
  return use(file).finally(() => rm(dirname(file), { recursive: true }));
}

/** Returns the exit code. With `quiet`, it prints only if it fails. */
async function runProgram(file, flags, quiet) {
  const measures = flags.includes('--coverage') && !flags.includes('--help');
  const env = measures ? { ...process.env, NODE_V8_COVERAGE: dirname(file) } : process.env;
  const { code, output } = await runNode([file, ...flags], { capture: quiet, env });
  if (code !== 0) process.stdout.write(output);
  return measures && code === 0 ? Number(!(await reportCoverage(file))) : code;
}

/** Fixed seeds, and a slice of the sweep that has every operation. The seeds run few of their own cases of the sweep. */
export const QUICK_SIMULATIONS = [
  ['--seed=1', '--runs=250', '--seconds=25', '--every=1000'],
  ['--sweep', '--stories=one-server', '--every=500'],
];

/** Runs the simulation for all lists of flags at once. However many seeds a run has, it counts as one test. */
export async function runSimulations(runs, { quiet = false } = {}) {
  const codes = await withSimulation((file) =>
    Promise.all(runs.map((flags) => runProgram(file, flags, quiet))),
  );
  const failures = codes.filter((code) => code !== 0);
  return { passed: codes.length - failures.length, failed: failures.length, code: failures[0] ?? 0 };
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = (await runSimulations([process.argv.slice(2)])).code;
