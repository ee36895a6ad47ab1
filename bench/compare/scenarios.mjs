// What is measured. `take(run, library)` returns figures by name, and `takeAll(run, libraries)` measures all at once.
import { setTimeout as pause } from 'node:timers/promises';
import { quantile } from './figures.mjs';
import { HEADLINE_BACKENDS } from './libraries.mjs';
import { withProxy } from './proxy.mjs';

/** Query planners treat a smaller table differently. */
const SMALLEST_BACKLOG = 2_000;
const FEWEST_SAMPLES = 10;

const longer = (effort, warm, counted) => ({
  ...effort,
  warmMs: warm * effort.warmMs,
  ms: counted * effort.ms,
});

/**
 * Fills a new queue. The backlog lasts a little longer than the measurement at the library's rate in the previous round.
 * The time for filling is limited too, and a backlog that runs out only shortens the measurement.
 */
async function fill(run, library, where, { expectedRate, warmMs, ms }) {
  const count = Math.max(SMALLEST_BACKLOG, Math.ceil((expectedRate * (warmMs + ms) * 1.2) / 1_000));
  const pusher = await run.open('pusher', library, where);
  const pushed = await pusher.ask('fill', { least: SMALLEST_BACKLOG, count, ms: 1.5 * (warmMs + ms) });
  if (!run.testbed.inProcess) await run.close(pusher);
  await run.testbed.filled?.();
  return pushed;
}

async function drain(run, library, { delayMs, ...settings }) {
  const where = await run.testbed.fresh(library);
  const count = await fill(run, library, where, { ...run.effort, ...settings });
  const work = async (address) => {
    const worker = await run.open('worker', library, address);
    const figures = await worker.ask('drain', { ...run.effort, ...settings, count });
    await run.close(worker);
    return figures;
  };
  if (delayMs === undefined) return work(where);
  return withProxy(run.testbed, { delayMs }, (proxy) => work(proxy.reroute(where)));
}

/**
 * The first round has no previous rate to size its backlog. It expects `share` of the rate of the warm-up, or
 * `prefetchShare` from a library that prefetches.
 */
const drainScenario = (name, [share, prefetchShare], settings) => ({
  needsNetwork: settings.delayMs !== undefined,
  async take(run, library) {
    const prefetches = (library.options?.prefetch ?? library.options?.localQueue) !== undefined;
    const guess = (run.warmUpRates.get(library.process) ?? 0) * (prefetches ? prefetchShare : share);
    const expectedRate = run.latest(name, library) ?? guess;
    // The CPU limits a library that prefetches or keeps its jobs, and Node needs longer than a warm-up to optimize it.
    // Kept and removed jobs are shown together, so on their backends every library gets that time.
    const isLong = name.startsWith('drain') && (prefetches || HEADLINE_BACKENDS.includes(run.backend));
    const effort = isLong ? longer(run.effort, 3, 2) : {};
    const given = { expectedRate, ...effort, ...settings };
    const { perSecond, cpuMicrosPerJob } = await drain(run, library, given);
    return { [name]: perSecond, ...(name === 'drain.c100' && { cpuMicrosPerJob }) };
  },
});

/** The ratio of several queues to one. */
const turnsScenario = (concurrency) => ({
  async take(run, library) {
    const where = await run.testbed.fresh(library);
    const effort = longer(run.effort, 3, 5);
    const expectedRate =
      run.latest(`drain.c${concurrency}`, { name: 'ours' }) ?? run.warmUpRates.get(library.process);
    const count = await fill(run, library, where, { ...effort, expectedRate });
    const worker = await run.open('worker', library, where);
    const ratio = await worker.ask('takeTurns', { ...effort, concurrency, count });
    await run.close(worker);
    return { [`turns.c${concurrency}`]: ratio };
  },
});

const pushScenario = (mode) => ({
  async take(run, library) {
    const pusher = await run.open('pusher', library, await run.testbed.fresh(library));
    return { [`enqueue.${mode}`]: await pusher.ask('enqueue', { mode, ...run.effort }) };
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
  async take(run, library) {
    const { warmMs, ms } = run.effort;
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
    const samples = await sampleFor(1.5 * ms, FEWEST_SAMPLES);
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
  const count = await fill(run, library, where, { ...run.effort, expectedRate: 5_000 });
  return withProxy(run.testbed, {}, async (proxy) => {
    const worker = await run.open('worker', library, proxy.reroute(where));
    const settings = { concurrency: 10, count, warmMs: 0, ms: 4 * run.effort.ms };
    const { jobs } = await worker.ask('drain', settings);
    await run.close(worker);
    return { requestsPerJob: (await proxy.requests()) / jobs };
  });
}

/** Lets Node compile the code of a new process. The memory is read here, before other measurements have added to it. */
export async function warmUp(run, library) {
  const { warmMs, ms } = run.effort;
  const settings = { concurrency: 100, expectedRate: 100_000, warmMs: 2 * warmMs, ms };
  const { perSecond, rssMb } = await drain(run, library, settings);
  run.warmUpRates.set(library.process, perSecond);
  await run.closeAll();
  if (library.only.includes('enqueue.one')) {
    const pusher = await run.open('pusher', library, await run.testbed.fresh(library));
    await pusher.ask('enqueue', { ...run.effort, mode: 'inFlight100', ms: warmMs });
  }
  return { rssMb };
}

export const scenarios = {
  'drain.c1': drainScenario('drain.c1', [0.5, 2], { concurrency: 1 }),
  'drain.c10': drainScenario('drain.c10', [1, 2], { concurrency: 10 }),
  'drain.c100': drainScenario('drain.c100', [1.3, 2], { concurrency: 100 }),
  'turns.c10': turnsScenario(10),
  'turns.c100': turnsScenario(100),
  slowHandler: drainScenario('slowHandler', [0, 0], { concurrency: 10, handlerMs: 5 }),
  slowNetwork: drainScenario('slowNetwork', [0.4, 2], { concurrency: 10, delayMs: 1 }),
  'enqueue.one': pushScenario('one'),
  'enqueue.inFlight100': pushScenario('inFlight100'),
  'enqueue.bulk': pushScenario('bulk'),
  latency: latencyScenario('latency', pickupMs),
  result: latencyScenario('result', (_, pusher) => pusher.ask('result')),
  // Counts do not depend on the load, so one round is enough.
  requestsPerJob: { take: requestsPerJob, needsNetwork: true, once: true },
  idle: { takeAll: idle, needsNetwork: true, once: true },
};
