// Durable steps on PostgreSQL, compared with DBOS and OpenWorkflow. Each measurement has its own process and database.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { median, ratioOf } from './compare/figures.mjs';
import { KEY_STORES } from './support/key-stores.mjs';

const flags = process.argv.slice(2);
if (flags.some((flag) => !['--json', '--quick', '--short', '--signal'].includes(flag))) {
  console.log(`Usage: npm run bench -- steps [--json] [--short] [--quick] [--signal]
--signal measures only the time from a signal to the next step, against DBOS.
--short runs one round of 1,000 jobs.
--quick only checks that the measurements work. Peers are installed by: npm ci --prefix bench/peers`);
  process.exit(flags.includes('--help') ? 0 : 64);
}

const [ROUNDS, JOBS, SIGNALS, SLEEPERS] = flags.includes('--quick')
  ? [1, 300, 5, 500]
  : flags.includes('--short')
    ? [1, 1_000, 20, 100_000]
    : [3, 5_000, 25, 100_000];
const ONLY_SIGNAL = flags.includes('--signal');
const LIBRARIES = ['ours', 'dbos', ...(ONLY_SIGNAL ? [] : ['openworkflow'])];
const CHILD = fileURLToPath(new URL('steps/measure.mjs', import.meta.url));

// Ending the process fails the measurement, which drops its database.
const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort());

/** Runs the tasks on one database, and returns the result of the last. */
async function measure(library, ...tasks) {
  const database = `kinetis_bench_${randomBytes(6).toString('hex')}`;
  const store = await KEY_STORES.postgres(database);
  const url = Object.assign(new URL(store.backend.options.connection.url), { pathname: database }).href;
  const options = { signal: stop.signal, env: { ...process.env, BENCH_URL: url } };
  try {
    let stdout;
    for (const task of tasks)
      ({ stdout } = await promisify(execFile)(
        process.execPath,
        ['--expose-gc', CHILD, library, JSON.stringify(task)],
        options,
      ));
    return JSON.parse(stdout.trim().split('\n').at(-1));
  } finally {
    await store.close();
  }
}

const results = [];
function report(name, figures) {
  results.push({ name, ...figures });
  const parts = Object.entries(figures).map(([key, value]) => `${key} ${Number(value.toPrecision(3))}`);
  if (!flags.includes('--json')) console.log(`${name}: ${parts.join(', ')}`);
}

async function compare(name, task) {
  const values = Object.fromEntries(LIBRARIES.map((library) => [library, []]));
  for (let round = 0; round < ROUNDS; round += 1)
    for (const library of round % 2 === 0 ? LIBRARIES : LIBRARIES.toReversed())
      values[library].push(await measure(library, task));
  const ratio = ratioOf(values.ours, (value, round) => [value, values.dbos[round]]);
  report(name, {
    ...Object.fromEntries(LIBRARIES.map((each) => [each, median(values[each])])),
    'ours ÷ dbos': ratio.median,
    lowest: ratio.min,
    highest: ratio.max,
  });
}

await compare('median ms from a signal to the next step', { name: 'signal', count: SIGNALS });
if (!ONLY_SIGNAL) {
  await compare('jobs/s with 1 step', { name: 'drain', steps: 1, count: JOBS });
  await compare('jobs/s with 10 steps', { name: 'drain', steps: 10, count: JOBS / 2 });
  for (const count of [10, SLEEPERS])
    report(
      `an idle worker with ${count} sleeping jobs`,
      await measure('ours', { name: 'park', count }, { name: 'idle' }),
    );
}
if (flags.includes('--json')) console.log(JSON.stringify(results));
