// Counts the requests of each kind of job from its push to its ack.
import { setTimeout as pause } from 'node:timers/promises';
import { Queue, Worker } from '../dist/lib/bullmq.js';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { within } from './compare/process.mjs';
import { withProxy } from './compare/proxy.mjs';
import { backendOf, withTestbed } from './compare/testbed.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';

const JOBS = 300;

class Work extends defineJob('work') {}
class Stepped extends defineJob('stepped', { steps: true }) {}

const native =
  (optionsOf, Job = Work) =>
  async (backend, onJob) => {
    const client = await connectQueue(backend, { logger: false });
    client.handle(Work, () => onJob());
    if (Job === Stepped) client.handle(Stepped, (_, { steps }) => steps.run('only', () => 1).then(onJob));
    return {
      push: (key) => client.queue.push(new Job({ key }), optionsOf(key)),
      work: () => client.workers.start({ queues: ['default'], concurrency: 1 }),
      close: () => client.close(),
    };
  };

const bullmq = (optionsOf) => (connection, onJob) => {
  const queue = new Queue('bench', { connection });
  let worker;
  return {
    push: (key) => queue.add('work', { key }, optionsOf(key)),
    work: () => (worker = new Worker('bench', async () => onJob(), { connection, concurrency: 1 })),
    close: () => Promise.all([worker?.close(), queue.close()]),
  };
};

const KINDS = {
  plain: native(() => ({})),
  tracked: native(() => ({ track: true })),
  jobId: bullmq((jobId) => ({ jobId })),
  deduplication: bullmq((id) => ({ deduplication: { id } })),
  replace: native((uniqueKey) => ({ uniqueKey, onDuplicate: 'replace' })),
  debounce: native((key) => ({ debounce: { key, seconds: 0.1 } })),
  step: native(() => ({}), Stepped),
};

async function pushEach(library) {
  for (let n = 0; n < JOBS; n += 1) await library.push(`key-${n}`);
}

/** Returns a function, and a promise that resolves when the function has been called `count` times. */
function countdown(count) {
  let tick;
  const ended = new Promise((resolve) => (tick = () => void ((count -= 1) === 0 && resolve())));
  return [tick, ended];
}

/** Jobs are pushed one by one and run at concurrency 1, so no two of them share a push or an ack. */
async function requestsPerJob(kind, testbed, proxy) {
  const { ours } = proxy.reroute(await testbed.fresh({ kind: 'ours' }));
  const [onJob, drained] = countdown(JOBS);
  const library = await KINDS[kind](await backendOf(ours, { stateStore: true }), onJob);
  try {
    if (kind === 'replace') await pushEach(library);
    const start = await proxy.requests();
    await pushEach(library);
    await library.work();
    await within(60_000, drained);
    await pause(100);
    return ((await proxy.requests()) - start) / JOBS;
  } finally {
    await library.close();
  }
}

const { backends } = readCommandLine({}, ['redis', 'postgres']);
const signal = interruption();
for (const backend of backends) {
  await withTestbed(backend, {}, async (testbed) => {
    for (const kind of Object.keys(KINDS)) {
      signal.throwIfAborted();
      const requests = await withProxy(testbed, {}, (proxy) => requestsPerJob(kind, testbed, proxy));
      console.log(`${backend}, ${kind}: ${requests.toFixed(1)} requests per job`);
    }
  });
}
