// Joins the compiled modules of the library into a few files, in the folder that is given as an argument. Node spends far
// more time and memory on finding and linking hundreds of modules than on their code. No dependency is bundled.
import { readdirSync, readFileSync, rmSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, isAbsolute, join, relative, resolve, sep } from 'node:path';
import { rolldown } from 'rolldown';
import { assertNoCycle, chunkName, sharedChunkOf } from './lib-chunks.mjs';
import { root } from './run.mjs';

/** Benchmarks and tests import these private modules from the build. */
const PRIVATE = [
  'cli/run-command',
  'contract/index',
  'dashboard/handler',
  'dashboard/options',
  'features/monitoring/index',
  'state/index',
];
/** This module reads its own path to tell an installed package from an application's bundle, so it stays as it is. */
const PEER = 'internal/peer.js';
/** Relative imports, and the helpers that the bundler itself adds. */
const BUNDLED = /^(\.|@oxc-project\/runtime\/)/;

const folder = resolve(process.argv[2]);
const { exports, bin } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const entries = [
  ...Object.values(exports).flatMap((entry) => entry.default ?? []),
  ...Object.values(bin),
].map((file) => file.replace(/^.*dist\/lib\/|\.js$/g, ''));

const pathOf = (id) => relative(folder, id).replaceAll(sep, '/');

const bundle = await rolldown({
  cwd: folder,
  input: Object.fromEntries([...entries, ...PRIVATE].map((name) => [name, join(folder, `${name}.js`)])),
  external: (id) => id === join(folder, PEER) || !(BUNDLED.test(id) || isAbsolute(id)),
  makeAbsoluteExternalsRelative: true,
  preserveEntrySignatures: 'allow-extension',
  platform: 'neutral',
  tsconfig: false,
  optimization: { inlineConst: false },
});
const { output } = await bundle.generate({
  codeSplitting: {
    includeDependenciesRecursively: false,
    groups: [{ debugName: 'layers', name: (id) => sharedChunkOf(pathOf(id)) }],
  },
  chunkFileNames: ({ moduleIds }) => `chunks/${chunkName(moduleIds.filter(isAbsolute).map(pathOf))}.js`,
  // Errors and Nest's messages use the names of classes.
  keepNames: true,
  minifyInternalExports: false,
  // V8 keeps the source in memory. Editors read the comments from the declarations.
  comments: { jsdoc: false },
});
await bundle.close();
assertNoCycle(output);

for (const file of readdirSync(folder, { recursive: true })) {
  if (file.endsWith('.js') && file !== join(PEER)) rmSync(join(folder, file));
}
for (const { fileName, code } of output) {
  mkdirSync(dirname(join(folder, fileName)), { recursive: true });
  writeFileSync(join(folder, fileName), code);
}
