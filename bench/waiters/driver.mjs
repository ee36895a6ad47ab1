// The worker process or the callers' process of the benchmark `waiters`.
import { setTimeout as pause } from 'node:timers/promises';
import { connectQueue, defineJob } from '../../dist/lib/index.js';
import { monotonicMs } from '../compare/monotonic-ms.mjs';
import { backendOf } from '../compare/testbed.mjs';
import { spread } from '../support/spread.mjs';

const HOUR_SECONDS = 3_600;
const Plain = defineJob('bench.plain', { track: true });
class Keyed extends defineJob('bench.keyed', { track: true }) {
  uniqueKey() {
    return String(this.data.n);
  }
}
const Parked = defineJob('bench.parked', { steps: true });
const Running = defineJob('bench.running', { track: true });

/** The shares of the idle jobs. No worker fetches from the queue `idle`. A plain job has no status record. */
const IDLE_JOBS = {
  plain: [
    [0.5, Plain, { queue: 'idle' }],
    [0.5, Plain, { queue: 'idle', delaySeconds: HOUR_SECONDS }],
  ],
  records: [
    [0.45, Keyed, { queue: 'idle' }],
    [0.44, Keyed, { queue: 'idle', delaySeconds: HOUR_SECONDS }],
    [0.1, Parked, { queue: 'started' }],
    [0.01, Running, { queue: 'started' }],
  ],
};

/** Each calls `note` with the changes that it sees. */
const CALLS = {
  result: (job) => job.result({ timeoutSeconds: 0 }),
  output: (job) => Array.fromAsync(job.output()),
  async watch(job, note) {
    for await (const { state, progress } of job.watch()) {
      if (state !== 'waiting') note('start');
      if (progress !== null) note('progress');
    }
  },
};

export async function open({ ours }) {
  const client = await connectQueue(await backendOf(ours, { stateStore: true }), { logger: false });
  return { client, closing: Promise.withResolvers(), probes: [] };
}

async function startIdleJobs({ client, closing }, count) {
  const started = Promise.withResolvers();
  const onStart = () => (count -= 1) === 0 && started.resolve();
  client.handle(Parked, (_, { steps }) => (onStart(), steps.sleep('hour', HOUR_SECONDS)));
  client.handle(Running, async (_, delivery) => {
    await delivery.progress(1);
    onStart();
    await closing.promise;
  });
  await client.workers.start({ queues: ['started'], concurrency: 200 });
  await started.promise;
}

export const commands = {
  async push(library, { kind, count, probes }) {
    let n = 0;
    const push = (length, Job, options) =>
      library.client.queue.pushMany(
        Array.from({ length }, () => new Job({ n: (n += 1) })),
        options,
      );
    const idle = [];
    let toStart = 0;
    for (const [share, Job, options] of IDLE_JOBS[kind]) {
      const ids = await push(Math.round(share * count), Job, options);
      idle.push(...ids);
      if (options.queue === 'started') toStart += ids.length;
    }
    if (toStart > 0) await startIdleJobs(library, toStart);
    return { idle, probes: await push(probes, kind === 'plain' ? Plain : Keyed, { queue: 'probes' }) };
  },

  /** Returns when each job has started, reported its progress and ended. No two jobs are in step. */
  async runProbes({ client }, { count }) {
    const happened = {};
    const ended = Promise.withResolvers();
    const run = async ({ data: { n } }, delivery) => {
      const start = monotonicMs();
      await pause(spread(n, 400, 900));
      const progress = monotonicMs();
      await delivery.progress(1);
      await pause(spread(3 * n, 400, 900));
      happened[delivery.id] = { start, progress, end: monotonicMs() };
      if (Object.keys(happened).length === count) ended.resolve(happened);
    };
    for (const Job of [Plain, Keyed]) client.handle(Job, run);
    await client.workers.start({ queues: ['probes'], concurrency: 8 });
    return ended.promise;
  },

  async wait(library, { call, idle, probes }) {
    const { queue } = library.client;
    // These calls reject when the client closes.
    for (const id of idle) CALLS[call](queue.job(id), () => undefined).catch(() => undefined);
    library.probes = probes.map(async (id) => {
      const times = {};
      await CALLS[call](queue.job(id), (change) => (times[change] ??= monotonicMs()));
      return [id, { ...times, end: monotonicMs() }];
    });
  },

  noticed: async ({ probes }) => Object.fromEntries(await Promise.all(probes)),

  async cpuMs() {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  },

  close({ client, closing }) {
    closing.resolve();
    return client.close();
  },
};
