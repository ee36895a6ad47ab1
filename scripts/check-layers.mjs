// Part of `npm run lint`: checks what each layer of lib/ imports, and that no import cycle exists, even through types.
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from 'typescript';
import { root } from './run.mjs';

const NEST = ['@nestjs/common', '@nestjs/core', 'reflect-metadata'];
const DRIVERS = 'backends/import-driver.ts';
const FEATURE = ['contract', 'jobs', 'encryption', 'state', 'queue', 'worker'];
const CORE = [...FEATURE, 'features', 'api', 'events', ...NEST];

/**
 * The layers and packages that each layer may import, in addition to `node:*`, valibot and `internal`. A file belongs to
 * the longest matching path. An entry point that is not listed may import any layer.
 */
const LAYERS = {
  internal: ['semver'],
  contract: [],
  jobs: ['contract', 'acorn', ...NEST],
  events: ['contract', ...NEST],
  encryption: ['contract', 'jobs'],
  state: ['contract'],
  queue: ['contract', 'jobs', 'encryption', 'state'],
  worker: ['contract', 'jobs', 'encryption', 'state', 'queue', 'events', ...NEST],
  'features/budgets': [...FEATURE, 'features/tracking'],
  'features/limits': [...FEATURE, 'features/budgets'],
  'features/output': [...FEATURE, 'features/tracking'],
  'features/monitoring': FEATURE,
  'features/outbox': FEATURE,
  'features/tracking': FEATURE,
  'features/batches': [...FEATURE, 'features/tracking'],
  'features/debounce': [...FEATURE, 'features/tracking'],
  'features/demand': [...FEATURE, 'features'],
  'features/inbox': [...FEATURE, 'features/outbox', 'features/keys'],
  'features/keys': [...FEATURE, 'features/tracking', 'features/batches'],
  'features/schedules': [...FEATURE, 'features/tracking', 'features/keys', 'features/steps', 'cron-parser'],
  'features/steps': [...FEATURE, 'features/tracking', 'features/batches'],
  'features/stored-names': [...FEATURE, 'features/outbox'],
  api: ['contract', 'jobs', 'encryption', 'state', 'queue', 'features', 'heap-js'],
  'backends/memory': ['contract', 'heap-js'],
  'backends/sync': ['contract'],
  [DRIVERS]: ['ioredis', 'amqplib', '@aws-sdk', 'pg', 'mysql2', 'better-sqlite3'],
  'backends/sql': ['contract', DRIVERS, '@mikro-orm/core'],
  'backends/redis': ['contract', DRIVERS, 'ioredis'],
  'backends/rabbitmq': ['contract', DRIVERS, 'amqplib'],
  'backends/sqs': ['contract', DRIVERS, '@aws-sdk'],
  module: [...CORE, 'backends', 'rxjs'],
  listeners: [...CORE, 'module'],
  'listeners/emitter': [...CORE, 'module', 'listeners', '@nestjs/event-emitter'],
  telemetry: ['contract', 'queue', '@opentelemetry/api'],
  health: [...CORE, 'module', '@nestjs/terminus'],
  'bull-board': [...CORE, 'module', '@bull-board/api'],
  dashboard: CORE,
  cli: [
    ...CORE,
    'module',
    'dashboard',
    'bullmq',
    'backends/memory',
    'backends/redis',
    'dotenv',
    'jiti',
    'string-width',
    'typescript',
  ],
  bullmq: [...CORE, 'module', 'backends/redis', 'cron-parser'],
  testing: [...CORE, 'module', 'backends/memory'],
  'index.ts': [...CORE, 'module', 'backends/memory', 'backends/sync'],
};

const isIn = (path, folder) => path === folder || path.startsWith(`${folder}/`);

function layerProblems(file, imports) {
  const layer = Object.keys(LAYERS).findLast((name) => isIn(file, name));
  if (layer === undefined)
    return file.includes('/') ? [`${file} is in no layer. Add its folder to LAYERS.`] : [];
  const allowed = [layer, 'internal', 'valibot', ...LAYERS[layer]];
  return imports
    .filter((target) => !target.startsWith('node:') && !allowed.some((name) => isIn(target, name)))
    .map((target) => `${file} must not import ${target}.`);
}

function cycles(graph) {
  const checked = new Set();
  const visit = (file, path) => {
    if (path.includes(file))
      return [`Import cycle: ${[...path.slice(path.indexOf(file)), file].join(' > ')}`];
    if (checked.has(file)) return [];
    checked.add(file);
    return (graph.get(file) ?? []).flatMap((target) => visit(target, [...path, file]));
  };
  return [...graph.keys()].flatMap((file) => visit(file, []));
}

/** `sources` maps each path under lib/ to the text of its file. */
export function importProblems(sources) {
  const graph = new Map();
  for (const [file, text] of Object.entries(sources)) {
    const targets = ts
      .preProcessFile(text)
      .importedFiles.map(({ fileName }) =>
        fileName.startsWith('.')
          ? posix.join(posix.dirname(file), fileName).replace(/\.js$/, '.ts')
          : fileName,
      );
    graph.set(file, [...new Set(targets)]);
  }
  return [...[...graph].flatMap(([file, imports]) => layerProblems(file, imports)), ...cycles(graph)];
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const lib = join(root, 'lib');
  const files = readdirSync(lib, { recursive: true }).filter((file) => file.endsWith('.ts'));
  const problems = importProblems(
    Object.fromEntries(
      files.map((file) => [file.replaceAll('\\', '/'), readFileSync(join(lib, file), 'utf8')]),
    ),
  );
  for (const problem of problems) console.error(problem);
  if (problems.length > 0) process.exitCode = 1;
}
