// Measures the libraries in turn, round by round, so that background load affects all of them equally.
import { setTimeout as pause } from 'node:timers/promises';
import { fillAndDrain } from './backlog.mjs';
import { LibraryProcess } from './process.mjs';

const CONCURRENCIES = { c1: 1, c10: 10, c100: 100 };
/** A worker that polls once a second would need minutes for all samples, so it gets fewer, down to a minimum. */
const ENOUGH_MS = 15_000;
const FEWEST = 10;
const MODES = ['one', 'inFlight100', 'bulk'];

/** @typedef {{ warmMs: number, ms: number, samples: number, bytes: number }} Effort */

async function enqueue(testbed, library, mode, { warmMs, ms, bytes }) {
  const pusher = await LibraryProcess.start(library, await testbed.fresh(library));
  try {
    return (await pusher.ask('enqueue', { mode, warmMs: warmMs / 2, ms, bytes })).perSecond;
  } finally {
    await pusher.end();
  }
}

/** The moment when the listener starts its next job. */
function nextStart(listener) {
  const started = new Promise((resolve, reject) => {
    const late = setTimeout(() => reject(new Error('no worker took a job within 30 s')), 30_000);
    listener.onStarted = ({ at }) => {
      clearTimeout(late);
      resolve(at);
    };
    listener.onFailed = (error) => {
      clearTimeout(late);
      reject(error);
    };
  });
  // The caller that awaits the push gets the same error.
  started.catch(() => {});
  return started;
}

/** Milliseconds from the push to the start of the handler in an idle worker of another process. */
async function latencies(testbed, library, { samples, bytes }) {
  const where = await testbed.fresh(library);
  const listener = await LibraryProcess.start(library, where);
  let pusher = null;
  const millis = [];
  try {
    pusher = await LibraryProcess.start(library, where);
    await listener.ask('listen');
    await listener.ask('beginProfile', { name: 'latency-worker' });
    await pusher.ask('beginProfile', { name: 'latency-pusher' });
    await pause(500);
    const enoughAt = performance.now() + ENOUGH_MS;
    for (let n = -20; n < samples && (n < FEWEST || performance.now() < enoughAt); n += 1) {
      const started = nextStart(listener);
      const pushedAt = await pusher.ask('ping', { n: n + 100, bytes });
      const startedAt = await started;
      if (n >= 0) millis.push(startedAt - pushedAt);
      await pause(5 + Math.random() * 15);
    }
    await Promise.all([listener.ask('endProfile'), pusher.ask('endProfile')]);
  } finally {
    await listener.end({ kill: true });
    await pusher?.end();
  }
  return millis;
}

async function drain(testbed, library, name, { comparison, effort }) {
  const count = comparison.backlog[name] / (library.slow === true ? 10 : 1);
  const drained = await fillAndDrain(testbed, library, {
    concurrency: CONCURRENCIES[name],
    count,
    ...effort,
  });
  return {
    [`drain.${name}`]: drained.perSecond,
    [`cpuMicrosPerJob.${name}`]: drained.cpuMicrosPerJob,
    [`rssMb.${name}`]: drained.rssMb,
  };
}

/**
 * The figures of one round, by library and measurement. Every library takes one measurement before any takes the next,
 * so compared values are only seconds apart.
 */
export async function measureAll({ testbed, libraries, comparison, effort, measuring }) {
  const figures = Object.fromEntries(libraries.map(({ name }) => [name, {}]));
  const inTurn = async (who, name, take) => {
    for (const one of who) Object.assign(figures[one.name], await measuring(one)(name, () => take(one)));
  };
  // The scope of a job's providers does not affect pushing.
  const pushers = libraries.filter(({ kind }) => kind !== 'scoped');
  for (const mode of MODES) {
    const name = `enqueue.${mode}`;
    await inTurn(pushers, name, async (one) => ({ [name]: await enqueue(testbed, one, mode, effort) }));
  }
  for (const name of Object.keys(CONCURRENCIES)) {
    await inTurn(libraries, `drain.${name}`, (one) => drain(testbed, one, name, { comparison, effort }));
  }
  if (testbed.inProcess !== true) {
    await inTurn(libraries, 'latency', async (one) => ({ latency: await latencies(testbed, one, effort) }));
  }
  return figures;
}
