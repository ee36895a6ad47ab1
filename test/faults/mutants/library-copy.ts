import { execFile } from 'node:child_process';
import { copyFile, link, mkdir, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { promisify } from 'node:util';
import { toJavaScript } from '../../support/to-javascript.mjs';
import { patched, type SourcePatch } from './mutant.js';

/** The folders in every copy. The tests of other features use the fixtures of security, of the outbox and of steps. */
const FOLDERS = [
  'lib',
  'migrations',
  'test/support',
  'test/faults',
  'test/simulation',
  'test/backends/security/support',
  'test/features/outbox',
  'test/features/steps',
];
const EMBED = 'scripts/embed-sources.mjs';
const GENERATED = /\.generated\.ts$/;

/** Files that a copy does not need. */
const LEFT_OUT = /\.d\.ts$|\.generated\.ts\.\d+$/;

async function filesUnder(root: string, folder: string): Promise<string[]> {
  const entries = await readdir(join(root, folder), { withFileTypes: true, recursive: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(root, join(entry.parentPath, entry.name)))
    .filter((file) => !LEFT_OUT.test(file));
}

async function compile(source: string, file: string, target: string): Promise<void> {
  const code = toJavaScript(source, file);
  await replaceFile(join(target, file.replace(/\.ts$/, '.js')), code);
}

/** The file may be a hard link to the unchanged copy, so it must not be written in place. */
async function replaceFile(file: string, text: string): Promise<void> {
  await rm(file, { force: true });
  await writeFile(file, text);
}

/** Turns the Lua and SQL sources of a copy into its modules. */
async function embedSources(copy: string): Promise<void> {
  await promisify(execFile)(process.execPath, [join(copy, EMBED)]);
  for (const file of (await filesUnder(copy, 'lib')).filter((name) => GENERATED.test(name))) {
    await compile(await readFile(join(copy, file), 'utf8'), file, copy);
  }
}

/** Lets a copy import itself by package name, like an installed package. */
async function manifestOf(project: string): Promise<string> {
  const { name, version, exports } = JSON.parse(await readFile(join(project, 'package.json'), 'utf8'));
  return JSON.stringify({ name, version, type: 'module', exports }).replaceAll('./dist/lib/', './lib/');
}

/** How vitest runs the compiled tests of a copy. Node loads its library directly, because transforming it takes longer than the tests. */
const TEST_CONFIGURATION = `export default {
  test: {
    include: ['test/**/*.test.js'],
    setupFiles: ['test/support/setup.js'],
    strictTags: false,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    maxWorkers: 1,
    server: { deps: { external: [/\\/mutants\\/\\d+\\/[^/]+\\/lib\\//] } },
  },
};
`;

/** Compiles the unchanged library and some test folders. Mutants are derived from this copy and compared with it. */
export async function compileGoodCopy(
  project: string,
  copy: string,
  testFolders: Iterable<string>,
): Promise<void> {
  await rm(copy, { recursive: true, force: true });
  const folders = new Set([...FOLDERS, ...testFolders]);
  const files = (await Promise.all([...folders].map((folder) => filesUnder(project, folder)))).flat();
  for (const folder of new Set([...files, EMBED].map((file) => dirname(file)))) {
    await mkdir(join(copy, folder), { recursive: true });
  }
  await writeFile(join(copy, 'package.json'), await manifestOf(project));
  await writeFile(join(copy, 'vitest.config.mjs'), TEST_CONFIGURATION);
  for (const file of [EMBED, ...files.filter((name) => !GENERATED.test(name))]) {
    if (file.endsWith('.ts')) await compile(await readFile(join(project, file), 'utf8'), file, copy);
    else await copyFile(join(project, file), join(copy, file));
  }
  await linkApps(copy);
  await embedSources(copy);
}

/** Fault runs look for their application in build/faults, and other tests in build/apps. */
async function linkApps(copy: string): Promise<void> {
  await mkdir(join(copy, 'build'), { recursive: true });
  await symlink('../test/faults', join(copy, 'build/faults'));
  await symlink('../test/support/apps', join(copy, 'build/apps'));
}

/** Creates a patched copy. Its other files are hard links to the unchanged copy. */
export async function breakCopy(
  project: string,
  good: string,
  broken: string,
  patches: readonly SourcePatch[],
): Promise<void> {
  const sources = new Map<string, string>();
  for (const patch of patches) {
    const source = sources.get(patch.file) ?? (await readFile(join(project, patch.file), 'utf8'));
    sources.set(patch.file, patched(source, patch));
  }
  await rm(broken, { recursive: true, force: true });
  // readdir() follows the links in build/, which linkApps() creates anew.
  const files = (await filesUnder(good, '.')).filter((file) => !file.startsWith('build/'));
  for (const folder of new Set(files.map((file) => dirname(file)))) {
    await mkdir(join(broken, folder), { recursive: true });
  }
  for (const file of files) await link(join(good, file), join(broken, file));
  await linkApps(broken);
  for (const [file, source] of sources) {
    if (file.endsWith('.ts')) await compile(source, file, broken);
    else await replaceFile(join(broken, file), source);
  }
  if ([...sources.keys()].some((file) => !file.endsWith('.ts'))) await embedSources(broken);
}
