import { once } from 'node:events';
import { type ExpectStatic, test, type TestContext } from 'vitest';
import { sleep } from '../../../lib/internal/time.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { fail } from './job-scenarios.js';
import { ended, HOUR, type Program, type Scenario } from './program.js';

const EVENTS =
  'added waiting waiting-children delayed active progress completed failed retries-exhausted removed duplicated deduplicated cleaned resumed';

/** Records the events that `act` causes. */
export async function seeEvents(p: Program, act: () => Promise<unknown>): Promise<void> {
  const [events, heard] = [await p.events(), [] as unknown[]];
  // BullMQ may be ready before it reads its stream.
  let isHeard = false;
  events.once('paused', () => (isHeard = true));
  await waitFor('the listener', () => p.queue.pause().then(() => isHeard));
  for (const name of EVENTS.split(' '))
    events.addListener(name, (args) =>
      heard.push([name, { ...args, delay: args.delay && args.delay > Date.now() + HOUR / 2 }]),
    );
  await p.queue.resume();
  await act();
  await Promise.all([once(events, 'cleaned'), p.queue.clean(HOUR, 0)]);
  p.see(heard);
}

/**
 * Runs the scenarios side by side, except those that call `seeEvents()`. Events keep their order only if they are less than
 * a second late, and a process that is busy with many scenarios takes longer. That makes them release tests.
 */
export function testScenarios(
  scenarios: readonly [string, Scenario][],
  check: (name: string, scenario: Scenario, expect: ExpectStatic) => Promise<void>,
): void {
  const seesEvents = ([, scenario]: [string, Scenario]) => String(scenario).includes(seeEvents.name);
  const body = ([name, scenario]: [string, Scenario], { expect }: TestContext) =>
    check(name, scenario, expect);
  // A scenario shares its process with 15 others, so it takes up to 30 times as long as it does alone.
  test.concurrent.for(scenarios.filter((each) => !seesEvents(each)))('%s', { timeout: 180_000 }, body);
  test.for(scenarios.filter(seesEvents))('%s', { tags: ['release'] }, body);
}

export const callScenarios: Record<string, Scenario> = {
  'the calls of a producer reach QueueEvents': (p) =>
    seeEvents(p, async () => {
      const add = (jobId: string, opts = {}) => p.queue.add('a', {}, { jobId, ...opts });
      const job = await add('late', { delay: HOUR });
      await add('late');
      for (const method of ['changeDelay', 'updateProgress', 'promote', 'remove'])
        await job[method](method === 'remove' ? {} : HOUR);
      for (const id of 'ab') await add(id, { deduplication: { id: 'x' } });
      for (const id of 'cd') await add(id, { delay: HOUR, deduplication: { id: 'y', replace: true } });
      await add('e', { delay: HOUR, deduplication: { id: 'y', reschedule: true } });
      await p.queue.promoteJobs();
    }),

  'the attempts of a job reach QueueEvents': (p) =>
    seeEvents(p, async () => {
      await p.queue.add('a', {}, { jobId: 'one', attempts: 2, backoff: 50 });
      await p.work(2, (job) => job.updateProgress({ n: 1 }).then(fail), {}, '');
      await p.queue.retryJobs();
      await p.work(1, async () => 1, {}, '');
      await p.queue.add('a', {}, { jobId: 'two', attempts: 2, removeOnComplete: true, removeOnFail: true });
      const drained = once(await p.events(), 'drained');
      await p.work(2, async ({ attemptsMade }) => attemptsMade || fail(), {}, '');
      await drained;
    }),

  async 'updated data reaches the next attempt'(p) {
    for (const removeOnComplete of [true, false]) {
      const job = await p.queue.add('a', 0, { attempts: 2, removeOnComplete });
      await job.updateData(1);
      p.see(job, await p.queue.getWaiting());
      await p.work(2, async (each) => {
        void each.updateData(each.data + 1);
        return each.attemptsMade || fail();
      });
      p.see(await p.queue.getJob(job.id));
      await p.attempt(() => job.updateData(9));
    }
  },

  async 'keepLastIfActive runs the last job after the active one'(p) {
    const deduplication = { id: 'x', keepLastIfActive: true, ttl: 1 };
    const add = (data: number) => p.queue.add(`n${data}`, data, { deduplication, attempts: 2 });
    await add(1);
    await add(2);
    const processor = async (job) => {
      p.see(job, await p.queue.count());
      if (job.data !== 1) return;
      if (job.attemptsMade === 0)
        p.see((await Promise.all([3, 4, 5].map(add))).map(({ id }) => id === job.id));
      await fail();
    };
    await p.work(3, processor, { concurrency: 3 }, '');
    p.see(await p.queue.getJobCounts(), await p.queue.getDeduplicationJobId('x'));
  },

  async 'a burst of replacements leaves the last job, which the earlier ids do not remove'(p) {
    const opts = { delay: HOUR, deduplication: { id: 'x', replace: true } };
    const [first] = await Promise.all([1, 2, 3].map((data) => p.queue.add('a', data, opts)));
    await first.remove();
    p.see(await p.queue.getDelayed());
  },

  async 'a forced close counts as a stall, whatever attempts are left'(p) {
    const [started, options] = [deferred(), { maxStalledCount: 0, stalledInterval: 100 }];
    const job = await p.queue.add('a', {}, { attempts: 3 });
    const hang = () => (started.resolve(), new Promise(() => undefined));
    const worker = p.worker(hang, { ...options, lockDuration: 1_000 }, '');
    await started.promise;
    await worker.close(true);
    await p.work(1, async () => p.see('ran again'), options, '');
    p.see(await job.getState(), (await p.queue.getJob(job.id)).failedReason);
  },

  async 'the rate methods work under a global limit'(p) {
    await p.queue.setGlobalRateLimit(100, 1_000);
    await p.queue.add('a', {});
    const limited = deferred();
    const worker = p.worker(async () => {
      p.see(await p.queue.getRateLimitTtl(), await p.queue.rateLimit(HOUR));
      limited.resolve();
      throw p.lib.Worker.RateLimitError();
    });
    await limited.promise;
    await sleep(200);
    await worker.close();
    p.see((await p.queue.getRateLimitTtl()) > HOUR / 2, await p.queue.removeRateLimitKey());
    await p.work(1, async () => 1);
  },

  async 'the classes work through a Proxy'(p) {
    const job = new Proxy(await new Proxy(p.queue, {}).add('a', {}), {});
    p.see(await job.getState(), job.queueName);
    const [events, worker] = [
      new Proxy(await p.events(), {}),
      new Proxy(
        p.worker(async () => 1),
        {},
      ),
    ];
    worker.concurrency = 2;
    await ended(worker, 1);
    p.see(await job.waitUntilFinished(events), await worker.close());
  },

  async 'invalid options have the same messages'(p) {
    const backoff = { type: 'fixed', jitter: 2 };
    for (const opts of [
      { priority: 0.5 },
      { priority: 3e6 },
      { jobId: '0' },
      { deduplication: {} },
      { backoff },
    ])
      await p.attempt(() => p.queue.add('a', {}, opts as never));
  },
};
