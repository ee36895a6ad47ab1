// The part of a soak that uses the state store: tracking, debounce, batches, flows, a schedule and limits.
import { setTimeout as pause } from 'node:timers/promises';
import { jobOf } from './soak-job.mjs';

export const FEATURE_QUEUE = 'soak-features';
const RETENTION_SECONDS = 30;
/** A record is gone this long after its work has ended, because workers remove expired records once a minute. */
export const REMOVAL_SECONDS = RETENTION_SECONDS + 60;

/** The retention is short, so that the state store reaches its final size early in a run. */
export const FEATURE_OPTIONS = {
  stateStore: true,
  history: { maxAgeSeconds: RETENTION_SECONDS, maxCount: 1_000 },
  limits: { [FEATURE_QUEUE]: { concurrency: 10, rate: { max: 10_000, perSeconds: 1 } } },
};

const LIMITED = { queue: FEATURE_QUEUE };
const SCHEDULE = 'every-second';

export async function pushTracked(queue, [n]) {
  const id = await queue.push(jobOf(n), { ...LIMITED, track: true });
  await queue.job(id).result();
  return [id];
}

/** The number of a cancelled job does not count as pushed, so it is unexpected if the job runs. */
export async function pushCancelled(queue, [n]) {
  const id = await queue.push(jobOf(n), { ...LIMITED, track: true, delaySeconds: 3 });
  return (await queue.job(id).cancel()) ? [] : [id];
}

export async function pushDebounced(queue, [n]) {
  const options = { ...LIMITED, debounce: { key: `key-${n}`, seconds: 1 } };
  await queue.push(jobOf(n, 'uncounted'), options);
  return [await queue.push(jobOf(n), options)];
}

/** The first number is the callback's. One member fails, and continues the batch when it is retried as a failed job. */
export async function pushBatch(queue, [callback, ...numbers]) {
  const members = numbers.map((n, index) => jobOf(n, index === 0 ? 'fail' : 'none'));
  const batch = await queue.batch(members, { ...LIMITED, onSuccess: jobOf(callback) });
  return [batch.id, ...batch.ids];
}

export async function pushFlow(queue, [first, second, third]) {
  const jobs = { a: jobOf(first), b: jobOf(second), c: { job: jobOf(third), after: ['a', 'b'] } };
  return Object.values((await queue.flow(jobs, LIMITED)).ids);
}

/** Starts a schedule. The returned function removes it, and returns the seconds since it last fired. */
export async function startSchedule(schedules) {
  const job = jobOf(0, 'uncounted');
  await schedules.upsert(SCHEDULE, { ...LIMITED, everySeconds: 1, overlap: 'skip', job });
  return async () => {
    const { lastRunAt } = await schedules.get(SCHEDULE);
    await schedules.remove(SCHEDULE);
    return (Date.now() - (lastRunAt?.getTime() ?? 0)) / 1_000;
  };
}

/** Waits until the worker has emptied the state store, or should have. */
export async function stateRemoved(storage, signal) {
  const until = performance.now() + (REMOVAL_SECONDS + 10) * 1_000;
  while ((await storage.stored()).records > 0 && performance.now() < until && !signal.aborted)
    await pause(1_000);
}
