// A queue with monitored workers on which tests stage incidents. They must use virtual time.
import { vi } from 'vitest';
import { Dashboard } from '../../lib/dashboard/handler.js';
import { dashboardSettings } from '../../lib/dashboard/options.js';
import { DeclaredSchedule, Scheduler } from '../../lib/features/schedules/index.js';
import { DeferJobException } from '../../lib/index.js';
import { Site } from '../features/steps/support.js';
import { memoryServers } from '../support/feature-fixture.js';
import { passInSteps } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

export const RETRIES = { maxAttempts: 10, backoff: 7_200 };
export const pass = (seconds) => passInSteps(seconds, Math.max(5, seconds / 2));
export const never = () => new Promise(() => undefined);

/** A job's label says what it does: it fails, defers, hangs, or runs for that many seconds. */
export function act(label) {
  if (label === 'fail') throw new Error('connect ETIMEDOUT for s3cret');
  if (label === 'defer') throw new DeferJobException(20);
  return label === 'hang' ? never() : Number(label) && new Promise((end) => setTimeout(end, label * 1_000));
}

export async function stage({ monitoring = true, capabilities = {}, limits = undefined } = {}) {
  // The history is kept by minute and hour, so most incidents here cross both.
  vi.setSystemTime('2030-01-01T00:59:55Z');
  const servers = await memoryServers({ limits });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, ...capabilities } });
  const site = new Site(servers, () => ({ monitoring }));
  site.plain = act;
  site.code = (steps, label) =>
    label === 'wait' ? steps.waitFor('approval') : steps.run('charge', () => act(label));
  const { queue, admin } = site.main;
  const here = { queue: site.name };
  return {
    site,
    queue,
    admin,
    here,
    /** Returns the ids. */
    push: (label, count = 1, options = {}, Job = LabelledJob) =>
      queue.pushMany(
        range(count).map(() => new Job(label)),
        { ...here, ...options },
      ),
    /** Lets time pass with a new worker. `plain` replaces the handler in that worker only. */
    async work(seconds, { appVersion = '1', plain = null, ...options } = {}, schedule = undefined) {
      let isDead = false;
      const process = site.process({ appVersion, intercept: (_, call) => (isDead ? never() : call()) });
      if (plain) process.handler = (_, { label }) => plain(label);
      if (schedule)
        process.connection
          .feature(Scheduler)
          .declare(new DeclaredSchedule({ name: 'import', everySeconds: 2, ...here, ...schedule }));
      const worker = process.worker({ queues: [site.name], concurrency: 2, ...options });
      const run = worker.run();
      await pass(seconds);
      return { worker, kill: () => (isDead = true), stop: () => (worker.stop(), run) };
    },
  };
}

/** Pushes jobs, lets a worker run, and returns their ids. */
export const working =
  (seconds, ...jobs) =>
  async ({ push, work }) => {
    const ids = [];
    for (const job of jobs) ids.push(...(await push(...job)));
    await work(seconds);
    return ids;
  };

/** Pushes jobs every ten seconds, and returns their ids. */
export async function keepPushing({ push }, seconds, ...jobs) {
  const ids = [];
  for (const _ of range(seconds / 10)) {
    ids.push(...(await push(...jobs)));
    await pass(10);
  }
  return ids;
}

/** Makes the backend report no ages, as a broker does. */
export function hideAges({ site: { servers } }) {
  const count = servers.jobs.count.bind(servers.jobs);
  servers.jobs.count = async (queue) => ({ ...(await count(queue)), oldestReadySeconds: null });
}

export const concernsOf = async ({ admin }) =>
  (await admin.findings({ observeSeconds: 0.2 })).filter(({ level }) => level !== 'ok');

export function pagesOf({ queue }, options = {}) {
  const dashboard = new Dashboard([queue], dashboardSettings({ allowAnonymous: true, ...options }), {
    warn() {},
  });
  return async (url = '') => {
    for (;;) {
      const { body } = await dashboard.handle({ url, headers: {} });
      if (!body.includes('checking')) return body.replaceAll('&#38;', '&');
      await pass(0.5);
    }
  };
}
