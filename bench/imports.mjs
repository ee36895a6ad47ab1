// Measures what importing the package and its Redis backend adds to a process that has loaded Nest and ioredis.
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { median } from './compare/figures.mjs';
import { readCommandLine } from './support/command-line.mjs';

const CHILD = fileURLToPath(new URL('support/measure-import.mjs', import.meta.url));

const { rounds } = readCommandLine({ rounds: 9 });
const built = (file) => new URL(`../dist/lib/${file}`, import.meta.url).href;
const libraries = [
  { name: 'BullMQ', specifiers: ['bullmq'], times: [] },
  { name: 'Kinetis Queue', specifiers: [built('index.js'), built('redis.js')], times: [] },
];
const measure = (what, specifiers) =>
  Number(execFileSync(process.execPath, ['--expose-gc', CHILD, what, ...specifiers], { encoding: 'utf8' }));

for (let round = 0; round < rounds; round += 1) {
  for (const { specifiers, times } of libraries) times.push(measure('milliseconds', specifiers));
}
for (const { name, specifiers, times } of libraries)
  console.log(`${name}: ${measure('modules', specifiers)} modules in ${median(times).toFixed(0)} ms`);
