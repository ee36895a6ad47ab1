import 'reflect-metadata';
import { setTimeout as pause } from 'node:timers/promises';
import { NestFactory } from '@nestjs/core';
import { Queue, QueueAdmin, QueueSchedules } from '../../dist/lib/index.js';
import { backendOf, withTestbed } from '../compare/testbed.mjs';
import { checkSoak } from './checker.mjs';
import { startSchedule, stateRemoved } from './features.mjs';
import { Tally } from './tally.mjs';
import { storageOn } from './storage.mjs';
import { processSampler } from './process-sample.mjs';
import { pushJobs } from './push-jobs.mjs';
import { figuresOf, verdictOf } from './report.mjs';
import { startSampling } from './sampling.mjs';
import { DoneJobs } from './soak-job.mjs';
import { EventCounts, moduleOver } from './soak-module.mjs';
import { startWorker } from './worker-process.mjs';

const RETRY_EVERY_MS = 5_000;
/** After the last push, waiting ends if the backlog does not shrink for this long. */
const MAX_WAIT_MS = 60_000;

const say = (line) => process.stderr.write(`${line}\n`);

/** Runs one soak on one backend and returns its results. */
export function soak({ backend: name, ...settings }) {
  return withTestbed(name, { detached: true }, async (testbed) =>
    soakOn(await storageOn(testbed, name), { name, ...settings }),
  );
}

async function soakOn(storage, { name, minutes, rate, concurrency, signal }) {
  say(`${storage.version}: ${minutes} minutes at ${rate} jobs a second`);
  const tally = new Tally();
  const worker = await startWorker({ backend: storage.backend, concurrency, tally });
  const sampleSelf = processSampler();
  const app = await NestFactory.createApplicationContext(
    moduleOver(await backendOf(storage.backend), { done: new DoneJobs(), events: new EventCounts() }),
    { logger: false },
  );
  const retrying = retryFailedJobs(await app.resolve(QueueAdmin));
  const stopSchedule = await startSchedule(await app.resolve(QueueSchedules));
  const over = endAfter(minutes, signal);
  const startedAt = performance.now();
  const sampling = startSampling({ tally, worker, storage, minutes, sampleSelf, say, signal: over });
  const pushErrors = [];
  await pushJobs({
    queue: app.get(Queue),
    tally,
    rate,
    signal: over,
    onError: (error) => pushErrors.length < 20 && pushErrors.push(error),
  });
  const pushedMinutes = (performance.now() - startedAt) / 60_000;
  const scheduleIdleSeconds = await stopSchedule();
  const samples = await sampling;
  say('pushed; waiting for the jobs that are left');
  await drained(tally);
  say('waiting for the end of the retention');
  await stateRemoved(storage, signal);
  await worker.sample();
  const retried = await retrying.stop();
  const exitCode = await worker.stop();
  const left = { ...(await storage.stored()), kinds: await storage.kinds() };
  await app.close();
  for (const error of [...pushErrors, ...worker.errors].slice(0, 5))
    say(JSON.stringify(error?.message ?? error));
  const { pushed, handled, duplicates, refused, unknown } = tally;
  const run = {
    backend: name,
    version: storage.version,
    unit: storage.unit,
    atRest: storage.atRest,
    connections: storage.connections,
    rate,
    concurrency,
    minutes: pushedMinutes,
    jobs: { pushed, handled, duplicates, refused, unknown, ...tally.account },
    events: worker.events,
    retried,
    scheduleIdleSeconds,
    isInterrupted: signal.aborted,
    left,
    exitCode,
  };
  const checks = checkSoak({ ...run, samples });
  return { ...run, verdict: verdictOf(checks), checks, figures: figuresOf(samples), samples };
}

/** Aborts when the time is over, or with the other signal. */
function endAfter(minutes, signal) {
  const end = new AbortController();
  const timer = setTimeout(() => end.abort(), minutes * 60_000);
  const stop = () => {
    clearTimeout(timer);
    end.abort();
  };
  if (signal.aborted) stop();
  else signal.addEventListener('abort', stop, { once: true });
  return end.signal;
}

/** Retries failed jobs periodically. They succeed on their second delivery. */
function retryFailedJobs(admin) {
  const stop = new AbortController();
  const work = async () => {
    let retried = 0;
    while (!stop.signal.aborted) {
      retried += (await admin.failed.retryAll()).retried;
      await pause(RETRY_EVERY_MS, undefined, { signal: stop.signal }).catch(() => undefined);
    }
    return retried;
  };
  const working = work();
  return {
    stop() {
      stop.abort();
      return working;
    },
  };
}

async function drained(tally) {
  let fewest = Infinity;
  let since = performance.now();
  while (tally.pending > 0 && performance.now() - since < MAX_WAIT_MS) {
    if (tally.pending < fewest) [fewest, since] = [tally.pending, performance.now()];
    await pause(100);
  }
  // Any duplicate would arrive within the longest delay.
  await pause(5_000);
}
