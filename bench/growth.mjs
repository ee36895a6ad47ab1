// Counts the requests and bytes of one more member of a batch, and of one more child of a job, as each of them grows.
import { setTimeout as pause } from 'node:timers/promises';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { withProxy } from './compare/proxy.mjs';
import { backendOf, withTestbed } from './compare/testbed.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';

/** The sizes of a batch that is created at once, and of one that grows by one job at a time. */
const CREATED_SIZES = [10, 1_000, 100_000];
const GROWN_SIZES = [10, 250, 490, 1_000];
const CHILD_NUMBERS = [10, 100, 900];
/** Each figure is the mean of this many calls. */
const SAMPLES = 8;

class Work extends defineJob('work') {}
class Parent extends defineJob('parent', { steps: true }) {}

const work = (n) => new Work({ n });

function report(label, before, after) {
  const [requests, bytes] = ['requests', 'bytes'].map((field) => (after[field] - before[field]) / SAMPLES);
  console.log(`${label}: ${requests.toFixed(1)} requests, ${(bytes / 1_000).toFixed(1)} KB`);
}

async function reportAdds(label, batch, proxy) {
  const before = await proxy.traffic();
  for (let n = 0; n < SAMPLES; n += 1) await batch.add([work(n)]);
  report(label, before, await proxy.traffic());
}

/** The first call also prepares statements and loads scripts. */
async function openBatch(client, size) {
  const batch = await client.queue.batch(
    Array.from({ length: size - 1 }, (_, n) => work(n)),
    { open: true },
  );
  await batch.add([work(size)]);
  return batch;
}

async function created(backend, connect, proxy) {
  const client = await connect();
  for (const size of CREATED_SIZES)
    await reportAdds(`${backend}, add() to a batch of ${size}`, await openBatch(client, size), proxy);
}

async function grown(backend, connect, proxy) {
  const batch = await openBatch(await connect(), 1);
  let size = 1;
  for (const next of GROWN_SIZES) {
    for (; size < next; size += 1) await batch.add([work(size)]);
    await reportAdds(`${backend}, add() after ${size} calls`, batch, proxy);
    size += SAMPLES;
  }
}

/** A figure covers everything from the start of one child to the start of the next, which includes a replay of the parent. */
async function children(backend, connect, proxy, workers) {
  const traffic = new Map();
  const isMeasured = (n) => CHILD_NUMBERS.includes(n) || CHILD_NUMBERS.includes(n - SAMPLES);
  const clients = await Promise.all(Array.from({ length: workers }, connect));
  for (const client of clients) {
    client.handle(Work, async ({ data: { n } }) => {
      if (isMeasured(n)) traffic.set(n, await proxy.traffic());
      // A child that ends before its parent has parked would save some requests.
      await pause(flags.childMs);
      return n;
    });
    client.handle(Parent, async (_, { steps }) => {
      for (let n = 1; n <= CHILD_NUMBERS.at(-1) + SAMPLES; n += 1) await steps.job(`child-${n}`, work(n));
    });
    await client.workers.start({ queues: ['default'], concurrency: 1 });
  }
  const { queue } = clients[0];
  const id = await queue.push(new Parent({}));
  // A caller of result() would add its own polls.
  while (traffic.size < 2 * CHILD_NUMBERS.length) await pause(100, undefined, { signal });
  await queue.job(id).result();
  for (const n of CHILD_NUMBERS)
    report(`${backend}, child ${n} with ${workers} worker(s)`, traffic.get(n), traffic.get(n + SAMPLES));
}

const MEASUREMENTS = {
  created,
  grown,
  children: (...args) => children(...args, flags.workers),
};

const flags = readCommandLine({ only: Object.keys(MEASUREMENTS), workers: 1, childMs: 1 }, [
  'redis',
  'postgres',
]);
const signal = interruption();

async function measure(name, backend, testbed, proxy) {
  const { ours } = proxy.reroute(await testbed.fresh({ kind: 'ours' }));
  const clients = [];
  const connect = async () => {
    const client = await connectQueue(await backendOf(ours, { stateStore: true }), { logger: false });
    clients.push(client);
    return client;
  };
  try {
    await MEASUREMENTS[name](backend, connect, proxy);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

for (const backend of flags.backends) {
  await withTestbed(backend, {}, async (testbed) => {
    for (const name of flags.only) {
      signal.throwIfAborted();
      await withProxy(testbed, {}, (proxy) => measure(name, backend, testbed, proxy));
    }
  });
}
