// A system on a bad day: a large backlog, many queues, many failed jobs and a fleet of busy workers.
import { randomBytes } from 'node:crypto';
import { Heartbeat, SLICE_MS, workerRecordType } from '../../dist/lib/features/monitoring/index.js';
import { connectQueue, defineJob } from '../../dist/lib/index.js';
import { Records } from '../../dist/lib/state/index.js';
import { backendOf } from '../compare/testbed.mjs';

const PUSHES_AT_ONCE = 5_000;
const SLOTS = 20;
const REPORT_MS = 10_000;
const QUIET = { log() {}, warn() {}, error() {} };

const Order = defineJob('bench.order', { sensitive: ['token'] });

const range = (length, from = 0) => Array.from({ length }, (_, index) => from + index);

/** Connects to the backend of a testbed. `handler` runs the jobs, if the caller starts a worker. */
export async function clientOf(ours, { monitoring = true, handler = () => undefined } = {}) {
  const backend = await backendOf(ours, { stateStore: true, monitoring });
  const client = await connectQueue({ default: backend }, { logger: QUIET });
  client.handle(Order, handler);
  return client;
}

/** Pushes `count` jobs, and returns the id of one near the middle. */
export async function pushOrders(client, count, options, signal) {
  let id;
  for (let from = 0; from < count; from += PUSHES_AT_ONCE) {
    signal?.throwIfAborted();
    const orders = range(Math.min(PUSHES_AT_ONCE, count - from), from).map(
      (order) => new Order({ order, address: 'someone@example.test', token: `token-${order}` }),
    );
    const ids = await client.queue.pushMany(orders, options);
    if (from <= count / 2) id = ids.at(-1);
  }
  return id;
}

/**
 * Fills a store. The first queue gets 80 % of the jobs, the second 10 % in groups and the third 5 % with a delay. The other
 * queues share the rest. Returns the names of the queues, and the id of one job of each sort.
 */
export async function seed(client, { jobs = 1_000_000, queues: count = 100, failed = 10_000, signal } = {}) {
  const queues = range(count).map((n) => `q${String(n).padStart(3, '0')}`);
  const [flooded, grouped, delayed, ...others] = queues;
  const push = (share, options) => pushOrders(client, Math.ceil(share), options, signal);
  const ids = {};
  for (const queue of queues) {
    ids.failed = await push(failed / count, { queue });
    await failAll(client.queue.connection.backend, queue);
  }
  ids.ready = await push(jobs * 0.8, { queue: flooded });
  for (const n of range(50))
    ids.grouped = await push((jobs * 0.1) / 50, { queue: grouped, group: `tenant-${n}` });
  ids.delayed = await push(jobs * 0.05, { queue: delayed, delaySeconds: 86_400 });
  for (const queue of others) await push((jobs * 0.05) / others.length, { queue });
  ids.tracked = await push(1, { queue: flooded, track: true });
  return { queues, ids };
}

async function failAll(backend, queue) {
  for (let items; (items = await backend.reserve([queue], 100)).length > 0;) {
    const settlements = items.map(({ receipt }, n) => {
      const { message, stack } = new Error(`Order ${n} got HTTP ${500 + (n % 4)} from the bank`);
      return { operation: 'fail', receipt, failure: { cause: 'fatal', error: 'Error', message, stack } };
    });
    await backend.settle(settlements);
  }
}

/** What a worker has counted in ten busy queues, halfway between two merges. */
function unmergedOf(worker, queues) {
  const counts = { succeeded: 50, failed: 0, retried: 0, cancelled: 0 };
  const times = Object.fromEntries(range(5, 20).map((bin) => [bin, 10]));
  const tallies = range(30).map((n) => ({
    queue: queues[n % 10],
    at: Math.floor(Date.now() / SLICE_MS - 2 + Math.floor(n / 10)) * SLICE_MS,
    serial: n + 1,
    bucket: { ...counts, wait: times, run: times },
    jobs: [['bench.order', counts]],
  }));
  return { worker, tallies, errors: [] };
}

/** Keeps the records of `count` workers fresh, whose slots are all busy. Returns a function that removes them. */
export async function reportWorkers({ queue: { connection } }, queues, count = 200) {
  const records = new Records(
    () => connection.state('Monitoring'),
    workerRecordType(`monitoring:${connection.name}`),
  );
  const heartbeats = range(count).map((n) => {
    const running = range(SLOTS).map((slot) => ({
      job: {
        id: randomBytes(16).toString('hex'),
        class: 'bench.order',
        queue: queues[slot % queues.length],
        attempts: 1,
        body: {},
      },
      durationMs: 1_000 * slot,
    }));
    return new Heartbeat(
      records,
      `fleet-${n}`,
      {
        options: { name: `worker-${n}`, concurrency: SLOTS, queues },
        registry: connection.registry(),
        running: () => running,
        stopping: new AbortController().signal,
      },
      { report: () => unmergedOf(`fleet-${n}`, queues) },
      null,
      {},
    );
  });
  for (const heartbeat of heartbeats) await heartbeat.tick();
  let turn = 0;
  const timer = setInterval(
    () => void heartbeats[turn++ % count].tick().catch(console.error),
    REPORT_MS / count,
  );
  return async () => {
    clearInterval(timer);
    await Promise.all(heartbeats.map((heartbeat) => heartbeat.end()));
  };
}
