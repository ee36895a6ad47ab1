// npm run test:faults: the fault matrix alone. --help shows the options.
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { ensureBuilt } from './build.mjs';
import { report } from './count-results.mjs';
import { root } from './run.mjs';
import { requireBackends } from './test-backends.mjs';

async function runWith(argv) {
  await ensureBuilt();
  // The checker runs from its sources. The processes that it starts run the built library.
  await import(pathToFileURL(join(root, 'test/support/typescript-loader.mjs')).href);
  const { main } = await import(pathToFileURL(join(root, 'test/faults/matrix/main.ts')).href);
  return main(argv, async (targets) => {
    await requireBackends(targets);
    await ensureBuilt('faults');
  });
}

/** Runs every fault once on each of these backends, with a new seed. MySQL is not a target of the matrix. */
export function runFaultMatrix(backends) {
  const targets = backends.filter((name) => name !== 'mysql' && name !== 'pgbouncer');
  return targets.length === 0 ? null : runWith([`--only=${targets.join(',')}`]);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await report(() => runWith(process.argv.slice(2)));
