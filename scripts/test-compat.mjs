// npm run test:compat: checks that the programs and the stored data of the last release work with the current package.
//   --self-test [word]    breaks copies of the current package, and passes only if the checks notice each break.
//                         A word selects the breaks that have it in their name.
// Other arguments go to vitest: npm run test:compat -- -t redis
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { applyBreak, BREAKS } from '../test/compat/breaks.mjs';
import { buildRelease, installApplication } from '../test/compat/install.mjs';
import { ensureBuilt } from './build.mjs';
import { countResults, report } from './count-results.mjs';
import { binOf, root, runNode } from './run.mjs';
import { requireBackends } from './test-backends.mjs';

const RELEASE = '8ba57be';
const SERVERS = ['postgres', 'mariadb', 'redis', 'rabbitmq'];
const WORK = join(root, 'build/compat');

/** Installs both versions in a new folder and runs the checks there. Only a run with a `broken` package is silent. */
async function runChecks(release, args, broken) {
  const folder = mkdtempSync(join(WORK, 'run-'));
  try {
    installApplication(join(folder, 'released'), release);
    const installed = installApplication(join(folder, 'current'), root);
    if (broken) applyBreak(installed, broken);
    const results = join(folder, 'results.json');
    const reporters = ['--reporter=verbose', '--reporter=json', `--outputFile.json=${results}`];
    const { code } = await runNode([binOf('vitest'), 'run', '--root=test/compat', ...reporters, ...args], {
      env: { ...process.env, KINETIS_COMPAT_RELEASE: release, KINETIS_COMPAT_RUN: folder },
      capture: broken !== undefined,
    });
    if (!existsSync(results)) throw new Error('vitest wrote no results.');
    const json = JSON.parse(readFileSync(results, 'utf8'));
    return { ...countResults(json, code), tests: json.testResults.flatMap((file) => file.assertionResults) };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** A break counts as caught only if a test fails and names the evidence. A timeout does not count. */
async function selfTest(release, word = '') {
  const count = { passed: 0, failed: 0 };
  for (const broken of BREAKS.filter(({ name }) => name.includes(word))) {
    const { tests } = await runChecks(release, broken.check, broken);
    const failed = tests.find((test) => test.failureMessages.some((text) => text.includes(broken.evidence)));
    console.log(failed ? `caught: ${broken.name} (${failed.fullName})` : `NOT CAUGHT: ${broken.name}`);
    count[failed ? 'passed' : 'failed'] += 1;
  }
  return count;
}

/** Runs the checks with these command line arguments, and returns how many passed and failed. */
export async function checkCompatibility(args) {
  await requireBackends(SERVERS);
  mkdirSync(WORK, { recursive: true });
  const release = await buildRelease(RELEASE, join(WORK, RELEASE));
  await ensureBuilt('lib');
  return args[0] === '--self-test' ? selfTest(release, args[1]) : runChecks(release, args);
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  await report(() => checkCompatibility(process.argv.slice(2)));
