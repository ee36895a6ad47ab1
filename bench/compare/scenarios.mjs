// What is measured. `take(run, library, effort)` returns figures by name, and `takeAll(run, libraries)` measures all at once.
// An effort counts for `ms` after `warmMs`. That of a warm-up also has `mostJobs`. A scenario with `isOptional` is not on
// the performance page, and is measured only if --only names it.
import { setTimeout as pause } from 'node:timers/promises';
import { quantile } from './figures.mjs';
import { withProxy } from './proxy.mjs';

/** Query planners treat a smaller table differently. */
const SMALLEST_BACKLOG = 2_000;
const FEWEST_SAMPLES = 10;
const PRODUCERS = 8;
const KEPT_JOBS = 20_000;

/** A backlog is this many times what the last rate needs. A library gets much faster after its warm-up. */
const RESERVE = { afterWarmUp: 2, afterRound: 1.25 };

const backlogFor = (perSecond, { warmMs, ms }) =>
  Math.max(SMALLEST_BACKLOG, Math.ceil((perSecond * (warmMs + ms)) / 1_000));

/** Fills a new queue, and returns the number of its jobs. */
async function fill(run, library, where, count) {
  const pusher = await run.open('pusher', library, where);
  const pushed = await pusher.ask('fill', { count });
  if (!run.testbed.inProcess) await run.close(pusher);
  await run.testbed.filled?.();
  return pushed;
}

async function drain(run, library, backlog, { delayMs, ...settings }) {
  const where = await run.testbed.fresh(library);
  const count = await fill(run, library, where, backlog);
  const work = async (address) => {
    const worker = await run.open('worker', library, address);
    const figures = await worker.ask('drain', { ...settings, count });
    await run.closeAll();
    return figures;
  };
  if (delayMs === undefined) return work(where);
  return withProxy(run.testbed, { delayMs }, (proxy) => work(proxy.reroute(where)));
}

/** A drain whose backlog runs out is repeated with a larger one, so every figure covers the whole time. */
const drainScenario = (name, settings, moreFiguresOf = () => ({})) => ({
  needsNetwork: settings.delayMs !== undefined,
  async take(run, library, effort) {
    const key = `${name} ${library.name}`;
    const isWarmUp = effort.mostJobs !== undefined;
    for (;;) {
      const backlog = effort.mostJobs ?? run.backlogs.get(key);
      const result = await drain(run, library, backlog, { ...effort, ...settings });
      const reserve = isWarmUp ? RESERVE.afterWarmUp : RESERVE.afterRound;
      const next = backlogFor(reserve * result.perSecond, run.effort);
      const mustRepeat = result.hasRunOut && !isWarmUp;
      run.backlogs.set(key, mustRepeat ? Math.max(next, reserve * backlog) : next);
      if (!mustRepeat) return { [name]: result.perSecond, ...moreFiguresOf(result) };
    }
  },
});

/** The ratio of several queues to one. */
const turnsScenario = (concurrency) => ({
  isOptional: true,
  async take(run, library, effort) {
    const where = await run.testbed.fresh(library);
    const backlog = effort.mostJobs ?? run.backlogs.get(`drain.c${concurrency} ours`);
    const count = await fill(run, library, where, backlog ?? backlogFor(50_000, effort));
    const worker = await run.open('worker', library, where);
    const ratio = await worker.ask('takeTurns', { ...effort, concurrency, count });
    await run.close(worker);
    return { [`turns.c${concurrency}`]: ratio };
  },
});

const pushScenario = (mode) => ({
  async take(run, library, effort) {
    const pusher = await run.open('pusher', library, await run.testbed.fresh(library));
    return { [`enqueue.${mode}`]: await pusher.ask('enqueue', { mode, ...effort }) };
  },
});

/** Gives a command to several processes at once. They share the server's locks, such as that of NOTIFY on PostgreSQL. */
const producersScenario = (command, figuresOf) => ({
  isOptional: true,
  needsNetwork: true,
  async take(run, library, effort) {
    const where = await run.testbed.fresh(library);
    const producers = [];
    for (let n = 0; n < PRODUCERS; n += 1) producers.push(await run.open(`producer ${n}`, library, where));
    return figuresOf(
      await Promise.all(producers.map((each) => each.ask(command, { mode: 'one', ...effort }))),
    );
  },
});

/** The milliseconds from a push to the start of the handler. */
async function pickupMs(worker, pusher) {
  const started = new Promise((resolve, reject) => {
    Object.assign(worker, { onStarted: resolve, onFailed: reject });
  });
  const [{ at }, pushedAt] = await Promise.all([started, pusher.ask('ping')]);
  return at - pushedAt;
}

/** Sends single jobs to an idle worker, 5 to 15 ms apart. */
const latencyScenario = (name, sample) => ({
  async take(run, library, { warmMs, ms }) {
    const where = await run.testbed.fresh(library);
    const worker = await run.open('worker', library, where);
    const pusher = await run.open('pusher', library, where);
    worker.onStarted = () => {};
    await worker.ask('listen');
    async function sampleFor(duration, fewest) {
      const samples = [];
      const until = performance.now() + duration;
      while (samples.length < fewest || performance.now() < until) {
        await pause(5 + Math.random() * 10);
        samples.push(await sample(worker, pusher));
      }
      return samples;
    }
    await sampleFor(warmMs, 2);
    const samples = await sampleFor(ms, FEWEST_SAMPLES);
    return { [name]: quantile(samples, 0.5) };
  },
});

/** Idle workers do not compete for the CPU, so they are all measured at once, each through its own proxy. */
async function idle(run, libraries) {
  const where = await run.testbed.fresh({ kind: 'all', options: { queues: 10 } });
  // A default run counts for 10 seconds, or for a whole long poll of 20. A shorter run counts for less.
  const seconds = Math.min(10, Math.ceil(run.effort.ms / 50)) * (run.testbed.hasLongPolls ? 2 : 1);
  // One library opens at a time, because some create their tables.
  let opened = Promise.resolve();
  const measure = (library) =>
    withProxy(run.testbed, {}, async (proxy) => {
      const opening = opened.then(() => run.open('worker', library, proxy.reroute(where)));
      opened = opening.catch(() => {});
      const worker = await opening;
      await worker.ask('listen', { concurrency: 10 });
      await pause(1_500);
      const before = await proxy.requests();
      await pause(seconds * 1_000);
      const requests = (await proxy.requests()) - before;
      await run.close(worker);
      return { idle: requests / seconds };
    });
  return Promise.allSettled(libraries.map(measure));
}

/** Every request of the worker from its start to its end, divided by the jobs that it ran. */
async function requestsPerJob(run, library) {
  const where = await run.testbed.fresh(library);
  const count = await fill(run, library, where, backlogFor(5_000, run.effort));
  return withProxy(run.testbed, {}, async (proxy) => {
    const worker = await run.open('worker', library, proxy.reroute(where));
    const settings = { concurrency: 10, count, warmMs: 0, ms: run.effort.ms };
    const { jobs } = await worker.ask('drain', settings);
    await run.close(worker);
    return { requestsPerJob: (await proxy.requests()) / jobs };
  });
}

/** How much the whole store grows for each job that has succeeded. It is compacted, so that dead rows do not count. */
async function keptBytes(run, library) {
  const where = await run.testbed.fresh(library);
  const storedBytes = async () => {
    await run.closeAll();
    await run.testbed.compact?.();
    return run.testbed.storedBytes();
  };
  // A peer creates its tables when it opens.
  await run.open('pusher', library, where);
  const before = await storedBytes();
  const count = await fill(run, library, where, KEPT_JOBS);
  const worker = await run.open('worker', library, where);
  await worker.ask('keepAll', { count });
  return { keptBytes: ((await storedBytes()) - before) / count };
}

export const scenarios = {
  'drain.c1': drainScenario('drain.c1', { concurrency: 1 }),
  'drain.c10': drainScenario('drain.c10', { concurrency: 10 }, ({ rssMb }) => ({ rssMb })),
  'drain.c100': drainScenario('drain.c100', { concurrency: 100 }, ({ cpuMicrosPerJob }) => ({
    cpuMicrosPerJob,
  })),
  'turns.c10': turnsScenario(10),
  'turns.c100': turnsScenario(100),
  slowHandler: drainScenario('slowHandler', { concurrency: 10, handlerMs: 5 }),
  slowNetwork: { ...drainScenario('slowNetwork', { concurrency: 10, delayMs: 1 }), isOptional: true },
  'enqueue.one': pushScenario('one'),
  'enqueue.inFlight100': pushScenario('inFlight100'),
  'enqueue.bulk': pushScenario('bulk'),
  'producers.busy': producersScenario('enqueue', (rates) => ({
    'producers.busy': rates.reduce((sum, rate) => sum + rate),
  })),
  'producers.slow': producersScenario('pushSlowly', (durations) => ({
    'producers.slowMs': quantile(durations.flat(), 0.5),
    'producers.slowMsP99': quantile(durations.flat(), 0.99),
  })),
  latency: latencyScenario('latency', pickupMs),
  result: latencyScenario('result', (_, pusher) => pusher.ask('result')),
  // Counts do not depend on the load, so one round is enough.
  keptBytes: { take: keptBytes, once: true },
  requestsPerJob: { take: requestsPerJob, needsNetwork: true, once: true, isOptional: true },
  idle: { takeAll: idle, needsNetwork: true, once: true },
};
