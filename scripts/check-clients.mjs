// The release tier's `clients` step: repeats tests on other versions of Nest and of the client libraries.
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { sum } from './count-results.mjs';
import { mustRun, root } from './run.mjs';
import { runVitest } from './vitest.mjs';

const nest = (version) =>
  ['common', 'core', 'platform-express', 'testing'].map((name) => `@nestjs/${name}@${version}`);
const mikroOrm = (version) =>
  ['core', 'migrations', 'postgresql', 'mariadb', 'mysql'].map((name) => `@mikro-orm/${name}@${version}`);

const conformance = (backend) => `test/backends/conformance/${backend}.test.ts`;
const NEST_TESTS = ['module', 'jobs/scope', 'listeners', 'health', 'testing', 'docs/multi-tenant'].map(
  (name) => `test/${name}/`,
);
// Nest 10 itself leaves a rejection unhandled when a constructor in a request-scoped forwardRef() cycle throws.
const NEST_10_TESTS = [...NEST_TESTS, '--testNamePattern=^(?!.*placeholder in a cycle)'];
const LOGIN_TESTS = ['redis/credentials', 'redis/sentinel', 'sql/password-function', 'sql/mysql-login'].map(
  (name) => `test/backends/${name}.test.ts`,
);
const LOGINS = {
  backends: ['redis', 'redis-cluster', 'postgres', 'mariadb', 'mysql'],
  tests: LOGIN_TESTS,
  withReleaseTests: true,
};
const SQL = ['sqlite', 'postgres', 'mariadb'];
// The queue would use MikroORM's better-sqlite3, and the tests the set's. Two copies in one process corrupt a file.
const OWN_DRIVERS = { backends: SQL, hidden: ['@mikro-orm/sqlite'] };
const THROUGH_ORM = { KINETIS_TEST_THROUGH_ORM: '1' };
const NODE_SQLITE = {
  packages: [],
  hidden: ['better-sqlite3', '@mikro-orm/sqlite'],
  backends: ['sqlite'],
  env: { KINETIS_TEST_NODE_SQLITE: '1' },
};
// 6.6.17 is broken. The alias lets the tests import one name on both versions.
const MIKRO_ORM_6 = [
  ...mikroOrm('6.6.16'),
  '@mikro-orm/sqlite@npm:@mikro-orm/better-sqlite@6.6.16',
  '@mikro-orm/better-sqlite@6.6.16',
];
/** The tests that depend on MikroORM, or on MariaDB's own driver, which only version 6 installs. */
const ORM_TESTS = [
  'backends/sql/',
  'backends/security/tls-',
  'backends/security/secrets-of-connections',
  'features/batches/transactions',
  'features/keys/transactions',
  'features/tracking/transactions',
  'module/mikro-orm-context',
  'module/sql-environment',
  'module/visible-',
  'queue/transactional-push',
].map((name) => `test/${name}`);

/**
 * The packages to install instead of this project's, and the backends to run conformance on. A set with `tests` runs
 * those files instead, and its `hidden` packages fail to load.
 * docs/backends/choosing.md lists the supported versions.
 */
const SETS = {
  'lowest-brokers': {
    packages: ['ioredis@5.2.5', 'amqplib@0.10.0', '@aws-sdk/client-sqs@3.450.0'],
    backends: ['redis', 'redis-cluster', 'rabbitmq', 'sqs'],
  },
  'newest-brokers': {
    packages: ['ioredis@6', 'amqplib@2', '@aws-sdk/client-sqs@3'],
    backends: ['redis', 'redis-cluster', 'rabbitmq', 'sqs'],
  },
  'previous-brokers': { packages: ['ioredis@5', 'amqplib@1'], backends: ['redis', 'rabbitmq'] },
  // Conformance on MariaDB uses mysql2.
  'lowest-drivers': { packages: ['pg@8.9.0', 'mysql2@3.2.0', 'better-sqlite3@12.10.0'], ...OWN_DRIVERS },
  'newest-drivers': { packages: ['pg@8', 'mysql2@3', 'better-sqlite3@13'], ...OWN_DRIVERS },
  'node-sqlite': NODE_SQLITE,
  'node-sqlite-mikro-orm': { ...NODE_SQLITE, env: { ...NODE_SQLITE.env, ...THROUGH_ORM } },
  'lowest-logins': { ...LOGINS, packages: ['ioredis@5.2.5', 'pg@8.9.0', 'mysql2@3.2.0'] },
  'mikro-orm-6-logins': { ...LOGINS, backends: ['mariadb', 'mysql'], packages: MIKRO_ORM_6 },
  'newest-logins': { ...LOGINS, packages: ['ioredis@6', 'pg@8', 'mysql2@3'] },
  'mikro-orm-6-conformance': { packages: MIKRO_ORM_6, backends: SQL, env: THROUGH_ORM },
  'mikro-orm-6-tests': { packages: MIKRO_ORM_6, backends: ['memory', ...SQL], tests: ORM_TESTS },
  'mikro-orm-6-adverse-settings': {
    packages: MIKRO_ORM_6,
    backends: SQL,
    tests: [conformance('adverse-settings')],
    withReleaseTests: true,
  },
  'mikro-orm-7-lowest': {
    packages: [...mikroOrm('7.2.1'), '@mikro-orm/sql@7.2.1', '@mikro-orm/sqlite@7.2.1'],
    backends: [...SQL, 'mysql'],
    env: THROUGH_ORM,
  },
  'mikro-orm-7-newest': {
    packages: [...mikroOrm('7'), '@mikro-orm/sql@7', '@mikro-orm/sqlite@7'],
    backends: [...SQL, 'mysql'],
    env: THROUGH_ORM,
  },
  'nest-10-lowest': {
    packages: [
      ...nest('10.4.8'),
      '@nestjs/config@3.0.0',
      '@nestjs/terminus@10.0.0',
      '@nestjs/event-emitter@2.0.0',
      '@nestjs/schedule@4.1.2',
    ],
    backends: ['memory'],
    tests: NEST_10_TESTS,
  },
  'nest-10-newest': {
    packages: [
      ...nest('10'),
      '@nestjs/config@3',
      '@nestjs/terminus@10',
      '@nestjs/event-emitter@2',
      '@nestjs/schedule@4',
    ],
    backends: ['memory'],
    tests: NEST_10_TESTS,
  },
  'nest-11': {
    packages: [
      ...nest('11'),
      '@nestjs/config@4',
      '@nestjs/terminus@11',
      '@nestjs/event-emitter@3',
      '@nestjs/schedule@6',
    ],
    backends: ['memory'],
    // Nest 11.2 itself does not look up the dependencies of a request-scoped provider at boot.
    tests: [...NEST_TESTS, '--testNamePattern=^(?!.*request-scoped parameter that lacks)'],
  },
};

const COPIED = [
  'lib',
  'test',
  'sample',
  'scripts',
  'migrations',
  'docs',
  'dist',
  'build/apps',
  'package.json',
  'vitest.config.ts',
  'tsconfig.json',
  'tsconfig.base.json',
];

/**
 * Installs the packages under build/clients/, and copies the project below them. Node finds them there first, and finds
 * every other package in this project's node_modules. Returns the folder of the copy.
 */
async function install(name, packages, hidden = []) {
  const folder = join(root, 'build/clients', name);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ allowScripts: { 'better-sqlite3': true } }));
  const testsSqlite = packages.some((spec) => spec.startsWith('better-sqlite3@'));
  const flags = ['--no-audit', '--legacy-peer-deps', `--ignore-scripts=${!testsSqlite}`];
  await mustRun('npm', ['install', ...flags, ...packages], { cwd: folder });
  console.log(await mustRun('npm', ['ls', '--depth=0', '--legacy-peer-deps'], { cwd: folder }));
  // MikroORM uses this project's better-sqlite3, because the version that MikroORM 6 installs does not compile on Node 26.
  if (!testsSqlite) rmSync(join(folder, 'node_modules/better-sqlite3'), { recursive: true, force: true });
  for (const each of hidden) {
    mkdirSync(join(folder, 'node_modules', each), { recursive: true });
    writeFileSync(join(folder, 'node_modules', each, 'index.js'), `throw new Error('${each} is hidden.');`);
  }
  const copy = join(folder, 'project');
  const filter = (path) => !path.endsWith('node_modules');
  for (const path of COPIED) cpSync(join(root, path), join(copy, path), { recursive: true, filter });
  // MikroORM 6 compares its version with that of every MikroORM package in the manifest.
  await mustRun('npm', ['pkg', 'delete', 'devDependencies', 'peerDependencies'], { cwd: copy });
  // The copies share the servers that tests install.
  mkdirSync(join(root, 'build/conda'), { recursive: true });
  symlinkSync(join(root, 'build/conda'), join(copy, 'build/conda'));
  return copy;
}

/** KINETIS_TEST_CLIENTS, a regular expression, selects sets by name. Returns null if no set is left. */
export async function checkClients(chosen) {
  const wanted = new RegExp(process.env.KINETIS_TEST_CLIENTS ?? '');
  const sets = Object.entries(SETS).filter(([name]) => wanted.test(name));
  if (sets.length === 0)
    throw new Error(`KINETIS_TEST_CLIENTS matches none of the sets ${Object.keys(SETS).join(', ')}.`);
  const counts = [];
  for (const [name, { packages, tests, env, ...set }] of sets) {
    const backends = set.backends.filter((backend) => chosen.includes(backend));
    if (backends.length === 0) continue;
    await ensureBuilt('sample', 'fixtures');
    const filter = set.withReleaseTests ? [] : ['--tagsFilter=!release'];
    const count = await runVitest([...filter, ...(tests ?? backends.map(conformance))], {
      cwd: await install(name, packages, set.hidden),
      env: { ...process.env, ...env, KINETIS_TEST_BACKENDS: backends.join(',') },
    });
    console.log(`${name}: ${count.passed} passed, ${count.failed} failed`);
    counts.push(count);
  }
  return sum(counts);
}
