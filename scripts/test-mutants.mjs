// npm run test:mutants: breaks the library in many ways, and fails if the tests miss one of them.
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
  --list          lists the mutants without running them
  --whole-suite   runs the whole conformance suite on each mutant, and lists the cases that fail
  --help          shows this

Each mutant is a changed copy of the library in build/mutants/. Its tests must fail on that copy, and pass on the
unchanged library. The last line counts both kinds of run. A mutant that survives is a failure.`;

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
