// npm run test:compat: checks that the programs and the stored data of the last release work with the current package.
//   --self-test [word]    breaks copies of the current package, and passes only if the checks notice each break.
//                         A word selects the breaks that have it in their name.
// Other arguments go to vitest: npm run test:compat -- -t redis
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { applyBreak, BREAKS } from '../test/compat/breaks.mjs';
import { buildRelease, installApplication } from '../test/compat/install.mjs';
import { ensureBuilt } from './build.mjs';
import { report } from './count-results.mjs';
import { root } from './run.mjs';
import { requireBackends } from './test-backends.mjs';
import { runVitest } from './vitest.mjs';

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
    return await runVitest(['--root=test/compat', ...args], {
      reporter: 'verbose',
      env: { ...process.env, KINETIS_COMPAT_RELEASE: release, KINETIS_COMPAT_RUN: folder },
      capture: broken !== undefined,
    });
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
