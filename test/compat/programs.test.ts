import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { codeBlocks } from '../docs/pages.js';
import { current, findAll, PACKAGE, previousRelease, readAll, type Release, releases } from './versions.js';

const nearby = (path: string) => fileURLToPath(new URL(path, import.meta.url));
const tool = (path: string) => nearby(`../../node_modules/${path}`);

/** These programs set `QueueTypes`, which applies to a whole compilation. */
const WITH_QUEUE_TYPES = ['*/sample/queue-types.ts', '*/test/package/types/cases/strict-jobs/*.ts'];

const MIXED_PROGRAM = 'test/bullmq/support/mixed-program.ts';

function foldersOf(release: Release) {
  return release.isAtLeast('0.4.0')
    ? {
        guide: 'test/docs/guide',
        types: 'test/package/types/cases',
        backend: 'test/backends/conformance/own-backend',
      }
    : { guide: 'test/guide', types: 'test/types/cases', backend: 'test/conformance/own-backend' };
}

/** Most examples are the same in several releases, and are compiled once. */
const copiedExamples = new Set<string>();

/** Copies the programs of a release into the current application, and returns what to compile of them. */
function copyPrograms(release: Release): string[] {
  const folder = join(current.folder, release.name);
  for (const path of ['sample', 'test'])
    cpSync(join(release.source, path), join(folder, path), { recursive: true });
  const pages = readAll(join(release.source, 'docs'), '.md').join('\n');
  const { guide, types } = foldersOf(release);
  // The recipes need ORMs and other libraries that this project does not install.
  const shown = findAll(pages, /<!-- file: (\S+\.ts)\b/g).filter((path) => !path.startsWith('test/recipes/'));
  const paths = ['sample', guide, types, ...shown];
  allowMoreTypes(join(folder, types));
  if (release.isAtLeast('0.2.0')) {
    // Since 0.2.0, every example without a marker is a whole module.
    const examples = codeBlocks(pages).filter(({ language, marker }) => language === 'ts' && marker === '');
    mkdirSync(join(folder, 'extra/node_modules'), { recursive: true });
    for (const { line, code } of examples) {
      if (!copiedExamples.has(code)) writeFileSync(join(folder, `extra/example-${line}.mts`), code);
      copiedExamples.add(code);
    }
    cpSync(nearby('programs'), join(folder, 'extra'), { recursive: true });
    symlinkSync(release.packageFolder, join(folder, 'extra/node_modules/released-package'));
    paths.push('extra');
  }
  if (release.isAtLeast('0.3.0')) switchBullMqProgram(folder);
  // Later releases compiled it only without `exactOptionalPropertyTypes`, so it has a compilation of its own.
  if (release.name === '0.4.0') paths.push(MIXED_PROGRAM);
  return paths.map((path) => `${release.name}/${path}`);
}

/** The release compiled this program against its BullMQ classes, without `noUncheckedIndexedAccess`. */
function switchBullMqProgram(folder: string): void {
  const program = readFileSync(join(folder, 'test/bullmq/support/typed-program.ts'), 'utf8')
    .replace("from 'bullmq'", `from '${PACKAGE}/bullmq'`)
    .replace(').failed,', ').failed!,')
    .replace('=> rawname)', '=> rawname!)')
    .replaceAll('-expect-error', '-ignore');
  writeFileSync(join(folder, 'extra/bullmq.ts'), program);
}

/** A later version may accept what a release rejected. */
function allowMoreTypes(folder: string): void {
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const file = join(folder, name);
    if (name.endsWith('.ts'))
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll('-expect-error', '-ignore'));
  }
}

/** One compilation for all releases, because most of its time goes into the declarations of the dependencies. */
async function compile(): Promise<void> {
  const tsconfig = {
    extends: join(previousRelease.source, 'tsconfig.base.json'),
    compilerOptions: {
      rootDir: '.',
      outDir: 'out',
      allowJs: true,
      noUnusedLocals: false,
      noUnusedParameters: false,
    },
    include: releases.flatMap(copyPrograms),
    // The first starts the sample from the build of the repository.
    exclude: ['**/guide/readme.test.ts', '**/node_modules', ...WITH_QUEUE_TYPES],
  };
  writeFileSync(join(current.folder, 'tsconfig.json'), JSON.stringify(tsconfig));
  await current.node([tool('typescript-7/bin/tsc')]);
  for (const { name } of releases.filter((release) => release.isAtLeast('0.2.0'))) {
    const modules = join(name, 'extra/node_modules');
    symlinkSync(join(current.folder, modules), join(current.folder, 'out', modules));
  }
}

async function compileAlone(program: string, compilerOptions: object = {}): Promise<void> {
  const tsconfig = { extends: './tsconfig.json', compilerOptions, include: [program], exclude: [] };
  writeFileSync(join(current.folder, 'tsconfig.alone.json'), JSON.stringify(tsconfig));
  await current.node([tool('typescript-7/bin/tsc'), '--project', 'tsconfig.alone.json', '--noEmit']);
}

/** The conformance suite is slow, so it leaves out a guide's backend that the next release has kept unchanged. */
function repeatedBackends(): string[] {
  const texts = releases.map((release) =>
    readAll(join(release.source, foldersOf(release).backend), '.ts').join(),
  );
  return releases
    .filter((_, at) => texts[at] === texts[at + 1])
    .map(({ name }) => `out/${name}/**/own-backend/**`);
}

async function runSample({ name }: Release): Promise<void> {
  const cwd = join(current.folder, 'out', name);
  await current.node(['sample/migrate.js'], cwd);
  const web = spawn(process.execPath, ['sample/main.js'], {
    cwd,
    env: { PORT: '0' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(web, 'exit');
  onTestFinished(async () => {
    web.kill('SIGKILL');
    await exited;
  });
  let address: string | undefined;
  for await (const line of createInterface(web.stdout)) {
    address = /^Listening on (\S+)/.exec(line)?.[1];
    if (address !== undefined) break;
  }
  const body = new URLSearchParams({ name: 'Ada', email: 'ada@example.com' });
  const response = await fetch(`${address}/registrations`, { method: 'POST', body });
  expect(response.status).toBe(201);

  await current.node(['sample/worker.js', '--queue=mail', '--max-jobs=1'], cwd);
  expect(readFileSync(join(cwd, 'var/outbox.log'), 'utf8')).toContain('ada@example.com');
}

describe('released programs compile against the current package', () => {
  // An error in beforeAll() would skip the tests, and the self-test looks for one that failed.
  let compiled: Promise<void> | undefined;
  beforeEach(() => (compiled ??= compile()));

  for (const release of releases) {
    const title = `the sample of ${release.name} takes a request and its worker runs the job`;
    test(title, { tags: release === previousRelease ? [] : ['release'] }, () => runSample(release));
  }

  test.for(releases.filter((release) => release.isAtLeast('0.4.0')))(
    'the programs of $name that set QueueTypes compile',
    { tags: ['release'] },
    async (release) => {
      for (const program of ['sample', `${foldersOf(release).types}/strict-jobs`])
        await compileAlone(`${release.name}/${program}`);
    },
  );

  test.for(releases.filter((release) => release.isAtLeast('0.5.0')))(
    'the program of $name that mixes its types with those of BullMQ compiles',
    { tags: ['release'] },
    ({ name }) => compileAlone(`${name}/${MIXED_PROGRAM}`, { exactOptionalPropertyTypes: false }),
  );

  test.for([
    ['the guide examples pass their tests', 'test/{guide,docs/guide}/**/*.test.js'],
    ['the examples of the testing guide pass', 'test/{testing/guide,docs/testing}/**/*.test.js'],
    ['the custom backend passes the conformance suite', 'test/**/own-backend/under-vitest.js'],
    ['a custom state store passes the conformance suite and serves the features', 'extra/custom-backend.js'],
  ])('%s', async ([, files]) => {
    const config = {
      test: {
        include: [`out/*/${files}`],
        exclude: repeatedBackends(),
        testTimeout: 120_000,
        hookTimeout: 120_000,
      },
    };
    writeFileSync(join(current.folder, 'vitest.config.js'), `export default ${JSON.stringify(config)};`);
    await current.node([
      tool('vitest/vitest.mjs'),
      'run',
      '--reporter=dot',
      '--no-isolate',
      '--maxWorkers=1',
    ]);
  });
});
