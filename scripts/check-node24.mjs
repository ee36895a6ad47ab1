// Tests the packed package with MikroORM 7 on Node 24, in a folder outside the project.
import { cp, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { sum } from './count-results.mjs';
import { inCommonVersion } from './common-version.mjs';
import { pack } from './package/pack.mjs';
import { mustRun, nativeTsc, root, run } from './run.mjs';

/** Node comes from the npm registry and is called by its path, so that only these tests run on it. */
const NODE = 'node@24';

/** What runs on each backend: a test file and its arguments. */
const parts = [
  ['sqlite', 'conformance', 'sqlite', 'orm'],
  ['sqlite', 'conformance', 'sqlite', 'connection'],
  ['sqlite', 'application', 'sqlite'],
  ['sqlite', 'processes', 'sqlite'],
  ['postgres', 'conformance', 'postgresql', 'orm'],
  ['postgres', 'conformance', 'postgresql', 'connection'],
  ['postgres', 'application', 'postgresql'],
  ['postgres', 'processes', 'postgresql'],
  ['postgres', 'wake-up'],
  ['mariadb', 'conformance', 'mariadb', 'orm'],
  ['mariadb', 'conformance', 'mariadb', 'connection'],
  ['mariadb', 'application', 'mariadb'],
  ['mariadb', 'processes', 'mariadb'],
  ['mysql', 'conformance', 'mysql', 'orm'],
  ['mysql', 'application', 'mysql'],
  ['mysql', 'processes', 'mysql'],
].map(([backend, file, ...args]) => ({ backend, file, args }));

async function timed(what, body) {
  const start = performance.now();
  const result = await body();
  console.log(`${what}: ${((performance.now() - start) / 1_000).toFixed(1)} s`);
  return result;
}

/** Installs Node, the tarball and the application's dependencies. Returns the folder and the path of Node. */
async function install(folder) {
  const { tarball } = await pack(folder);
  const [runtime, place] = [join(folder, 'runtime'), join(folder, 'application')];
  await mkdir(runtime);
  await cp(join(root, 'test/package/node24'), place, { recursive: true });
  const npm = ['install', '--no-audit', '--no-fund', '--prefer-offline'];
  await mustRun('npm', [...npm, '--prefix', runtime, NODE], { cwd: runtime });
  await mustRun('npm', [...npm, tarball], { cwd: place });
  const node = join(runtime, 'node_modules/node/bin/node');
  return { place, node, version: (await mustRun(node, ['--version'])).trim() };
}

const failedTests = /^ *not ok (?:.|\n)*?^ *\.\.\.$/gm;
const numberOf = (word, report) => Number(new RegExp(`^# ${word} (\\d+)$`, 'm').exec(report)?.[1] ?? 0);

/** Runs one part, and returns how many tests passed and failed. A part that prints no counts has failed. */
async function runPart({ file, args }, { place, node }) {
  const { code, output } = await run(node, ['--test-reporter=tap', `out/${file}.test.js`, ...args], {
    cwd: place,
    capture: true,
  });
  const failed = numberOf('fail', output) + numberOf('cancelled', output);
  const count = { passed: numberOf('pass', output), failed };
  if (count.failed > 0) console.log((output.match(failedTests) ?? []).join('\n'));
  else if (code !== 0 || count.passed === 0) {
    console.log(output.trimEnd().slice(-4_000));
    count.failed = 1;
  }
  return count;
}

async function checkParts(chosen, installed) {
  const count = { passed: 0, failed: 0 };
  for (const part of chosen) {
    const title = [part.file, ...part.args].join(' ');
    const { passed, failed } = await timed(title, () => runPart(part, installed));
    console.log(`  ${passed} passed, ${failed} failed`);
    count.passed += passed;
    count.failed += failed;
  }
  return count;
}

/** Replaces the lowest supported MikroORM 7 with the newest, and node:sqlite with the newest better-sqlite3. */
async function upgrade({ place }) {
  const { dependencies } = JSON.parse(await readFile(join(place, 'package.json'), 'utf8'));
  const orm = Object.keys(dependencies).filter((name) => name.startsWith('@mikro-orm/'));
  const packages = [...(await inCommonVersion(orm, 'newest', '7.')), 'better-sqlite3@13'];
  // The old packages go first, because they require each other's exact version.
  await mustRun('npm', ['uninstall', '--no-audit', ...orm], { cwd: place });
  await mustRun('npm', ['install', '--no-audit', ...packages], { cwd: place });
  console.log(await mustRun('npm', ['ls', '--depth=0'], { cwd: place }));
}

/** Runs the parts for these backends, and returns how many tests passed and failed. Null when there is no such part. */
export async function checkNode24(backends) {
  const chosen = parts.filter(({ backend }) => backends.includes(backend));
  if (chosen.length === 0) return null;
  await ensureBuilt('lib');
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-node24-'));
  try {
    const installed = await timed('pack and install', () => install(folder));
    console.log(`Node ${installed.version}`);
    await timed('tsc', () => mustRun(process.execPath, [nativeTsc(), '-p', installed.place]));
    const lowest = await checkParts(chosen, installed);
    await timed('upgrade', () => upgrade(installed));
    const conformance = chosen.filter(({ file }) => file === 'conformance');
    return sum([lowest, await checkParts(conformance, installed)]);
  } catch (error) {
    console.error(error.message);
    return { passed: 0, failed: 1 };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
