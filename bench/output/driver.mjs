// The worker process or the reader process of the benchmark `output`.
import { setTimeout as pause } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { connectQueue, defineJob } from '../../dist/lib/index.js';
import { quantile } from '../compare/figures.mjs';
import { monotonicMs } from '../compare/monotonic-ms.mjs';
import { backendOf } from '../compare/testbed.mjs';
import { spread } from '../support/spread.mjs';

/** The jobs wait this long after their push, so that their readers are there before the first piece. */
const LEAD_MS = 1_000;
/** A fast stream comes in bursts, because a timer for each piece would cost more than `write()`. */
const SHORTEST_PAUSE_MS = 10;
const Stream = defineJob('bench.stream', { track: true });

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc');

function retainedBytes() {
  gc();
  return process.memoryUsage().heapUsed;
}

/** Returns a function that returns the costs since now. Call it at the last piece, while the stream is still open. */
function startMeter() {
  const [heap, cpu] = [retainedBytes(), process.cpuUsage()];
  return () => {
    const { user, system } = process.cpuUsage(cpu);
    return { cpuMicros: user + system, heapBytes: retainedBytes() - heap };
  };
}

/** Each piece is due at a fixed time, so a writer that falls behind takes longer. No two jobs are in step. */
async function write({ index, pieces, gapMs, startAt, isMetered }, delivery) {
  const stopMeter = isMetered ? startMeter() : undefined;
  let dueAt = startAt;
  for (let n = 0; n < pieces; n += 1) {
    dueAt += gapMs * spread(index + n, 0.7, 1.3);
    const earlyMs = dueAt - monotonicMs();
    if (earlyMs >= SHORTEST_PAUSE_MS) await pause(earlyMs);
    await delivery.write({ n, at: monotonicMs(), text: 'a few words ' });
  }
  return { ms: monotonicMs() - startAt, ...stopMeter?.() };
}

export async function open({ ours }) {
  const client = await connectQueue(await backendOf(ours, { stateStore: true }), { logger: false });
  return { client, written: [] };
}

export const commands = {
  async work({ client, written }, { concurrency }) {
    client.handle(Stream, async ({ data }, delivery) => void written.push(await write(data, delivery)));
    await client.workers.start({ concurrency });
  },

  /** Returns the duration and the costs of each job since the last call. */
  written: async ({ written }) => written.splice(0),

  push({ client }, { jobs, ...stream }) {
    const startAt = monotonicMs() + LEAD_MS;
    return client.queue.pushMany(
      Array.from({ length: jobs }, (_, index) => new Stream({ ...stream, index, startAt })),
    );
  },

  /** Reads all jobs at once. It throws unless each reader gets each piece once and in order. */
  async read({ client }, { ids, pieces, isMetered }) {
    // A typed array is not part of the measured heap.
    const delays = new Float64Array(ids.length * pieces);
    const stopMeter = isMetered ? startMeter() : undefined;
    let costs;
    const readOne = async (id, index) => {
      let next = 0;
      for await (const { data } of client.queue.job(id).output()) {
        if (data.n !== next) throw new Error(`Expected piece ${next}, but got ${data.n}.`);
        delays[index * pieces + next] = monotonicMs() - data.at;
        if ((next += 1) === pieces) costs = stopMeter?.();
      }
      if (next !== pieces) throw new Error(`Expected ${pieces} pieces, but got ${next}.`);
      return next;
    };
    const counts = await Promise.all(ids.map(readOne));
    const [p50, p95, p99] = [0.5, 0.95, 0.99].map((share) => quantile(Array.from(delays), share));
    return { received: counts.reduce((sum, count) => sum + count), delayMs: { p50, p95, p99 }, ...costs };
  },

  close: ({ client }) => client.close(),
};
