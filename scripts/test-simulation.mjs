// npm run test:simulation: bundles test/simulation with the library's source, and runs it in a process of its own.
import { rm } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { mustRun, root, runNode } from './run.mjs';

let bundles = 0;

/** Returns `{ code, output }`, like `runNode()`. */
export async function runSimulation(args, options) {
  const file = join(root, `build/simulation/${process.pid}-${(bundles += 1)}.js`);
  await build({
    input: join(root, 'test/simulation/main.ts'),
    external: (id) => !/^(\.|@oxc-project\/runtime\/)/.test(id) && !isAbsolute(id),
    platform: 'node',
    output: { file, keepNames: true, codeSplitting: false },
  });
  return runNode([file, ...args], options).finally(() => rm(file));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await mustRun(process.execPath, ['scripts/embed-sources.mjs']);
  process.exitCode = (await runSimulation(process.argv.slice(2))).code;
}
