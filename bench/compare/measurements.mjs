// The measurements that a library's process can take. A driver is { push(payload), pushMany(payloads), work(concurrency,
// onJob), close() }, where the job handler calls onJob with the payload.
import { setTimeout as pause } from 'node:timers/promises';
import { monotonicMs } from './monotonic-ms.mjs';
import { payloadOf } from './payload.mjs';
import { startProfile } from './profile.mjs';

const BULK = 1_000;
const BULK_BYTES = 4_000_000;
const PART = 5_000;
const PARENT = -1;
const now = () => performance.now();
const payloads = (from, count, bytes) =>
  Array.from({ length: count }, (_, index) => payloadOf(from + index, bytes));

let worked = null;
let endProfile = null;

/** Pushes for `ms`, after a warm-up of `warmMs`. */
async function pushFor({ push, loops, step, warmMs, ms }) {
  const stopProfile = await startProfile(`push-${loops}-by-${step}`);
  const start = now();
  let [counted, from, until] = [0, 0, 0];
  let n = 0;
  const loop = async () => {
    while (until === 0 || now() < until) {
      await push(n, step);
      n += step;
      const at = now();
      if (until === 0 && at >= start + warmMs) [from, until] = [at, at + ms];
      else if (from > 0) counted += step;
    }
  };
  await Promise.all(Array.from({ length: loops }, loop));
  const perSecond = (counted / (now() - from)) * 1_000;
  await stopProfile();
  return { perSecond };
}

export const measurements = {
  async enqueue(library, { mode, bytes, warmMs, ms }) {
    const one = (n) => library.push(payloadOf(n, bytes));
    if (mode === 'one') return pushFor({ push: one, loops: 1, step: 1, warmMs, ms });
    if (mode === 'inFlight100') return pushFor({ push: one, loops: 100, step: 1, warmMs, ms });
    const many = (n, step) => library.pushMany(payloads(n, step, bytes));
    return pushFor({ push: many, loops: 1, step: BULK, warmMs, ms });
  },

  /**
   * Pushes a backlog from `inFlight` loops, in batches of up to a thousand jobs or a few megabytes. Reports each batch
   * to the parent.
   */
  async fill(library, { count, bytes, inFlight = 1 }) {
    const step = Math.max(1, Math.min(BULK, Math.floor(BULK_BYTES / bytes)));
    let next = 0;
    const loop = async () => {
      while (next < count) {
        const from = next;
        const pushed = Math.min(count - from, step);
        next += pushed;
        await library.pushMany(payloads(from, pushed, bytes));
        process.send({ pushed });
      }
    };
    await Promise.all(Array.from({ length: inFlight }, loop));
    return null;
  },

  /**
   * Measures the drain rate of `count` jobs. It starts counting `warmMs` after the first job or after `warmJobs` jobs
   * (by default half of the backlog), and stops at the last job or when the time is up.
   */
  async drain(library, { concurrency, count, warmMs, warmJobs = count / 2, ms }) {
    let done = 0;
    let [first, from, doneFrom, at] = [0, 0, 0, 0];
    let cpu = null;
    const finished = withResolvers();
    const onJob = () => {
      done += 1;
      if (done > count) return;
      at = now();
      if (first === 0) first = at;
      else if (from === 0 && (at - first >= warmMs || done > warmJobs)) {
        [from, doneFrom] = [at, done];
        cpu = process.cpuUsage();
      }
      if (done === count || (from > 0 && at - from >= ms)) finished.resolve();
    };
    const stopProfile = await startProfile(`drain.c${concurrency}`);
    await library.work(concurrency, onJob);
    await Promise.race([finished.promise, pause(ms + warmMs + 20_000, null, { ref: false })]);
    const [to, doneTo] = [at, done];
    if (from === 0) throw new Error(`drained ${done} of ${count} before ${warmMs} ms were over`);
    const { user, system } = process.cpuUsage(cpu);
    await stopProfile();
    const jobs = doneTo - doneFrom;
    return {
      perSecond: (jobs / (to - from)) * 1_000,
      cpuMicrosPerJob: (user + system) / jobs,
      rssMb: process.memoryUsage().rss / 2 ** 20,
    };
  },

  /** Keeps working, so that `countBetween` can be called. */
  async work(library, { concurrency }) {
    worked = { from: Infinity, to: 0, jobs: 0, lastAt: 0 };
    await library.work(concurrency, () => {
      const at = monotonicMs();
      if (at < worked.from || at >= worked.to) return;
      worked.jobs += 1;
      worked.lastAt = at;
    });
    return null;
  },

  /** Counts the jobs between two times of the shared monotonic clock, and returns the time of the last one. */
  async countBetween(_library, { from, to }) {
    if (monotonicMs() >= from) throw new Error('the time to count had begun when it was told');
    Object.assign(worked, { from, to });
    await pause(to - monotonicMs() + 20);
    return { jobs: worked.jobs, lastAt: worked.lastAt };
  },

  /** Works at concurrency 1 and notifies the parent when each job starts. */
  async listen(library) {
    await library.work(1, ({ invoice }) => process.send({ started: invoice, at: monotonicMs() }));
    return null;
  },

  /** Creates one parent with `count` children, which the driver's `fanOut` gets in parts. Returns the time of the start. */
  async fanOut(library, { count, bytes }) {
    function* parts() {
      for (let from = 0; from < count; from += PART)
        yield payloads(from, Math.min(PART, count - from), bytes);
    }
    const at = monotonicMs();
    await library.fanOut(parts(), payloadOf(PARENT, bytes));
    return at;
  },

  /** Works, and notifies the parent process when the parent job of a `fanOut` starts. */
  async awaitParents(library, { concurrency }) {
    await library.work(concurrency, ({ invoice }) => {
      if (invoice === PARENT) process.send({ started: invoice, at: monotonicMs() });
    });
    return null;
  },

  usage() {
    const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage();
    return { cpuMicros: userCPUTime + systemCPUTime, peakRssMb: maxRSS / 1_024 };
  },

  /** Begins a profile of this process, which `endProfile` writes. */
  async beginProfile(_library, { name }) {
    endProfile = await startProfile(name);
  },

  endProfile: () => endProfile(),

  async ping(library, { n, bytes }) {
    const at = monotonicMs();
    await library.push(payloadOf(n, bytes));
    return at;
  },

  async close(library) {
    await library.close();
    return null;
  },
};

function withResolvers() {
  let resolve;
  const promise = new Promise((done) => (resolve = done));
  return { promise, resolve };
}
