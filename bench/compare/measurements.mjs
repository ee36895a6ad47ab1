// The measurements that a library's process can take. A driver is { push(payload), pushMany(payloads), work(concurrency,
// onJob), close() }, where the job handler calls onJob with the payload and awaits its result. For `keepAll`, it also has countKept().
import { setTimeout as pause } from 'node:timers/promises';
import { monotonicMs } from './monotonic-ms.mjs';
import { payloadOf } from './payload.mjs';

const BULK = 1_000;
const PART = 5_000;
const PARENT = -1;
const TURN_MS = 150;
const LAST_ACK_MS = 10_000;
const now = () => performance.now();
const payloads = (from, count) => Array.from({ length: count }, (_, index) => payloadOf(from + index));

const closings = new WeakMap();

function close(library) {
  if (!closings.has(library)) closings.set(library, library.close());
  return closings.get(library);
}

/** Returns the rate of the pushes in the `ms` that follow `warmMs`. It stops early after `mostJobs`. */
async function pushFor({ push, loops, step, warmMs, ms, mostJobs = Infinity }) {
  const start = now();
  let [counted, from, until] = [0, 0, 0];
  let n = 0;
  const loop = async () => {
    while (n < mostJobs && (until === 0 || now() < until)) {
      await push(n, step);
      n += step;
      const at = now();
      if (until === 0 && at >= start + warmMs) [from, until] = [at, at + ms];
      else if (from > 0) counted += step;
    }
  };
  await Promise.all(Array.from({ length: loops }, loop));
  return (counted / (now() - from)) * 1_000;
}

export const measurements = {
  async enqueue(library, { mode, ...effort }) {
    const one = (n) => library.push(payloadOf(n));
    if (mode === 'one') return pushFor({ push: one, loops: 1, step: 1, ...effort });
    if (mode === 'inFlight100') return pushFor({ push: one, loops: 100, step: 1, ...effort });
    const many = (n, step) => library.pushMany(payloads(n, step));
    return pushFor({ push: many, loops: 1, step: BULK, ...effort });
  },

  /** Pushes single jobs 10 to 20 ms apart, so that each notifies the workers. Returns the milliseconds of each push. */
  async pushSlowly(library, { warmMs, ms }) {
    const [start, durations] = [now(), []];
    while (now() < start + warmMs + ms) {
      await pause(10 + Math.random() * 10);
      const from = now();
      await library.push(payloadOf(0));
      if (from >= start + warmMs) durations.push(now() - from);
    }
    return durations;
  },

  /** Pushes at least `count` jobs, and returns their number. */
  async fill(library, { count }) {
    let pushed = 0;
    for (; pushed < count; pushed += BULK) await library.pushMany(payloads(pushed, BULK));
    return pushed;
  },

  /**
   * Measures the rate at which handlers start. It counts from `warmMs` after the first job, or from half of the
   * backlog if that is sooner, until `ms` have passed or the backlog is empty.
   */
  async drain(library, { concurrency, handlerMs, count, warmMs, ms }) {
    let [jobs, firstAt] = [0, 0];
    let from = null;
    let finish;
    const finished = new Promise((resolve) => (finish = resolve));
    const mark = (at) => ({ at, jobs, cpu: process.cpuUsage(from?.cpu) });
    const onJob = () => {
      jobs += 1;
      const at = now();
      firstAt ||= at;
      if (from === null) {
        if (at - firstAt >= warmMs || jobs > count / 2) from = mark(at);
      } else if (finish !== null && (jobs === count || at - from.at >= ms)) {
        finish(mark(at));
        finish = null;
      }
      return handlerMs === undefined ? undefined : pause(handlerMs);
    };
    await library.work(concurrency, onJob);
    const to = await finished;
    const rssMb = process.memoryUsage().rss / 2 ** 20;
    // A synchronous library would not see the parent's command before its backlog is empty. That command reports any error.
    close(library).catch(() => {});
    const counted = to.jobs - from.jobs;
    return {
      jobs,
      hasRunOut: to.at - from.at < ms,
      perSecond: (counted / (to.at - from.at)) * 1_000,
      cpuMicrosPerJob: (to.cpu.user + to.cpu.system) / counted,
      rssMb,
    };
  },

  /**
   * Returns the rate of a worker of several queues divided by that of a worker of one. They take short turns on the same
   * backlog, so that a change in the machine's speed affects both alike. The handlers of the other worker wait meanwhile.
   */
  async takeTurns(library, { concurrency, count, warmMs, ms }) {
    const turns = [];
    const waiting = [];
    let [working, left, turn] = [null, count, null];
    let finish;
    const finished = new Promise((resolve) => (finish = resolve));
    const handOver = (to) => {
      if (turn !== null) turns.push({ ...turn, ms: now() - turn.from });
      [working, turn] = [to, { worker: to, jobs: 0, from: now() }];
      for (const resume of waiting.splice(0)) resume();
    };
    const onJobOf = (worker) => () => {
      left -= 1;
      if (working === 'both') return undefined;
      if (working === worker) {
        turn.jobs += 1;
        if (left < 5 * concurrency || turns.length * TURN_MS >= warmMs + ms) {
          handOver('both');
          return finish();
        }
        if (now() - turn.from < TURN_MS) return undefined;
        handOver(worker === 'one' ? 'several' : 'one');
      }
      return new Promise((resume) => waiting.push(resume));
    };
    await library.work(concurrency, onJobOf('one'), 1);
    await library.work(concurrency, onJobOf('several'));
    handOver('one');
    await finished;
    close(library).catch(() => {});
    // The last turn was cut short.
    const counted = turns.slice(Math.min(Math.ceil(warmMs / TURN_MS), turns.length >> 1), -1);
    const rateOf = (worker) => {
      const sum = (field) =>
        counted.reduce((all, each) => all + (each.worker === worker ? each[field] : 0), 0);
      return sum('jobs') / sum('ms');
    };
    return rateOf('several') / rateOf('one');
  },

  /** Works until the library reports `count` kept jobs. */
  async keepAll(library, { count }) {
    let left = count;
    const { promise: allStarted, resolve } = Promise.withResolvers();
    await library.work(100, () => {
      left -= 1;
      if (left === 0) resolve();
    });
    await allStarted;
    const until = now() + LAST_ACK_MS;
    for (;;) {
      const kept = await library.countKept();
      if (kept === count) return null;
      if (now() > until) throw new Error(`Expected ${count} kept jobs, but got ${kept}.`);
      await pause(50);
    }
  },

  /** Works, and notifies the parent when each job starts. */
  async listen(library, { concurrency = 1 }) {
    await library.work(
      concurrency,
      ({ invoice }) => void process.send({ started: invoice, at: monotonicMs() }),
    );
    return null;
  },

  /** Creates one parent with `count` children, which the driver's `fanOut` gets in parts. Returns the time of the start. */
  async fanOut(library, { count }) {
    function* parts() {
      for (let from = 0; from < count; from += PART) yield payloads(from, Math.min(PART, count - from));
    }
    const at = monotonicMs();
    await library.fanOut(parts(), payloadOf(PARENT));
    return at;
  },

  /** Works, and notifies the parent process when the parent job of a `fanOut` starts. */
  async awaitParents(library, { concurrency, handlerMs }) {
    await library.work(concurrency, ({ invoice }) => {
      if (invoice === PARENT) process.send({ started: invoice, at: monotonicMs() });
      return pause(handlerMs);
    });
    return null;
  },

  /** Pushes one job, and returns the time just before. */
  async ping(library) {
    const at = monotonicMs();
    await library.push(payloadOf(0));
    return at;
  },

  /** Returns the milliseconds from a push until its result arrives. */
  async result(library) {
    const from = now();
    await library.result(payloadOf(0));
    return now() - from;
  },

  async close(library) {
    await close(library);
    return null;
  },
};
