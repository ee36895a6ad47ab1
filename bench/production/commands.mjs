// What the process of a producer, or of some workers, can do. Each worker is an instance of the library with its own connections.
// A driver is like those of the comparison, but `pushMany` takes a delay, and `counts()` describes the store.
import { setTimeout as pause } from 'node:timers/promises';
import { monotonicMs } from '../compare/monotonic-ms.mjs';
import { payloadOf } from '../compare/payload.mjs';
import { CONCURRENCY, DAY_SECONDS, FAILS_EVERY, FAILURE } from './workload.mjs';

const BULK = 1_000;
const FILL_CONCURRENCY = 500;
const BAD_ADDRESS = 'nobody@example.test';

const failingPayloadOf = (n) => ({ ...payloadOf(n), address: BAD_ADDRESS });

/** The number of each job that this process has started, and the time. */
const starts = [];

function handle({ invoice, address }) {
  starts.push([invoice, monotonicMs()]);
  if (address === BAD_ADDRESS) throw new Error(FAILURE);
}

function* bulksOf(count, payload) {
  for (let from = 0; from < count; from += BULK)
    yield Array.from({ length: Math.min(BULK, count - from) }, (_, index) => payload(from + index));
}

export async function open(where, { driver, instances, ...options }) {
  const library = await import(`./drivers/${driver}.mjs`);
  const opened = [];
  while (opened.length < instances) opened.push(await library.open(where, options));
  return opened;
}

export const commands = {
  /** Pushes jobs and runs them, so the store holds exactly what the library itself leaves behind. */
  async fillHistory([producer, worker], { kept, failed }) {
    await worker.work(FILL_CONCURRENCY, handle);
    let pushed = 0;
    for (const payloads of [...bulksOf(failed, failingPayloadOf), ...bulksOf(kept, payloadOf)]) {
      await producer.pushMany(payloads, { delaySeconds: 0 });
      pushed += payloads.length;
      // Some libraries fetch slowly from a long backlog that has not been analyzed.
      while (pushed - starts.length > 5 * BULK) await pause(10);
    }
    while (starts.length < pushed) await pause(10);
  },

  /** The jobs are due in one to seven days. */
  async fillDelayed([producer], { delayed }) {
    for (const payloads of bulksOf(delayed, payloadOf))
      await producer.pushMany(payloads, { delaySeconds: Math.round(DAY_SECONDS * (1 + 6 * Math.random())) });
  },

  /** The workers start one after another within `spreadMs`, because the timers of a real fleet are not in step. */
  async work(workers, { spreadMs }) {
    await Promise.all(
      workers.map(async (worker, n) => {
        await pause((spreadMs * n) / workers.length);
        await worker.work(CONCURRENCY, handle);
      }),
    );
  },

  /** Pushes single jobs on a schedule, without waiting for the previous push. Returns the time at which each was due. */
  async pushSteadily([producer], { from, count, rate }) {
    const began = monotonicMs();
    const times = Array.from({ length: count }, (_, index) => began + (1_000 * index) / rate);
    const [pushes, errors] = [[], []];
    for (const [index, at] of times.entries()) {
      while (monotonicMs() < at) await pause(Math.max(1, at - monotonicMs()));
      const n = from + index;
      const payload = n % FAILS_EVERY === 0 ? failingPayloadOf(n) : payloadOf(n);
      pushes.push(producer.push(payload).catch((error) => errors.push(error)));
    }
    await Promise.all(pushes);
    if (errors.length > 0) throw errors[0];
    return times;
  },

  takeStarts: () => starts.splice(0),

  counts: ([producer]) => producer.counts(),

  async close(instances) {
    await Promise.all(instances.map((instance) => instance.close()));
  },
};
