// npm run test:simulation: bundles test/simulation with the library's source, and runs it in a process of its own.
import { rm } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { mustRun, root, runNode } from './run.mjs';

/** Calls `use` with the path of the simulation's program. */
export async function withSimulation(use) {
  const file = join(root, `build/simulation/${process.pid}.js`);
  await mustRun(process.execPath, ['scripts/embed-sources.mjs']);
  await build({
    input: join(root, 'test/simulation/main.ts'),
    external: (id) => !/^(\.|@oxc-project\/runtime\/)/.test(id) && !isAbsolute(id),
    platform: 'node',
    output: { file, keepNames: true, codeSplitting: false },
  });
  return use(file).finally(() => rm(file));
}

/** However many seeds it runs, it counts as one test. With `quiet`, it prints only if it fails. */
export async function runSimulation(flags, { quiet = false } = {}) {
  const { code, output } = await withSimulation((file) => runNode([file, ...flags], { capture: quiet }));
  if (code !== 0) process.stdout.write(output);
  return { passed: Number(code === 0), failed: Number(code !== 0), code };
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exitCode = (await runSimulation(process.argv.slice(2))).code;
