// npm run test:simulation: bundles test/simulation with the library's source, and runs it in a process of its own.
import { rm } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { build } from 'rolldown';
import { mustRun, root, runNode } from './run.mjs';

const file = join(root, `build/simulation/${process.pid}.js`);
await mustRun(process.execPath, ['scripts/embed-sources.mjs']);
await build({
  input: join(root, 'test/simulation/main.ts'),
  external: (id) => !/^(\.|@oxc-project\/runtime\/)/.test(id) && !isAbsolute(id),
  platform: 'node',
  output: { file, keepNames: true, codeSplitting: false },
});
const { code } = await runNode([file, ...process.argv.slice(2)]).finally(() => rm(file));
process.exitCode = code;
