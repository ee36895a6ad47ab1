// Checks the package from the outside, and prints one line per check.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ensureBuilt } from './build.mjs';
import {
  APPLICATIONS,
  checkBareImport,
  checkMissingDriver,
  checkOldBullBoard,
  checkStackTrace,
  checkUnusedPeers,
  install,
  runApplication,
} from './package/applications.mjs';
import {
  checkDeclarations,
  checkReachableDeclarations,
  checkStaticImports,
  checkSyntax,
} from './package/built-files.mjs';
import {
  BULLMQ_SETUPS,
  checkJestRecipe,
  checkShim,
  installBullmqApplication,
} from './package/bullmq-application.mjs';
import { checkSwitch, SWITCH_SETUPS } from './package/bullmq-switch.mjs';
import { BUNDLES, checkBundle } from './package/bundles.mjs';
import { COMPILERS, compileWith, installCompilers } from './package/compilers.mjs';
import { checkTutorial } from './package/getting-started/check.mjs';
import { checkMonorepoGuide } from './package/monorepo.mjs';
import { checkDryRun, checkFiles, pack } from './package/pack.mjs';
import { binOf, mustRun, root } from './run.mjs';

/** Only this application compiles without `skipLibCheck`, so it also checks the package's declarations. */
const NEWEST = 'nest12-mikro-orm';

/** Checks the contents of the tarball, and runs it in the newest application and in one without optional peers. */
export function checkPackage() {
  return runChecks(async (check, folder) => {
    const packed = await packBuilt(folder);
    // Each of the two keeps one core busy.
    await Promise.all([
      checkContents(check, packed).then(() => checkWithoutPeers(check, packed, folder)),
      checkApplications(check, packed.tarball, folder, [NEWEST]),
    ]);
  });
}

/** Runs the tarball in the applications that `checkPackage()` leaves out. */
export function checkOlderApplications() {
  return runChecks(async (check, folder) => {
    const { tarball } = await packBuilt(folder);
    const names = Object.keys(APPLICATIONS).filter((name) => name !== NEWEST);
    await checkApplications(check, tarball, folder, names);
    await check('an unsupported Bull Board is rejected on first use', () =>
      checkOldBullBoard(join(folder, 'nest10-typeorm')),
    );
    await check('an optional peer that the application lacks does not fail the install', () =>
      checkUnusedPeers(tarball, join(folder, 'unused-peers')),
    );
    for (const setup of BULLMQ_SETUPS) await checkBullmqApplication(check, setup, tarball, folder);
    for (const setup of SWITCH_SETUPS) {
      await check(`the migration guide works with BullMQ ${setup.bullmq}`, () =>
        checkSwitch(setup, tarball, join(folder, `switch-${setup.bullmq}`)),
      );
    }
  });
}

/** Compiles against the tarball with the lowest and the newest supported TypeScript. */
export function checkCompilers() {
  return runChecks(async (check, folder) => {
    const { tarball } = await packBuilt(folder);
    const cwd = join(folder, 'compilers');
    if (!(await check('it installs next to the compilers', () => installCompilers(tarball, cwd)))) return;
    for (const version of COMPILERS)
      await check(`TypeScript ${version} compiles every import path`, () => compileWith(version, cwd));
  });
}

/** Publishes nothing. `checkPackage()` runs publint. */
export function checkPublishing() {
  return runChecks((check) => check('npm publish --dry-run', checkDryRun));
}

/** Installs the last commit from a git URL. Uncommitted changes are not part of it. */
export function checkGitInstall() {
  return runChecks(async (check, folder) => {
    const commit = (await mustRun('git', ['rev-parse', 'HEAD'])).trim();
    await checkApplications(check, `git+${pathToFileURL(resolve(root))}#${commit}`, folder);
  });
}

/** Follows the tutorial in projects made by `nest new`, and runs the manual's deployment files and commands there. */
export function checkGettingStarted() {
  return runChecks(async (check, folder) => checkTutorial(check, await packBuilt(folder), folder));
}

/** Follows the guide to a separate API and worker in a Nest monorepo, and runs the image that it describes. */
export function checkMonorepo() {
  return runChecks(async (check, folder) => checkMonorepoGuide(check, await packBuilt(folder), folder));
}

async function checkContents(check, packed) {
  const lint = (bin, ...args) => mustRun(process.execPath, [bin, packed.tarball, ...args]);
  await check('dist/lib has no import.meta and no top-level await', checkSyntax);
  await check('the types of "." name no optional peer', checkDeclarations);
  await check('optional peers are imported dynamically', checkStaticImports);
  await check('the tarball has the expected files', () => checkFiles(packed));
  await check('an import path reaches every declaration', () => checkReachableDeclarations(packed));
  await check('publint', () => lint(binOf('publint'), '--strict'));
  // The package is ESM on purpose, because Node can require() it.
  await check('arethetypeswrong', () =>
    lint(binOf('@arethetypeswrong/cli', 'attw'), '--ignore-rules', 'cjs-resolves-to-esm'),
  );
}

async function checkWithoutPeers(check, packed, folder) {
  await check('it loads with no optional peer, and names a missing driver', async () => {
    const bare = await install('bare', packed.tarball, folder);
    await checkBareImport(bare);
    await checkMissingDriver(bare);
  });
  await check('a stack trace names readable files', () => checkStackTrace(join(folder, 'bare')));
  for (const bundle of BUNDLES) {
    await check(`an esbuild bundle with only ${bundle.driver} runs a job`, () =>
      checkBundle(join(folder, 'bare'), bundle),
    );
  }
}

async function checkApplications(check, source, folder, names = Object.keys(APPLICATIONS)) {
  for (const name of names) {
    if (await check(`it installs in ${name}`, () => install(name, source, folder)))
      await check(`${name} runs a job`, () => runApplication(name, join(folder, name)));
  }
}

async function checkBullmqApplication(check, setup, tarball, folder) {
  const cwd = join(folder, `bullmq-${setup.manager}`);
  const installing = () => installBullmqApplication(setup, tarball, cwd);
  if (!(await check(`${setup.manager} installs it next to BullMQ`, installing))) return;
  await check(`Jest ${setup.jest} runs the BullMQ classes`, () => checkJestRecipe(cwd));
  await check(`${setup.manager} replaces bullmq with the shim`, () => checkShim(setup, cwd));
}

async function packBuilt(folder) {
  await ensureBuilt('lib');
  return pack(folder);
}

/** Calls `checks` with a function that runs one check, and a temporary folder. Returns how many passed and failed. */
async function runChecks(checks) {
  const count = { passed: 0, failed: 0 };
  async function check(title, body) {
    const start = performance.now();
    try {
      await body();
      count.passed += 1;
      console.log(`ok      ${title} (${Math.round((performance.now() - start) / 1_000)} s)`);
      return true;
    } catch (error) {
      count.failed += 1;
      console.log(`FAILED  ${title}: ${error.message}`);
      return false;
    }
  }
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-package-'));
  try {
    await checks(check, folder);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
  return count;
}
