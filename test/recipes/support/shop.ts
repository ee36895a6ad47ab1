import assert from 'node:assert';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { dirname, join, resolve } from 'node:path';
import { onTestFinished, vi } from 'vitest';
import manifest from '../../../package.json' with { type: 'json' };
import { patched, SECRETS } from '../../../scripts/package/getting-started/project.mjs';
import { mustRun } from '../../../scripts/run.mjs';
import { createDatabase, type Database } from '../orms/databases.js';
import { codeBlocks, matches } from '../../docs/pages.js';
import libraries from '../package.json' with { type: 'json' };

const NEST_TEMPLATE = 'node_modules/@nestjs/schematics/dist/lib/application/files/ts-esm';
export const { DASHBOARD_PASSWORD: PASSWORD, MONITOR_TOKEN: TOKEN } = SECRETS;
const PAGE_URL = 'postgresql://postgres@localhost:5432/shop';

/** `npx` installs nothing. */
const ENV = {
  HOME: process.env['HOME'],
  PATH: process.env['PATH'],
  NO_COLOR: '1',
  NODE_COMPILE_CACHE: resolve('test/recipes/build/compile-cache'),
  npm_config_offline: 'true',
  npm_config_yes: 'false',
  npm_config_update_notifier: 'false',
};

export const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 120_000, interval: 200 });

/** The tutorial's application. It is below this package, so it finds the libraries there. */
export class Shop {
  private constructor(
    readonly folder: string,
    readonly database: Database,
    readonly testDatabase: Database,
  ) {}

  static async create(name: string): Promise<Shop> {
    const folder = resolve('test/recipes/build', `${name}-${process.pid}`);
    rmSync(folder, { recursive: true, force: true });
    const shop = new Shop(folder, await createDatabase('postgresql'), await createDatabase('postgresql'));
    // A reader's database has the default search path.
    for (const { server, query } of [shop.database, shop.testDatabase])
      await query(`alter database ${server.database} reset search_path`);
    shop.#createProject();
    shop.#installQueue();
    await shop.run(`npx kinetis-queue migrate --url=${shop.database.url}`);
    await shop.run('npm pkg set kinetis-queue.config=dist/queue.config.js kinetis-queue.envFile=.env');
    return shop;
  }

  #createProject(): void {
    this.copy('test/docs/getting-started/shop', 'src');
    for (const file of ['tsconfig.json', 'tsconfig.build.json', 'nest-cli.json']) {
      const template = readFileSync(join(NEST_TEMPLATE, file), 'utf8');
      const filled = template.replace('<%= strict %>', 'true').replace('<%= specFileSuffix %>', 'spec');
      this.write(file, filled.replaceAll(/<% .*? %>/g, ''));
    }
    this.write(
      'vitest.config.mjs',
      "export default { test: { include: ['test/*.e2e-spec.ts'], testTimeout: 60_000, hookTimeout: 60_000 } };",
    );
    const scripts = { build: 'nest build', 'test:e2e': 'vitest run' };
    this.write(
      'package.json',
      JSON.stringify({ name: 'shop', type: 'module', scripts, dependencies: libraries.dependencies }),
    );
    this.write(
      '.env',
      `DATABASE_URL=${this.database.url}\nDASHBOARD_PASSWORD=${PASSWORD}\nMONITOR_TOKEN=${TOKEN}\n`,
    );
    this.copy('docs/deploying/Dockerfile', 'Dockerfile');
    this.copy('docs/deploying/kubernetes/migrate.yaml', 'migrate.yaml');
  }

  /** A link would make the package load the repository's copy of Nest. */
  #installQueue(): void {
    const installed = join('node_modules', manifest.name);
    for (const path of ['package.json', 'dist/lib', 'docs/deploying']) this.copy(path, join(installed, path));
    const cli = join(this.folder, installed, manifest.bin['kinetis-queue']);
    const bin = join(this.folder, 'node_modules/.bin');
    chmodSync(cli, 0o755);
    mkdirSync(bin);
    symlinkSync(cli, join(bin, 'kinetis-queue'));
    symlinkSync(resolve('test/recipes/support/prisma.mjs'), join(bin, 'prisma'));
  }

  /**
   * Does what a recipe says. A `file:` block is written and a `diff` block is applied, each to the last path that the
   * text before it names. An `sh` block is run, unless it needs a job's id, or its `not run:` marker leaves it to the test.
   */
  async follow(recipe: string): Promise<void> {
    const text = readFileSync(`docs/recipes/${recipe}.md`, 'utf8');
    for (const { language, code, marker, line } of codeBlocks(text)) {
      const before = text.split('\n').slice(0, line).join('\n');
      const path = matches(before, /`([\w/.-]+\.(?:ts|sql|prisma|ya?ml)|Dockerfile)`/g).at(-1)!;
      if (marker.startsWith('file: ')) this.write(path, code);
      else if (language === 'diff') this.write(path, patched(this.read(path), code));
      else if (language === 'sh' && !code.includes('<id>') && !marker.includes("the recipe's test"))
        await this.#runBlock(code);
    }
  }

  async #runBlock(code: string): Promise<void> {
    const installs = /^npm install (?:--save-dev )?(.*)/gm;
    const installed = Object.entries(libraries.dependencies).flatMap(([name, version]) => [
      name,
      `${name}@${version.split('.')[0]}`,
      `${name}@${version.split('.', 2).join('.')}`,
    ]);
    for (const name of matches(code, installs).flatMap((list) => list.split(' ')))
      assert(installed.includes(name), `test/recipes/package.json lacks ${name}.`);
    await this.run(
      code
        .replaceAll(installs, '')
        .replaceAll(`${PAGE_URL}_test`, this.testDatabase.url)
        .replaceAll(PAGE_URL, this.database.url),
    );
  }

  read(path: string): string {
    return readFileSync(join(this.folder, path), 'utf8');
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    writeFileSync(join(this.folder, path), text);
  }

  copy(source: string, path: string): void {
    cpSync(source, join(this.folder, path), { recursive: true });
  }

  replace(path: string, old: string, text: string): void {
    assert(this.read(path).includes(old), `${path} lacks these lines:\n${old}`);
    this.write(
      path,
      this.read(path).replace(old, () => text),
    );
  }

  /** Adds the `FixtureModule` of a file in this folder to the application. */
  addFixture(file: string): void {
    this.copy(join(import.meta.dirname, file), 'src/fixture.ts');
    this.#importModule('FixtureModule', './fixture.js');
  }

  /** Adds the module that is the first example of a guide. */
  addExample(guide: string): void {
    const [{ code }] = codeBlocks(readFileSync(`docs/guides/${guide}.md`, 'utf8'));
    const [name] = matches(code, /^export class (\w+Module)\b/gm);
    this.write(`src/${guide}.ts`, code);
    this.copy('test/docs/guide/status/auth.ts', 'src/auth.ts');
    this.#importModule(name, `./${guide}.js`);
  }

  /** Follows the guide to protecting routes, which treats everyone as staff if NODE_ENV is `development`. */
  addDevelopmentLogin(): void {
    const { code } = codeBlocks(readFileSync('docs/guides/protecting-routes.md', 'utf8')).at(-1)!;
    this.replace('src/main.ts', 'await app.listen', `${code.slice(code.indexOf('if ('))}await app.listen`);
  }

  #importModule(name: string, path: string): void {
    this.replace('src/app.module.ts', '@Module({', `import { ${name} } from '${path}';\n@Module({`);
    this.replace('src/app.module.ts', 'imports: [', `imports: [${name},`);
  }

  run(script: string): Promise<string> {
    return mustRun('sh', ['-ec', script], { cwd: this.folder, env: ENV });
  }

  /** Starts Node for the current test. `entries()` parses its JSON log. `stop()` sends SIGTERM and returns the exit code. */
  start(args: string[], env: Record<string, string> = {}) {
    const child = spawn('node', args, { cwd: this.folder, env: { ...ENV, ...env } });
    const exitCode: Promise<number | null> = once(child, 'close').then(([code]) => code);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
    onTestFinished(() => {
      child.kill('SIGKILL');
      console.log(output);
    });
    function stop(): Promise<number | null> {
      child.kill('SIGTERM');
      return exitCode;
    }
    const entries = () =>
      output
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line));
    return { pid: child.pid, output: () => output, entries, exitCode, stop };
  }

  async startWeb(env: Record<string, string> = {}) {
    const port = await freePort();
    const web = this.start(['dist/main'], { ...env, PORT: String(port) });
    const url = `http://127.0.0.1:${port}`;
    await eventually(() => fetch(`${url}/health`));
    const post = (path: string, body: Record<string, string> = {}) =>
      fetch(url + path, { method: 'POST', body: new URLSearchParams(body) });
    return { ...web, url, post };
  }

  async remove(): Promise<void> {
    await Promise.all([this.database.drop(), this.testDatabase.drop()]);
    rmSync(this.folder, { recursive: true });
  }
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
