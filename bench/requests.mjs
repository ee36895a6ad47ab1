// Counts the requests of each kind of job from its push to its ack, and the bytes that a worker reads while jobs run.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from '../dist/lib/bullmq.js';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { within } from './compare/process.mjs';
import { withProxy } from './compare/proxy.mjs';
import { columns } from './compare/report.mjs';
import { backendOf } from './support/ping-backend.mjs';

const BACKENDS = ['redis', 'postgres', 'mariadb'];
const JOBS = 300;
/** A worker also polls, so a goal allows this many more requests per job. */
const POLLS = 0.5;
const RUNNING = { jobs: 100, lines: 100, seconds: 5 };

class Work extends defineJob('work') {}
class Stepped extends defineJob('stepped', { steps: true }) {}

const native =
  (optionsOf, Job = Work) =>
  async (backend, onJob) => {
    const client = await connectQueue(backend, { logger: false });
    client.handle(Work, (_, delivery) => onJob(delivery));
    if (Job === Stepped) client.handle(Stepped, (_, { steps }) => steps.run('only', () => 1).then(onJob));
    return {
      push: (key) => client.queue.push(new Job({ key }), optionsOf(key)),
      work: (concurrency) => client.workers.start({ queues: ['default'], concurrency }),
      close: () => client.close(),
    };
  };

const bullmq = (optionsOf) => (connection, onJob) => {
  const queue = new Queue('bench', { connection });
  let worker;
  return {
    push: (key) => queue.add('work', { key }, optionsOf(key)),
    work: (concurrency) => (worker = new Worker('bench', async () => onJob(), { connection, concurrency })),
    close: () => Promise.all([worker?.close(), queue.close()]),
  };
};

const tracked = native(() => ({ track: true }));

async function pushEach(library, count) {
  for (let n = 0; n < count; n += 1) await library.push(`key-${n}`);
}

/** Returns a function, and a promise that resolves when the function has been called `count` times. */
function countdown(count) {
  let tick;
  const ended = new Promise((resolve) => (tick = () => void ((count -= 1) === 0 && resolve())));
  return [tick, ended];
}

/** Jobs are pushed one by one and run at concurrency 1, so no two of them share a push or an ack. */
const requestsOf = (goal, open, { replaces = false } = {}) => ({
  unit: 'requests per job',
  goal: goal + POLLS,
  async take(backend, proxy) {
    const [onJob, drained] = countdown(JOBS);
    const library = await open(backend, onJob);
    try {
      if (replaces) await pushEach(library, JOBS);
      const start = await proxy.requests();
      await pushEach(library, JOBS);
      const pushed = await proxy.requests();
      await library.work(1);
      await within(60_000, drained);
      await pause(100);
      return [pushed - start, (await proxy.requests()) - pushed].map((requests) => requests / JOBS);
    } finally {
      await library.close();
    }
  },
});

async function kilobytesWhileRunning(backend, proxy) {
  const [onStart, started] = countdown(RUNNING.jobs);
  const [finish, finished] = countdown(1);
  const library = await tracked(backend, (delivery) => {
    for (let line = 0; line < RUNNING.lines; line += 1) delivery.log(`Line ${line} `.padEnd(80, '.'));
    onStart();
    return finished;
  });
  try {
    await pushEach(library, RUNNING.jobs);
    await library.work(RUNNING.jobs);
    await within(60_000, started);
    // The lines are written in the background.
    await pause(2_000);
    const before = await proxy.responseBytes();
    await pause(RUNNING.seconds * 1_000);
    return [((await proxy.responseBytes()) - before) / 1_000 / RUNNING.seconds];
  } finally {
    finish();
    await library.close();
  }
}

const ROWS = {
  plain: requestsOf(
    2,
    native(() => ({})),
  ),
  tracked: requestsOf(2, tracked),
  jobId: requestsOf(
    4,
    bullmq((jobId) => ({ jobId })),
  ),
  deduplication: requestsOf(
    4,
    bullmq((id) => ({ deduplication: { id } })),
  ),
  replace: requestsOf(
    6,
    native((uniqueKey) => ({ uniqueKey, onDuplicate: 'replace' })),
    { replaces: true },
  ),
  debounce: requestsOf(
    6,
    native((key) => ({ debounce: { key, seconds: 0.1 } })),
  ),
  step: requestsOf(
    6,
    native(() => ({}), Stepped),
  ),
  polls: { unit: 'KB read per second', goal: 50, take: kilobytesWhileRunning },
};

const words = process.argv.slice(2);
if (words.some((word) => ![...BACKENDS, ...Object.keys(ROWS), '--json'].includes(word))) {
  console.log(`Usage: npm run bench -- requests [${BACKENDS.join(' | ')}]… [${Object.keys(ROWS).join(' | ')}]… [--json]
Defaults to every measurement on Redis and PostgreSQL, for which the goals are set.`);
  process.exit(words.includes('--help') ? 0 : 64);
}

function chosen(names, defaults = names) {
  const named = names.filter((name) => words.includes(name));
  return named.length > 0 ? named : defaults;
}

// An interrupted run still closes its testbed.
const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => interruption.abort());

const results = [];
for (const backend of chosen(BACKENDS, ['redis', 'postgres'])) {
  const testbed = await (await import(`./compare/testbeds/${backend}.mjs`)).openTestbed();
  try {
    for (const row of chosen(Object.keys(ROWS))) {
      interruption.signal.throwIfAborted();
      const { take, unit, goal } = ROWS[row];
      const parts = await withProxy(testbed, {}, async (proxy) => {
        const { name, options } = proxy.reroute(await testbed.fresh({ kind: 'ours' })).ours;
        return take(await backendOf({ name, options: { ...options, stateStore: true } }), proxy);
      });
      results.push({ backend, row, unit, goal, parts, total: parts.reduce((sum, part) => sum + part) });
    }
  } finally {
    await testbed.close();
  }
}
const lines = results.map(({ backend, row, unit, goal, parts, total }) => [
  total <= goal ? 'met' : 'MISSED',
  backend,
  `${row}: ${unit}`,
  `≤ ${goal}`,
  total.toFixed(1),
  parts.length > 1 ? parts.map((part) => part.toFixed(1)).join(' + ') : '',
]);
const head = ['Target', '', '', '', 'total', 'push + run'];
console.log(words.includes('--json') ? JSON.stringify(results) : columns([head, ...lines], 4));
