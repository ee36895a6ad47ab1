// npm run test:mutants: breaks the library on purpose, in many ways, and fails where neither suite nor tests notice.
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { report } from './count-results.mjs';
import { root, runNode } from './run.mjs';
import { chooseBackends, EMBEDDED, SERVERS, VARIANTS, withBackends } from './test-backends.mjs';

const usage = `Usage: npm run test:mutants [-- options]
  --backend=<a,b> only the mutants that are caught on these backends
  --only=<text>   only the mutants whose description matches this regular expression
  --list          names the mutants, and runs none
  --whole-suite   runs the whole conformance suite on each, and says which cases object
  --help          shows this

The library is compiled into build/mutants/, each mutant with its change, and the cases and tests that are to catch it
run against that. Every one of them has to pass on the library as it is. The last line counts both; a mutant that
survives is a failure.`;

const options = {
  backend: { type: 'string' },
  only: { type: 'string', default: '' },
  list: { type: 'boolean', default: false },
  'whole-suite': { type: 'boolean', default: false },
  help: { type: 'boolean', default: false },
};

/** Runs the mutants that are caught on these backends. Returns null when `flags` ask for a listing instead. */
export async function runMutants(backends, flags = []) {
  const counts = join(root, `build/mutants/counts-${process.pid}.json`);
  await mkdir(join(root, 'build/mutants'), { recursive: true });
  const loader = ['--import', './test/support/typescript-loader.mjs'];
  const { code } = await runNode([...loader, 'test/faults/mutants/run.ts', `--counts=${counts}`, ...flags], {
    env: { ...process.env, KINETIS_TEST_BACKENDS: backends.join(',') },
  });
  if (!existsSync(counts)) return code === 0 ? null : { passed: 0, failed: 1 };
  const count = JSON.parse(await readFile(counts, 'utf8'));
  await rm(counts);
  return count;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await report(async () => {
    const { values } = parseArgs({ options });
    if (values.help) {
      console.log(usage);
      return null;
    }
    const backends = chooseBackends(values.backend, [...EMBEDDED, ...SERVERS, ...VARIANTS]);
    const listings = ['list', 'whole-suite'].filter((name) => values[name]).map((name) => `--${name}`);
    const flags = [`--only=${values.only}`, ...listings];
    return withBackends(values.list ? [] : backends, () => runMutants(backends, flags));
  });
}
