// Durable steps on PostgreSQL, compared with DBOS and OpenWorkflow. Each measurement has its own process and database.
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { figureOf, numberText } from './compare/figures.mjs';
import { withTestbed } from './compare/testbed.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';

const flags = readCommandLine({ short: false, signal: false });
const [ROUNDS, JOBS, SIGNALS] = flags.short ? [1, 1_000, 20] : [3, 5_000, 25];
const LIBRARIES = ['ours', 'dbos', ...(flags.signal ? [] : ['openworkflow'])];
const CHILD = fileURLToPath(new URL('steps/measure.mjs', import.meta.url));
const signal = interruption();

function measure(library, task) {
  return withTestbed('postgres', { usesTestServer: true }, async (testbed) => {
    const { url } = await testbed.fresh({ kind: 'ours' });
    const options = { signal, env: { ...process.env, BENCH_URL: url } };
    const args = [CHILD, library, JSON.stringify(task)];
    const { stdout } = await promisify(execFile)(process.execPath, args, options);
    return JSON.parse(stdout.trim().split('\n').at(-1));
  });
}

async function compare(name, task) {
  const values = Object.fromEntries(LIBRARIES.map((library) => [library, []]));
  for (let round = 0; round < ROUNDS; round += 1)
    for (const library of round % 2 === 0 ? LIBRARIES : LIBRARIES.toReversed())
      values[library].push(await measure(library, task));
  const medians = LIBRARIES.map((library) => `${library} ${numberText(figureOf(values[library]))}`);
  console.log(`${name}: ${medians.join(', ')}`);
}

if (flags.signal) {
  await compare('median ms from a signal to the next step', { name: 'signal', count: SIGNALS });
} else {
  await compare('jobs/s with 1 step', { name: 'drain', steps: 1, count: JOBS });
  await compare('jobs/s with 10 steps', { name: 'drain', steps: 10, count: JOBS / 2 });
}
