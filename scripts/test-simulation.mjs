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

/** However many seeds it runs, it counts as one test. With `quiet`, it prints only if it fails. */
export async function runSimulation(flags, { quiet = false } = {}) {
  const measures = flags.includes('--coverage') && !flags.includes('--help');
  const code = await withSimulation(async (file) => {
    const env = measures ? { ...process.env, NODE_V8_COVERAGE: dirname(file) } : process.env;
    const result = await runNode([file, ...flags], { capture: quiet, env });
    if (result.code !== 0) process.stdout.write(result.output);
    return measures && result.code === 0 ? Number(!(await reportCoverage(file))) : result.code;
  });
  return { passed: Number(code === 0), failed: Number(code !== 0), code };
}

/** Fixed seeds, and a slice of the sweep that has every operation. The seeds run few of their own cases of the sweep. */
export const QUICK_SIMULATIONS = [
  ['--seed=1', '--runs=250', '--seconds=25', '--every=1000'],
  ['--sweep', '--stories=one-server', '--every=400'],
];

/** Runs the simulation once for each list of flags. */
export async function runSimulations(runs, options) {
  const total = { passed: 0, failed: 0, code: 0 };
  for (const flags of runs) {
    const result = await runSimulation(flags, options);
    for (const name of ['passed', 'failed']) total[name] += result[name];
    total.code ||= result.code;
  }
  return total;
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = (await runSimulation(process.argv.slice(2))).code;
