// The CPU time from a push to the job's end, for large sensitive arguments, compared with the same job without the mark. Both have a key.
import { fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { on } from 'node:events';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { backendOf, withTestbed } from './compare/testbed.mjs';
import { readCommandLine } from './support/command-line.mjs';

const CONTENDER = 'KINETIS_BENCH_CONTENDER';
const MEGABYTES_10 = 10_000_000;
const WARM_UP_ROUNDS = 1;
/** A full garbage collection does not follow every job. */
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

/** Runs the jobs of one contender. Each has its own process, so that neither collects the garbage of the other. */
async function serve({ ours, name, isMarked }) {
  const { create, handle } = CASES[name];
  const content = create();
  const Import = defineJob('import', { maxAttempts: 1, track: true, sensitive: isMarked && ['content'] });
  const features = { stateStore: true, encryption: { keys: [randomBytes(32).toString('base64')] } };
  const app = await connectQueue(await backendOf(ours, features), { logger: false });
  const { queue, admin, workers } = app;
  const options = { queue: isMarked ? 'marked' : 'unmarked' };
  app.handle(Import, ({ data }, delivery) => handle(data.content, delivery));
  await workers.start({ queues: [options.queue] });
  const run = async () => {
    const job = queue.job(await queue.push(new Import({ content }), options));
    await job.result().catch((error) => (error.code === 'JOB_FAILED' ? undefined : Promise.reject(error)));
  };
  process.on('disconnect', () => process.exit());
  const requests = on(process, 'message');
  process.send('ready');
  for await (const _ of requests) {
    const cost = await costOf(run);
    await admin.failed.flush(options);
    process.send(cost);
  }
}

async function costOf(run) {
  const delays = monitorEventLoopDelay({ resolution: 1 });
  delays.enable();
  const before = process.cpuUsage();
  for (let count = 0; count < JOBS_PER_ROUND; count += 1) await run();
  const { user, system } = process.cpuUsage(before);
  delays.disable();
  return { cpuMs: (user + system) / 1_000 / JOBS_PER_ROUND, blockedMs: delays.max / 1e6 };
}

async function measure(title, settings, roundCount) {
  const children = [true, false].map((isMarked) =>
    fork(import.meta.filename, {
      env: { ...process.env, [CONTENDER]: JSON.stringify({ ...settings, isMarked }) },
    }),
  );
  const rounds = [];
  try {
    await Promise.all(children.map(replyOf));
    for (let index = 0; index < WARM_UP_ROUNDS + roundCount; index += 1) {
      const round = [];
      for (const child of children) {
        child.send('run');
        round.push(await replyOf(child));
      }
      if (index >= WARM_UP_ROUNDS) rounds.push(round);
    }
  } finally {
    for (const child of children) child.kill();
  }
  const both = (field) =>
    children
      .map((_, side) => numberText(figureOf(rounds.map((round) => round[side][field]))))
      .join(' against ');
  const ratio = spreadText(ratioOf(rounds, (round) => round.map(({ cpuMs }) => cpuMs)));
  console.log(
    `${title}: ratio ${ratio}. CPU time ${both('cpuMs')} ms, longest block ${both('blockedMs')} ms`,
  );
}

async function replyOf(child) {
  for await (const [reply] of on(child, 'message', { close: ['exit'] })) return reply;
  throw new Error('A contender has exited.');
}

if (process.env[CONTENDER] === undefined) {
  const { backends, rounds, only } = readCommandLine({ rounds: 7, only: Object.keys(CASES) }, [
    'redis',
    'postgres',
  ]);
  for (const backend of backends) {
    await withTestbed(backend, {}, async (testbed) => {
      for (const name of only) {
        const { ours } = await testbed.fresh({ kind: 'ours' });
        await measure(`${backend}, ${name}`, { ours, name }, rounds);
      }
    });
  }
} else {
  await serve(JSON.parse(process.env[CONTENDER]));
}
