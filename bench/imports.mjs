// Measures what importing the package and its Redis backend adds to a process that has loaded Nest and ioredis.
import { execFileSync } from 'node:child_process';
import { resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '9' },
    lib: { type: 'string', multiple: true, default: ['dist/lib'] },
    json: { type: 'boolean' },
    help: { type: 'boolean' },
  },
});
const rounds = Number(flags.rounds);
if (flags.help || !Number.isInteger(rounds) || rounds < 1) {
  console.log('Usage: npm run bench -- imports [--rounds=9] [--lib=<folder of a build> ...] [--json]');
  process.exit(flags.help ? 0 : 64);
}

const MAX_MODULES = 220;
const CHILD = fileURLToPath(new URL('support/measure-import.mjs', import.meta.url));

const libraries = [
  { name: 'BullMQ', specifiers: ['bullmq'], runs: [] },
  ...flags.lib.map((name) => ({
    name,
    specifiers: ['index.js', 'redis.js'].map((file) => pathToFileURL(resolve(name, file)).href),
    runs: [],
  })),
];
const measure = (what, { specifiers }) =>
  JSON.parse(
    execFileSync(process.execPath, ['--expose-gc', CHILD, what, ...specifiers], { encoding: 'utf8' }),
  );

for (let round = 0; round < rounds; round += 1) {
  for (const library of libraries) library.runs.push(measure('cost', library));
}

function median({ runs }, figure) {
  const sorted = runs.map((run) => run[figure]).toSorted((a, b) => a - b);
  return Number(sorted[Math.floor(rounds / 2)].toFixed(1));
}

const results = libraries.map((library) => ({
  name: library.name,
  modules: measure('modules', library),
  milliseconds: median(library, 'milliseconds'),
  residentMb: median(library, 'residentMb'),
  heapMb: median(library, 'heapMb'),
}));
const [bullmq, ours] = results;
const targets = Object.entries({
  modules: MAX_MODULES,
  milliseconds: bullmq.milliseconds,
  residentMb: bullmq.residentMb,
}).map(([figure, atMost]) => ({ figure, value: ours[figure], atMost, met: ours[figure] <= atMost }));

if (flags.json) console.log(JSON.stringify({ results, targets }, null, 2));
else for (const table of [results, targets]) console.table(table);
