// Decides which modules of the library share a file in dist/lib/chunks. A stack trace shows that file's name, so each
// chunk is named after the folder or the module of lib/ that it was built from.
import { posix } from 'node:path';

/**
 * Most import paths load these layers, so the bundler would mix them in a few chunks that no name describes. Layers do
 * not import each other in a cycle (see check-layers.mjs), so each one can be a chunk.
 */
const SHARED_LAYER =
  /^(internal|contract|jobs|events|state|queue|worker|api|module|features\/[\w-]+|backends\/(memory|sync))(?=\/)/;

/** `./opentelemetry` needs these modules. The rest of their layers imports Nest, which must load after the instrumentation. */
const WITHOUT_NEST = [
  'queue/failure-of.js',
  'jobs/arguments/wire-value.js',
  'jobs/arguments/schema-output.js',
];

/** The module validates these options before it loads their backend. Apart, they do not take the name of its chunk. */
const BACKEND_OPTIONS = [
  'backends/rabbitmq/rabbitmq.options.js',
  'backends/redis/redis-url.js',
  'backends/sqs/sqs.options.js',
];

const REDIS_BACKEND = 'backends/redis/redis.backend';

/** `kinetis-queue --version` and `--help` need only these. The rest of their layer imports packages. */
const WITHOUT_PACKAGES = ['internal/help-text.js', 'internal/signals.js', 'internal/version.generated.js'];

/** Returns the chunk of a module, or null if the bundler should place it by the import paths that need it. */
export function sharedChunkOf(path) {
  if ([WITHOUT_NEST, BACKEND_OPTIONS, WITHOUT_PACKAGES].flat().includes(path)) return path;
  return SHARED_LAYER.exec(path)?.[0] ?? null;
}

/** Returns the name of a chunk with these modules: its only module, or their common folder. */
export function chunkName(paths) {
  if (paths.length === 0) return 'bundler-helpers';
  // The options of Redis are loaded before its backend, and their chunk has the name of the folder.
  if (paths.includes(`${REDIS_BACKEND}.js`)) return REDIS_BACKEND;
  // The CLI has many chunks, because each command is loaded on its own. The last module of each imports the others.
  if (paths.length === 1 || paths.every((path) => path.startsWith('cli/')))
    return paths.at(-1).replace(/\.js$/, '');
  for (let folder = posix.dirname(paths[0]); folder !== '.'; folder = posix.dirname(folder)) {
    if (paths.every((path) => path.startsWith(`${folder}/`))) return folder;
  }
  throw new Error(`A chunk mixes layers. Add the shared one to SHARED_LAYER: ${paths.join(', ')}`);
}

/** In a cycle, a chunk could read a class or a constant before another chunk has defined it. */
export function assertNoCycle(chunks) {
  const importsOf = new Map(chunks.map(({ fileName, imports }) => [fileName, imports]));
  const checked = new Set();
  function visit(file, importers) {
    const chain = [...importers, file];
    if (importers.includes(file)) throw new Error(`Chunks import each other: ${chain.join(' -> ')}`);
    if (checked.has(file)) return;
    checked.add(file);
    for (const imported of importsOf.get(file) ?? []) visit(imported, chain);
  }
  for (const file of importsOf.keys()) visit(file, []);
}
