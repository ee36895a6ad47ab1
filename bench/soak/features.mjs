// The part of a soak that uses the state store: tracking, debounce, replacements, batches, flows, steps, a schedule and limits.
import { setTimeout as pause } from 'node:timers/promises';
import { jobOf, StepsJob } from './soak-job.mjs';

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

/** The first job is replaced long before it is due. */
export async function pushReplaced(queue, [n]) {
  const options = { ...LIMITED, uniqueKey: `replaced-${n}`, onDuplicate: 'replace' };
  await queue.push(jobOf(n, 'uncounted'), { ...options, delaySeconds: 3_600 });
  return [await queue.push(jobOf(n), options)];
}

export async function pushWithSteps(queue, [n]) {
  return [await queue.push(new StepsJob(n), LIMITED)];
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

/**
 * Returns the kinds that have records of jobs, with their counts. The record of the connection's stored name belongs to no
 * job, and is kept for an hour after its last use.
 */
export function leftoversIn(kinds) {
  return Object.entries(kinds).filter(([kind, records]) => records > (kind === 'stored-name' ? 1 : 0));
}

/** Waits until the worker has deleted the records of all jobs, or should have. It deletes its own record when it stops. */
export async function stateRemoved(storage, signal) {
  const until = performance.now() + (REMOVAL_SECONDS + 10) * 1_000;
  const isRemoved = async () =>
    leftoversIn(await storage.kinds()).every(([kind]) => kind.startsWith('deployment:'));
  while (!(await isRemoved()) && performance.now() < until && !signal.aborted) await pause(1_000);
}
