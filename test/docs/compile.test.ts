// @module-tag no-server
import { relative, resolve } from 'node:path';
import ts from 'typescript';
import { beforeAll, expect, test } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { formatted } from '../../scripts/format.mjs';
import { apiPage, exportsOf } from './api-page.js';
import { codeBlocks, pages } from './pages.js';

const EXTENSIONS: Readonly<Record<string, string>> = {
  ts: 'mts',
  typescript: 'mts',
  js: 'mjs',
  javascript: 'mjs',
  mjs: 'mjs',
};

/** Its settings would apply to every other example. The build of the sample compiles it. */
const QUEUE_TYPES = 'sample/queue-types.ts';

/** These files need other libraries. The release step `recipes` compiles them. */
const RECIPES = 'test/recipes/';

/** Unmarked blocks import this as `./auth.js`. */
const AUTH = 'test/docs/guide/status/auth.ts';

/** The source file of each import path. */
const ENTRY_POINTS = new Map(
  Object.keys(manifest.exports)
    .filter((path) => path !== './package.json')
    .map((path) => [manifest.name + path.slice(1), resolve('lib', `${path === '.' ? 'index' : path}.ts`)]),
);

/** The TypeScript files that pages show, and the unmarked blocks, each as a module named after its page and line. */
function examples(): { files: string[]; inline: Map<string, string> } {
  const files: string[] = [];
  const inline = new Map<string, string>();
  for (const { path, text } of pages) {
    for (const { language, code, line, marker } of codeBlocks(text)) {
      const file = /^file: ([^#]+)/.exec(marker)?.[1];
      const extension = EXTENSIONS[language];
      if (file !== undefined) {
        if (/\.[cm]?ts$/.test(file) && file !== QUEUE_TYPES && !file.startsWith(RECIPES))
          files.push(resolve(file));
      } else if (extension !== undefined && !/^not compiled: \S/.test(marker)) {
        inline.set(resolve(`${path}.line-${line}.${extension}`), code);
      }
    }
  }
  for (const folder of ['guides', 'operations'])
    inline.set(resolve(`docs/${folder}/auth.ts`), ts.sys.readFile(AUTH)!);
  return { files, inline };
}

function compilerOptions(): ts.CompilerOptions {
  const { config } = ts.readConfigFile('tsconfig.base.json', (path) => ts.sys.readFile(path));
  return {
    ...ts.convertCompilerOptionsFromJson(config.compilerOptions, '.').options,
    noEmit: true,
    allowJs: true,
    checkJs: true,
    noUnusedLocals: false,
    noUnusedParameters: false,
    paths: {
      '@kinetis/nestjs-queue': [resolve('lib/index.ts')],
      '@kinetis/nestjs-queue/*': [resolve('lib/*.ts')],
    },
  };
}

let host: ts.CompilerHost;
let program: ts.Program;

beforeAll(() => {
  const { files, inline } = examples();
  const options = compilerOptions();
  host = ts.createCompilerHost(options);
  host.readFile = (path) => inline.get(path) ?? ts.sys.readFile(path);
  host.fileExists = (path) => inline.has(path) || ts.sys.fileExists(path);
  program = ts.createProgram([...files, ...inline.keys(), ...ENTRY_POINTS.values()], options, host);
}, 300_000);

test('every example compiles against the library', { timeout: 300_000 }, () => {
  expect(examples().files).not.toEqual([]);
  // The examples and the files they import. The library has its own type check.
  const checked = program
    .getSourceFiles()
    .filter(({ fileName }) => !/^lib\/|node_modules\//.test(relative('.', fileName)));
  const errors = [
    ...program.getOptionsDiagnostics(),
    ...checked.flatMap((file) => [
      ...program.getSyntacticDiagnostics(file),
      ...program.getSemanticDiagnostics(file),
    ]),
  ];
  expect(ts.formatDiagnostics(errors, host)).toBe('');
});

test('every export has a doc comment that is more than a tag', { timeout: 300_000 }, () => {
  const undocumented = [...ENTRY_POINTS.values()]
    .flatMap((file) => exportsOf(program, file))
    .filter(({ comment }) => comment === '');
  expect(undocumented.map(({ name }) => name)).toEqual([]);
});

test('the API reference is current', { timeout: 300_000 }, async () => {
  const page = 'docs/reference/api.md';
  const exports = new Map([...ENTRY_POINTS].map(([path, file]) => [path, exportsOf(program, file)]));
  await expect(await formatted(page, apiPage(exports))).toMatchFileSnapshot(resolve(page), 'npm run docs');
});
