// Installs the package in the applications of test/package, as a user would, and runs them.
import { existsSync } from 'node:fs';
import { cp, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { mustRun, root, run } from '../run.mjs';
import { withServers } from './servers.mjs';

const GREETING = 'Ada 2026-01-02T03:04:05.678Z attempt 1';

/** Each application pushes in a transaction of its ORM on `sql`, and without one on its other backends. */
export const APPLICATIONS = {
  'nest10-typeorm': { backends: ['sql', 'redis', 'rabbitmq'] },
  'nest11-jest-drizzle': { backends: ['sql'], pnpm: true, jest: true },
  'nest12-mikro-orm': { backends: ['sql'] },
};

/** These only save time. Nothing here changes how dependencies are resolved. */
const INSTALL_ENV = { ...process.env, npm_config_prefer_offline: 'true', npm_config_audit: 'false' };

/** `source` is the path of a tarball, or a git URL with a commit. Returns the application's folder. */
export async function install(name, source, folder) {
  const cwd = join(folder, name);
  await cp(join(root, 'test/package', name), cwd, { recursive: true });
  if (name in APPLICATIONS) await addSharedSources(join(cwd, 'src'));
  const { pnpm = false } = APPLICATIONS[name] ?? {};
  if (pnpm && source.startsWith('git+')) {
    // pnpm builds a git dependency only if the application allows that commit. The README has this step.
    const allowed = `onlyBuiltDependencies:\n  - "@kinetis/nestjs-queue@${source}"\n`;
    await writeFile(join(cwd, 'pnpm-workspace.yaml'), allowed);
  }
  await addPackages(cwd, [source], pnpm);
  return cwd;
}

/** Also installs what package.json lists. */
export async function addPackages(cwd, args, isPnpm) {
  const manager = isPnpm ? ['exec', '--yes', '--', 'pnpm@10'] : [];
  await mustRun('npm', [...manager, 'install', ...args], { cwd, env: INSTALL_ENV });
}

/** Moves the files of test/package/app next to the application's own, so that they use its node_modules. */
async function addSharedSources(src) {
  for (const file of await readdir(src)) {
    const text = await readFile(join(src, file), 'utf8');
    await writeFile(join(src, file), text.replaceAll("'../../app/", "'./"));
  }
  await cp(join(root, 'test/package/app'), src, { recursive: true });
}

/** Compiles the application, creates the tables with the package's command, and runs a job on each backend. */
export async function runApplication(name, cwd) {
  const { backends, jest = false } = APPLICATIONS[name];
  await mustRun(process.execPath, ['node_modules/typescript/bin/tsc', '-p', '.'], { cwd });
  const names = backends.map((backend) => (backend === 'sql' ? 'postgres' : backend));
  await withServers(names, async (servers) => {
    const { QUEUE_PREFIX, ...env } = Object.assign({}, process.env, ...servers.map((server) => server.env));
    await mustRun(commandIn(cwd), ['migrate'], {
      cwd,
      env: { ...env, QUEUE_CONNECTION: 'sql' },
    });
    for (const backend of backends) {
      // Only the connection to Redis uses this prefix, so the boot would fail with any other.
      const withPrefix = backend === 'redis' ? { ...env, QUEUE_PREFIX } : env;
      const output = await mustRun(process.execPath, ['out/main.js', backend], { cwd, env: withPrefix });
      if (!output.includes(GREETING))
        throw new Error(`Expected "${GREETING}" on ${backend}, but got:\n${output}`);
    }
    if (jest) await runJest(cwd, env);
  });
}

/** Runs the tests with the files of the testing guide, without and with Jest's support for ES modules. */
export async function runJest(cwd, env, args = []) {
  await cp(join(root, 'test/package/jest'), cwd, { recursive: true });
  const jest = ['node_modules/jest/bin/jest.js', '--ci', '--runInBand', ...args];
  for (const flags of [[], ['--experimental-vm-modules']])
    await mustRun(process.execPath, [...flags, ...jest], { cwd, env });
}

export function commandIn(cwd) {
  return join(cwd, 'node_modules/.bin/kinetis-queue');
}

/** The main entry point loads when only the required peers are installed. */
export async function checkBareImport(cwd) {
  const manifest = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  const script = `
    import { existsSync } from 'node:fs';
    const present = ${JSON.stringify(Object.keys(manifest.peerDependenciesMeta))}.filter((name) => existsSync('node_modules/' + name));
    if (present.length > 0) throw new Error('Optional peers were installed: ' + present);
    const { KinetisQueueModule } = await import('@kinetis/nestjs-queue');
    if (typeof KinetisQueueModule !== 'function') throw new Error('KinetisQueueModule is not exported.');`;
  await mustRun(process.execPath, ['--input-type=module', '-e', script], { cwd });
}

/** This version of npm, which came with Node 26, resolves the peers of an optional peer that is not installed. */
const EAGER_NPM = 'npm@11.12.1';

/** The application has no Terminus, whose own peers would conflict with its Fastify plugins. */
export async function checkUnusedPeers(tarball, cwd) {
  await mkdir(cwd);
  await writeFile(join(cwd, 'package.json'), '{ "private": true }');
  const own = [
    '@nestjs/common@10',
    '@nestjs/core@10',
    '@nestjs/platform-fastify@10',
    '@bull-board/fastify@5',
  ];
  const resolve = ['exec', '--yes', '--', EAGER_NPM, 'install', '--package-lock-only', '--ignore-scripts'];
  for (const packages of [own, [tarball]])
    await mustRun('npm', [...resolve, ...packages], { cwd, env: INSTALL_ENV });
}

/** Without source maps, each of the library's frames in a stack trace names a folder or a module of lib/. */
export async function checkStackTrace(cwd) {
  const script = `import('@kinetis/nestjs-queue/redis').then(({ redis }) => redis({ url: 5 }))`;
  const { output } = await run(process.execPath, ['-e', script], { cwd, capture: true });
  const names = [...output.matchAll(/dist\/lib\/(?:chunks\/)?(\S+)\.js:\d+/g)].map(([, name]) => name);
  const isSource = (name) => [name, `${name}.ts`].some((path) => existsSync(join(root, 'lib', path)));
  if (!names.includes('backends/redis') || !names.every(isSource))
    throw new Error(`Expected frames that name the sources of the Redis backend, but got:\n${output}`);
}

/** Without a driver, the command prints its help, and says which package to install. */
export async function checkMissingDriver(cwd) {
  const help = await mustRun(commandIn(cwd), ['--help'], { cwd });
  if (!/^ {2}stats /m.test(help)) throw new Error(`Expected a list of commands, but got:\n${help}`);
  const env = { ...process.env, QUEUE_CONNECTION: 'sql', DB_URL: 'postgres://postgres@127.0.0.1/postgres' };
  const { code, output } = await run(commandIn(cwd), ['stats'], { cwd, env, capture: true });
  if (code !== 64 || !output.includes('npm install "pg@'))
    throw new Error(`Expected exit code 64 and the package to install, but got ${code}:\n${output}`);
}

/** A version of Bull Board that did not block the install is rejected on first use, with both versions in the error. */
export async function checkOldBullBoard(cwd) {
  const script = `import('@kinetis/nestjs-queue/bull-board').then((board) => board.bullBoardQueues({}))`;
  const { output } = await run(process.execPath, ['-e', script], { cwd, capture: true });
  if (!/@bull-board\/api ~9.* 6\.\d+\.\d+/.test(output))
    throw new Error(`Expected an error that names the versions, but got:\n${output}`);
}
