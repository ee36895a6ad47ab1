// What each test tier runs. A step returns `{ passed, failed }`, or null when the filters leave it nothing to do.
import { randomInt } from 'node:crypto';
import { globSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { checkClients } from './check-clients.mjs';
import { checkDependencies } from './check-dependencies.mjs';
import {
  checkCompilers,
  checkGettingStarted,
  checkGitInstall,
  checkMonorepo,
  checkOlderApplications,
  checkPackage,
  checkPublishing,
} from './check-package.mjs';
import { sum } from './count-results.mjs';
import { pack } from './package/pack.mjs';
import { installUnlessCurrent, mustRun, root, runNode, runNodeContained } from './run.mjs';
import { EMBEDDED, SERVERS, VARIANTS } from './test-backends.mjs';
import { checkCompatibility } from './test-compat.mjs';
import { runFaultMatrix } from './test-faults.mjs';
import { runMutants } from './test-mutants.mjs';
import { QUICK_SIMULATIONS, runSimulations } from './test-simulation.mjs';
import { inKinds } from './test-steps.mjs';
import { runVitest } from './vitest.mjs';

/** Runs the tests that match `tags`. vitest.config.ts describes each tag. */
async function vitest({ backends, vitestArguments }, { tags, builds, env = {}, ...options }) {
  await ensureBuilt(...builds);
  // A test that needs no server counts as a test of the embedded backends.
  const filter = backends.some((name) => EMBEDDED.includes(name)) ? tags : `(${tags}) && !no-server`;
  return runVitest([`--tagsFilter=${filter}`, '--passWithNoTests', ...vitestArguments], {
    env: { ...process.env, ...env, KINETIS_TEST_BACKENDS: backends.join(',') },
    ...options,
  });
}

function serverTests(run, options = {}) {
  // These tests wait for servers more than those of the fast tier, so one more of them fits on two cores.
  const isSet = run.vitestArguments.some((argument) => /^--max-?workers/i.test(argument));
  const vitestArguments = [...(isSet ? [] : ['--maxWorkers=4']), ...run.vitestArguments];
  const builds = ['sample', 'fixtures', 'faults'];
  return vitest({ ...run, vitestArguments }, { tags: '!release', builds, ...options });
}

/** Runs the tests of a folder that has its own vitest config, because they need the libraries of another package. */
function testsOfFolder(folder, run) {
  const vitestArguments = [`--config=${folder}/vitest.config.ts`, ...run.vitestArguments];
  return vitest({ ...run, vitestArguments }, { tags: '!release', builds: ['lib'] });
}

/** Installs the package that the steps `orms` and `recipes` share, unless it is current. */
function installLibraries() {
  return installUnlessCurrent(join(root, 'test/recipes'));
}

async function generatePrismaClients() {
  const cwd = join(root, 'test/recipes/orms/prisma');
  const prisma = join(root, 'test/recipes/node_modules/prisma/build/index.js');
  // Generating a client needs no engine. Naming an existing file keeps Prisma from downloading one.
  const env = { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath };
  for (const schema of readdirSync(cwd))
    await mustRun(process.execPath, [prisma, 'generate', `--schema=${schema}`], { cwd, env });
}

/** Tests transactions and migrations with each supported ORM. */
async function ormTests(run) {
  // MariaDB and MySQL share their cases, so each needs its own run.
  const runs = [['postgres', 'mariadb'], ['mysql']]
    .map((names) => names.filter((name) => run.backends.includes(name)))
    .filter((names) => names.length > 0);
  if (runs.length === 0) return null;
  await installLibraries();
  await generatePrismaClients();
  const counts = [];
  for (const backends of runs) counts.push(await testsOfFolder('test/recipes/orms', { ...run, backends }));
  return sum(counts);
}

/** Follows the pages of docs/recipes. */
async function recipeTests(run) {
  if (!run.backends.includes('postgres')) return null;
  await installLibraries();
  return testsOfFolder('test/recipes', run);
}

/** Installs the tarball next to the programs of test/programs, and runs its tests. */
async function programTests(run) {
  if (!run.backends.includes('postgres')) return null;
  const cwd = join(root, 'test/programs');
  // The tarball of an earlier run has the same name and version, so npm might keep it.
  rmSync(join(cwd, 'node_modules/@kinetis'), { recursive: true, force: true });
  await installUnlessCurrent(cwd);
  await ensureBuilt('lib');
  const { tarball } = await pack(join(root, 'build'));
  await mustRun('npm', ['install', '--no-save', tarball], { cwd });
  return testsOfFolder('test/programs', run);
}

function variantTests(run) {
  const backends = run.backends.filter((name) => VARIANTS.includes(name));
  return backends.length === 0 ? null : serverTests({ ...run, backends });
}

/** The conda-forge packages of the `versions` step, and the backends to test on each. docs/backends/choosing.md lists them too. */
const VERSIONS = {
  'postgresql=18': ['postgres'],
  'redis-server=8': ['redis', 'redis-cluster'],
  'valkey-server=9': ['redis', 'redis-cluster'],
  'rabbitmq-server=4.2': ['rabbitmq', 'rabbitmq-quorum'],
};

/** Repeats the servers tier on newer servers, which test/support/server-version.ts starts. */
async function versionTests(run) {
  const counts = [];
  for (const [spec, available] of Object.entries(VERSIONS)) {
    const backends = available.filter((name) => run.backends.includes(name));
    if (backends.length === 0) continue;
    const options = {
      tags: '!release || versions',
      env: { KINETIS_TEST_SERVER: spec },
      launch: runNodeContained,
    };
    const { passed, failed } = await serverTests({ ...run, backends }, options);
    console.log(`${spec} (${backends.join(', ')}): ${passed} passed, ${failed} failed`);
    counts.push({ passed, failed });
  }
  return sum(counts);
}

function taggedTests(run) {
  return vitest(run, { tags: 'release && !alone', builds: ['sample', 'fixtures', 'faults'] });
}

/** Vitest loads every file to learn its tags, which takes minutes. So, unless the user has chosen files, name those with the tag. */
function filesWithTag(tag, { vitestArguments }) {
  if (vitestArguments.length > 0) return vitestArguments;
  const mention = new RegExp(`@module-tag ${tag}\\b|tags: \\[[^\\]]*'${tag}'`);
  const files = globSync('test/**/*.test.ts', { cwd: root, exclude: ['**/node_modules'] });
  return files.filter((file) => mention.test(readFileSync(join(root, file), 'utf8')));
}

function aloneTests(run) {
  const vitestArguments = ['--no-file-parallelism', ...filesWithTag('alone', run)];
  return vitest({ ...run, vitestArguments }, { tags: 'alone', builds: ['lib'] });
}

function randomSeedTests(run) {
  const seed = process.env.KINETIS_TEST_SEED ?? String(randomInt(2 ** 31));
  console.log(`Property tests with KINETIS_TEST_SEED=${seed}`);
  return vitest(
    { ...run, vitestArguments: filesWithTag('property', run) },
    { tags: 'property && !release', builds: ['lib'], env: { KINETIS_TEST_SEED: seed } },
  );
}

/** A run this short cannot rule out slow growth. The soak then exits with code 2, which passes here. */
async function shortSoak(backends) {
  const soaked = ['redis', 'postgres', 'mariadb'].filter((name) => backends.includes(name));
  if (soaked.length === 0) return null;
  await ensureBuilt('lib');
  const counts = [];
  for (const backend of soaked) {
    const { code } = await runNode(['bench/soak.mjs', '--minutes=3', '--rate=100', `--backend=${backend}`]);
    counts.push(code === 0 || code === 2 ? { passed: 1, failed: 0 } : { passed: 0, failed: 1 });
  }
  return sum(counts);
}

/** A number, not a time, so that a slow machine reaches the same coverage. They leave the sweep's cases to the sweep. */
const RANDOM_SEEDS = ['--runs=2000', '--every=1000', '--coverage'];

/** A step that takes no vitest arguments. */
const script = (step) => (run) => (run.vitestArguments.length > 0 ? null : step(run.backends));

/** A step that takes no vitest arguments and no `--backend`. */
const general = (step) => (run) => (run.isFiltered ? null : script(step)(run));

/** The steps of the release tier. `--step` accepts the name of a kind or of a step. */
const RELEASE_KINDS = {
  package: {
    title: 'The package',
    steps: {
      dependencies: general(() => checkDependencies()),
      applications: general(checkOlderApplications),
      typescript: general(checkCompilers),
      'publish-dry-run': general(checkPublishing),
      'git-install': general(checkGitInstall),
      'nest-new': general(checkGettingStarted),
      monorepo: general(checkMonorepo),
      recipes: recipeTests,
      programs: programTests,
    },
  },
  'other-versions': {
    title: 'Other servers and versions',
    steps: {
      variants: variantTests,
      versions: versionTests,
      clients: script(checkClients),
      orms: ormTests,
      compat: general(() => checkCompatibility(['--release'])),
    },
  },
  slow: {
    title: 'Slow tests',
    steps: { tagged: taggedTests, alone: aloneTests },
  },
  long: {
    title: 'Long runs',
    steps: {
      seeds: randomSeedTests,
      simulation: general(() => runSimulations([['--sweep'], RANDOM_SEEDS])),
      soak: script(shortSoak),
      faults: script(runFaultMatrix),
    },
  },
  'self-tests': {
    title: 'Tests of tests',
    steps: {
      'compat-self-test': general(() => checkCompatibility(['--self-test'])),
      mutants: script(runMutants),
    },
  },
};

export const TIERS = {
  fast: {
    command: 'npm test',
    summary: 'everything that needs no server',
    backends: EMBEDDED,
    steps: {
      tests: (run) =>
        vitest(run, {
          tags: '!release',
          builds: ['sample', 'fixtures'],
          reporter: './scripts/quiet-reporter.mjs',
        }),
      simulation: general(() => runSimulations(QUICK_SIMULATIONS, { quiet: true })),
    },
  },
  servers: {
    command: 'npm run test:servers',
    summary: 'PostgreSQL, MariaDB, Redis, RabbitMQ, SQS and the packed package',
    backends: SERVERS,
    steps: { tests: serverTests, package: general(checkPackage) },
  },
  release: {
    command: 'npm run test:release',
    summary: 'the package, other servers and versions, slow tests, long runs, and tests of tests',
    backends: [...EMBEDDED, ...SERVERS, ...VARIANTS],
    ...inKinds(RELEASE_KINDS),
  },
};
