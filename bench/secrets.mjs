// The CPU time from a push to the job's end, for large sensitive arguments, compared with the same job without the mark. Both have a key.
import { randomBytes } from 'node:crypto';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { backendOf, withTestbed } from './compare/testbed.mjs';
import { readCommandLine } from './support/command-line.mjs';

const MEGABYTES_10 = 10_000_000;
const WARM_UP_ROUNDS = 1;
/** With a single job, the other contender would often collect its garbage. */
const JOBS_PER_ROUND = 4;

const customers = (count) =>
  Array.from({ length: count }, (_, index) => ({
    name: `Customer O'Number ${index}`,
    email: `customer+${index}@example.com`,
    iban: `DE${String(index * 7_919).padStart(20, '0')}`,
  }));
const outcomes = (rows) => rows.map(() => 'imported');
const summary = ({ length }) => ({ status: 'imported', length });

const CASES = {
  'rows-2000': { create: () => customers(2_000), handle: outcomes },
  'rows-20000': { create: () => customers(20_000), handle: outcomes },
  'rows-20000-logged': {
    create: () => customers(20_000),
    handle(rows, delivery) {
      for (const { email } of rows) delivery.log(`Imported ${email}`);
    },
  },
  'rows-20000-quoted': {
    create: () => customers(20_000),
    handle(rows) {
      throw new Error(`The server rejected ${JSON.stringify(rows.slice(0, 1_000))}`);
    },
  },
  'rows-10mb': { create: () => customers(100_000), handle: summary },
  'text-10mb': {
    create: () =>
      customers(150_000)
        .map((row) => `"${Object.values(row).join('","')}"\n`)
        .join('')
        .slice(0, MEGABYTES_10),
    handle: summary,
  },
  'buffer-10mb': { create: () => randomBytes((MEGABYTES_10 * 3) / 4), handle: summary },
};

const {
  backends,
  rounds: roundCount,
  only,
} = readCommandLine({ rounds: 7, only: Object.keys(CASES) }, ['redis', 'postgres']);

const SETTINGS = { maxAttempts: 1, track: true };
const JOBS = {
  unmarked: defineJob('unmarked', SETTINGS),
  marked: defineJob('marked', { ...SETTINGS, sensitive: ['content'] }),
};

async function costOf({ queue, admin }, Job, content) {
  const delays = monitorEventLoopDelay({ resolution: 1 });
  delays.enable();
  const before = process.cpuUsage();
  for (let count = 0; count < JOBS_PER_ROUND; count += 1) {
    const job = queue.job(await queue.push(new Job({ content })));
    await job.result().catch((error) => (error.code === 'JOB_FAILED' ? undefined : Promise.reject(error)));
  }
  const { user, system } = process.cpuUsage(before);
  delays.disable();
  await admin.failed.flush();
  return { cpuMs: (user + system) / 1_000 / JOBS_PER_ROUND, blockedMs: delays.max / 1e6 };
}

async function measure(app, title, content) {
  const rounds = [];
  for (let index = 0; index < WARM_UP_ROUNDS + roundCount; index += 1) {
    const round = {};
    const jobs = Object.entries(JOBS);
    for (const [name, Job] of index % 2 === 0 ? jobs : jobs.toReversed())
      round[name] = await costOf(app, Job, content);
    if (index >= WARM_UP_ROUNDS) rounds.push(round);
  }
  const both = (field) =>
    ['marked', 'unmarked']
      .map((name) => numberText(figureOf(rounds.map((round) => round[name][field]))))
      .join(' against ');
  const ratio = spreadText(ratioOf(rounds, ({ marked, unmarked }) => [marked.cpuMs, unmarked.cpuMs]));
  console.log(
    `${title}: ratio ${ratio}. CPU time ${both('cpuMs')} ms, longest block ${both('blockedMs')} ms`,
  );
}

for (const backend of backends) {
  await withTestbed(backend, {}, async (testbed) => {
    const { ours } = await testbed.fresh({ kind: 'ours' });
    const features = { stateStore: true, encryption: { keys: [randomBytes(32).toString('base64')] } };
    const app = await connectQueue(await backendOf(ours, features), { logger: false });
    let current;
    for (const Job of Object.values(JOBS))
      app.handle(Job, ({ data }, delivery) => current.handle(data.content, delivery));
    await app.workers.start();
    for (const name of only) {
      current = CASES[name];
      await measure(app, `${backend}, ${name}`, current.create());
    }
    await app.close();
  });
}
