// What the test does on both sites. Except for the inbox, it uses only the public API of release 0.4.0.
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { PushOptions } from '../../lib/index.js';
import { kinetis } from './library.js';
import {
  type Application,
  BACKLOGS,
  Chunked,
  DAY,
  PATIENCE_MS,
  Renewed,
  Story,
  Task,
  times,
} from './site.js';

export type Scenario = (application: Application) => Promise<unknown>;

const succeed = new Task('succeed');
const PATIENT = { timeoutMs: PATIENCE_MS };

export function fail(): never {
  throw new Error('The partner is down.');
}

function failOnce({ attempts }: { attempts: number }): void {
  if (attempts === 1) fail();
}

/** Jobs that come alone and jobs that come together take different statements. */
const runJobs =
  (options: PushOptions, handle?: typeof failOnce): Scenario =>
  async ({ site, queue }) => {
    const { job, ran } = site.handler(handle);
    const attempts = options.maxAttempts ?? 1;
    for (let count = 1; count <= 10; count += 1) {
      await queue.push(job, options);
      await ran(count * attempts);
    }
    await queue.pushMany(
      times(50, () => job),
      options,
    );
    await ran(60 * attempts);
  };

/** Runs about 60 jobs of a backlog. Some of them fail. */
const runBacklog =
  (name: string): Scenario =>
  async ({ site, admin }) => {
    let count = 0;
    let paused: Promise<void> | undefined;
    site.handlers.set(name, async () => {
      count += 1;
      if (count >= 60) await (paused ??= admin.pause(name));
      else if (count % 10 === 0) fail();
    });
    await admin.resume(name);
    await site.until(`the jobs of ${name}`, () => count >= 60);
    await paused;
  };

const changeJobs =
  (options: PushOptions & { queue: string }): Scenario =>
  async ({ queue, admin }) => {
    const where = { queue: options.queue };
    const push = () => queue.push(succeed, { ...options, delaySeconds: DAY });
    const id = await push();
    expect(await admin.reschedule(id, { delaySeconds: 2 * DAY }, where)).toBe(true);
    expect(await admin.cancel(id, where)).toBe(true);
    expect(await admin.browse.promote(options.queue, await push())).toBe(true);
    expect(await admin.browse.remove(options.queue, await push())).toBe(true);
    const keyed = { ...options, uniqueKey: 'one', delaySeconds: DAY };
    for (const onDuplicate of ['drop', 'drop', 'join', 'replace'] as const)
      await queue.push(succeed, { ...keyed, onDuplicate });
    expect(await (await queue.find('one', where))?.cancel()).toBe(true);
  };

async function clearSmallQueue({ queue }: Application): Promise<void> {
  for (const options of [{ state: 'delayed' }, undefined] as const) {
    await queue.pushMany([succeed, { job: succeed, delaySeconds: DAY }, { job: succeed, group: 'one' }], {
      queue: 'small',
    });
    await new kinetis.ClearableQueue(queue).clear('small', options);
  }
}

/** The same work on both sites, so it must cost the same. */
export const SAME_WORK: Record<string, Scenario> = {
  'plain jobs': runJobs({ track: false }),
  'tracked jobs': runJobs({}),
  'tracked jobs with records': runJobs({ track: { retentionSeconds: DAY } }),
  'tracked jobs whose outcomes soon expire': runJobs({ queue: 'brief' }),
  'delayed jobs': runJobs({ delaySeconds: 0.05, priority: 1 }),
  retries: runJobs({ maxAttempts: 2, backoff: 0 }, failOnce),
  'failures of plain jobs': runJobs({ track: false }, fail),
  'failures of tracked jobs': runJobs({}, fail),
  ...Object.fromEntries(Object.keys(BACKLOGS).map((name) => [`the backlog "${name}"`, runBacklog(name)])),
  'changes of a job among delayed jobs': changeJobs({ queue: 'default' }),
  'changes of a job behind a backlog': changeJobs({ queue: 'tracked' }),
  'changes of a grouped job': changeJobs({ queue: 'tenants', group: 'tenant-1' }),

  async 'an application without features'({ site }) {
    const application = await site.boot([{ queues: ['single'], concurrency: 1, prefetch: 0 }], {
      isPlain: true,
    });
    const { app, queue, admin } = application;
    await runJobs({ queue: 'single' })(application);
    await clearSmallQueue(application);
    await queue.push(succeed, { queue: 'tenants', group: 'small' });
    await admin.clearGroup('tenants', 'small');
    await app.close();
  },

  async 'cancelling a ready job'({ queue }) {
    for (const options of [{ queue: 'plain' }, { queue: 'ordered', group: 'tenant-1' }])
      expect(await queue.job(await queue.push(succeed, options)).cancel()).toBe(true);
  },

  async 'cancelling a running job'({ site, queue }) {
    const started = Promise.withResolvers<void>();
    const { job, ran } = site.handler(({ signal }) => (started.resolve(), once(signal, 'abort')));
    const id = await queue.push(job);
    await started.promise;
    expect(await queue.job(id).cancel()).toBe(true);
    await ran(1);
  },

  async 'statuses and pages of the history'({ queue, admin }) {
    const { cursor } = await admin.history.list({ queue: 'default' });
    const { jobs } = await admin.history.list({ queue: 'default', cursor });
    const waiting = await queue.push(succeed, { queue: 'plain' });
    for (const id of [waiting, ...jobs.map((job) => job.id)]) await queue.job(id).status();
  },

  async 'retrying and forgetting a failed job'({ queue: { connection }, admin }) {
    const { jobs } = await admin.failed.list({ queue: 'default', limit: 2 });
    await admin.failed.retry(jobs[0].id);
    await admin.failed.forget(jobs[1].id);
    const [plain] = (await admin.failed.list({ queue: 'plain', limit: 1 })).jobs;
    await admin.failed.retry(plain.id);
    for (const queue of ['plain', 'tracked']) await admin.failed.retryAll({ queue });
    // These are the flushes of a connection without a state store. Any other deletes each job as `forget()` does.
    await connection.backend.flushFailed('tenants');
    await connection.backend.flushFailedBefore(new Date(Date.now() - 1_000), 'ordered');
  },

  async 'progress, logs and leases'({ site, queue }) {
    const { name } = site.handler(async (delivery) => {
      delivery.log('Started.');
      await delivery.progress(50);
      await sleep(2_500);
      await delivery.extend({ seconds: 60 });
    });
    const job = queue.job(await queue.push(new Renewed(name)));
    await job.result();
    await job.details();
  },

  async 'chains, flows and batches'({ site, queue }) {
    const { job, ran } = site.handler();
    await queue.chain([job, job]);
    await queue.flow({ first: job, second: { job, after: ['first'] } }, { onFinish: job });
    await queue.batch([succeed, new Task('fail')], { onFinish: job });
    await queue.batch(site.batchId).add(times(10, () => job));
    await ran(16);
    await queue.batch(site.batchId).status();
    await (await queue.batch([{ job, delaySeconds: 3_600 }])).cancel();
  },

  async 'steps, signals and undos'({ site, queue }) {
    let isUndone = false;
    const { name } = site.handler(async ({ steps }) => {
      await steps.run('book', () => 1, { undo: () => void (isUndone = true) });
      await steps.sleep('rest', { seconds: 1.5 });
      await steps.job('child', succeed);
      await steps.waitFor('go');
      fail();
    });
    const job = queue.job(await queue.push(new Story(name)));
    const parked = queue.job(await queue.push(new Story('park')));
    await job.signal('go');
    await site.until('the undo', () => isUndone);
    await parked.signal('go');
    await parked.result();
  },

  async 'debounces and schedules'({ site, queue, admin }) {
    const [debounced, scheduled] = [site.handler(), site.handler()];
    await Promise.all(times(3, () => queue.push(debounced.job, { debounce: { key: 'one', seconds: 0.1 } })));
    await admin.schedules.upsert('often', { everySeconds: 0.5, job: scheduled.job });
    await Promise.all([debounced.ran(1), scheduled.ran(2)]);
    await admin.schedules.remove('often');
  },

  async chunks({ queue }) {
    const ids = await queue.pushMany(times(12, () => new Chunked()));
    await Promise.all(ids.map((id) => queue.job(id).result()));
  },

  async 'pauses and retries in a group'({ site, queue, admin }) {
    const { job, ran } = site.handler(async (delivery) => {
      await delivery.pauseGroup({ seconds: 0.05 });
      await delivery.pauseQueue({ seconds: 0.05 });
      failOnce(delivery);
    });
    await admin.pauseGroup('later', 'now');
    await queue.push(job, {
      queue: 'later',
      group: 'now',
      delaySeconds: 0.05,
      maxAttempts: 2,
      backoff: 0.05,
    });
    await admin.group('later', 'now');
    await admin.resumeGroup('later', 'now');
    await ran(2);
  },

  async 'a failure and its retry in an ordered group'({ site, queue, admin }) {
    let isDown = true;
    const { job, ran } = site.handler(() => isDown && admin.pauseGroup('in-order', 'now').then(fail));
    const id = await queue.push(job, { queue: 'in-order', group: 'now', maxAttempts: 1, track: false });
    await ran(1);
    isDown = false;
    await site.until(
      'the retry',
      async () => (await admin.failed.retry(id, { queue: 'in-order' })) === 'retried',
    );
    await admin.resumeGroup('in-order', 'now');
    await ran(2);
  },

  'clear() of a small queue': clearSmallQueue,

  async 'connectionCheck()'({ health }) {
    for (let count = 0; count < 30; count += 1)
      expect(await health.connectionCheck('queue', PATIENT)).toMatchObject({ queue: { status: 'up' } });
  },
};

export const SAME_WORK_ON_SQL: Record<string, Scenario> = {
  async transactions({ site, queue }) {
    const keyed = { uniqueKey: 'order', onDuplicate: 'replace', delaySeconds: DAY } as const;
    await queue.push(succeed, keyed);
    await site.inTransaction(async (transaction) => {
      await queue.push(succeed, { transaction });
      for (const uniqueKey of ['order', 'new', 'new'])
        await queue.push(succeed, { ...keyed, uniqueKey, transaction });
      await queue.push(succeed, { ...keyed, onDuplicate: 'join', transaction });
    });
    const { job } = site.handler((delivery) =>
      site.inTransaction((transaction) => delivery.complete({ transaction })),
    );
    await queue.job(await queue.push(job)).result();
  },

  async 'the outbox'({ site, app, health }) {
    const { job, ran } = site.handler();
    await site.inTransaction((transaction) =>
      app.get(kinetis.getQueueToken('broker')).push(job, { transaction }),
    );
    await ran(1);
    await health.outboxCheck('outbox', { connection: 'broker', ...PATIENT });
  },
};

export const SAME_WORK_IN_INBOX: Record<string, Scenario> = {
  async 'new rows'({ site }) {
    const { name, ran } = site.handler();
    for (let round = 1; round <= 3; round += 1) {
      await site.addToInbox(20, { name: 'task', args: `"${name}"` });
      await ran(20 * round);
    }
  },

  async 'an unknown row, a failed row and its retry'({ site, admin }) {
    const failed = async () => (await sleep(200).then(() => admin.failed.list({ queue: 'invalid' }))).jobs[0];
    await site.addToInbox(1, { name: 'unknown' });
    await site.addToInbox(1, { name: 'task', args: '{', queue: 'invalid' });
    await site.until('the failure', async () => (await failed()) !== undefined);
    expect(await admin.failed.retry((await failed()).id)).toBe('retried');
    await site.until('the next failure', async () => (await failed()) !== undefined);
  },

  'an idle worker': () => sleep(3_000),
};

/** These count or search, so the statements in `COUNTS` may read the backlog. Their other statements may not. */
export const COUNTING: Record<string, Scenario> = {
  'backlogCheck()': ({ health }) =>
    health.backlogCheck('queue', { queue: 'tenants', maxWaiting: 1, ...PATIENT }),
  'liveWorkersCheck()': ({ health }) => health.liveWorkersCheck('workers', PATIENT),
  'demand()': ({ admin }) => admin.demand({ maxAgeSeconds: 0 }),
  'a scrape': ({ scraper }) => scraper.collect(),
  async 'many callers of result()'({ queue }) {
    const ids = await queue.pushMany(
      Array.from({ length: 25 }, () => succeed),
      { queue: 'plain' },
    );
    const results = ids.map((id) => queue.job(id).result({ timeoutSeconds: 0.4 }));
    await Promise.all(
      results.map((result) => expect(result).rejects.toMatchObject({ code: 'RESULT_TIMEOUT' })),
    );
  },

  'history.counts()': ({ admin }) => admin.history.counts('default'),
  'metrics()': ({ admin }) => admin.metrics('default'),
  async 'the pauses and overrides that findings() names'({ queue }) {
    const reader = queue.connection.backend.limitControls().interventions;
    expect(await reader.queues()).toContain('tenants');
    await reader.read('tenants');
  },
  async 'clearGroup() of a small group'({ queue, admin }) {
    await queue.push(succeed, { queue: 'tenants', group: 'small' });
    expect(await admin.clearGroup('tenants', 'small')).toBe(1);
  },
};

/** The jobs that two workers run on one site, and twenty on the other. */
export const FLEET_JOBS: Record<string, (n: number) => PushOptions> = {
  plain: () => ({ track: false }),
  tracked: () => ({}),
  recorded: () => ({ track: { retentionSeconds: DAY } }),
  failing: () => ({}),
  grouped: (n) => ({ queue: 'fleet-groups', group: `tenant-${n % 10}` }),
  'rate-limited': () => ({ queue: 'fleet-rate', track: false }),
};
