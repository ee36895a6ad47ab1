import { once } from 'node:events';
import type { Job } from 'bullmq';
import { sleep } from '../../../lib/internal/time.js';
import { deferred } from '../../support/eventually.js';
import { Random } from '../../support/random.js';
import { fail } from './job-scenarios.js';
import { ended, HOUR, type Program, type Scenario } from './program.js';

const STATES = ['waiting', 'prioritized', 'delayed', 'completed', 'failed'] as const;
const dataOf = (jobs: Job[]) => jobs.map(({ data }) => data);

/** These need a backend that orders, lists and pauses. */
export const queueScenarios: Record<string, Scenario> = {
  async 'jobs run by priority, and then in order'(p) {
    const priorities = [2_097_151, 90, 0, 5_000, 1, 89, 0, 1, 91];
    await p.queue.addBulk(priorities.map((priority, data) => ({ name: 'a', data, opts: { priority } })));
    p.see(
      await p.queue.getPrioritized(),
      await p.queue.getJobCounts(),
      await p.queue.getCountsPerPriority([0, 1, 7]),
    );
    const worker = p.worker(
      async ({ data }) => (data % 3 ? data : fail()),
      {},
      'active completed failed drained',
    );
    await once(worker, 'drained');
  },
  async 'ranges and directions select the same jobs'(p) {
    for (let n = 0; n < 8; n += 1) await p.queue.add('a', n);
    await p.work(8, async ({ data }) => (data % 2 ? data : fail()), {}, '');
    for (let n = 0; n < 12; n += 1)
      await p.queue.add('a', n, [{}, { priority: 20 - n }, { delay: (20 - n) * HOUR }][n % 3]);
    for (const state of STATES) {
      for (const [start, end] of [
        [0, -1],
        [0, 0],
        [1, 2],
        [2, 99],
      ])
        for (const asc of [true, false])
          p.see(state, start, end, asc, dataOf(await p.queue.getJobs(state, start, end, asc)));
    }
    p.see(
      dataOf(await p.queue.getJobs()),
      dataOf(await p.queue.getWaiting()),
      dataOf(await p.queue.getDelayed()),
    );
    p.see(await p.queue.getJobCounts('wait', 'paused'), await p.queue.count());
    for (const state of STATES) {
      p.see(state, await p.queue.clean(HOUR, 0, state), (await p.queue.clean(0, 3, state)).length);
      p.see(dataOf(await p.queue.getJobs(state)));
    }
  },
  async 'a delayed job is moved, promoted and removed'(p) {
    for (const event of ['waiting', 'removed', 'progress'])
      p.queue.addListener(event, (...args) => p.see(event, ...args));
    const job = await p.queue.add('a', {}, { delay: HOUR, jobId: 'late' });
    await job.changeDelay(5 * HOUR);
    p.see((await p.queue.getJob(job.id)).delay, await p.queue.getDelayedCount(Date.now() + 2 * HOUR));
    await p.queue.updateJobProgress('late', 3);
    for (const method of 'promote promote changeDelay moveToDelayed log remove promote changeDelay log'.split(
      ' ',
    )) {
      await p.attempt(() => job[method](5));
      p.see(await job.getState(), await p.queue.getJob('late'));
    }
    await p.queue.add('b', {}, { delay: HOUR });
    await p.queue.promoteJobs();
    await p.work(1, async () => 1);
  },
  async 'a paused queue keeps its jobs, and obliterate() needs force for an active one'(p) {
    const [started, defaultJobOptions] = [deferred(), { attempts: 4, backoff: 7 }];
    const queue = p.closeLater(new p.lib.Queue(p.queue.name, { ...p.options, defaultJobOptions }));
    await queue.pause();
    const worker = p.worker(() => (started.resolve(), new Promise(() => undefined)));
    await worker.waitUntilReady();
    p.see(await queue.add('a', {}, { attempts: 2 }), await p.queue.isPaused(), await queue.getJobCounts());
    await queue.resume();
    await started.promise;
    p.see(await queue.getActive());
    await p.attempt(() => queue.obliterate());
    await worker.close(true);
    await queue.obliterate({ force: true });
    p.see(await queue.getJobCounts(), await queue.isPaused());
  },
  async 'global limits hold across workers'(p) {
    const { queue } = p;
    p.see(
      await queue.getGlobalConcurrency(),
      await queue.setGlobalConcurrency(1),
      await queue.setGlobalRateLimit(2, 200),
    );
    p.see(await queue.getGlobalConcurrency(), await queue.getGlobalRateLimit());
    await queue.addBulk(Array.from({ length: 5 }, () => ({ name: 'a', data: {} })));
    const [start, done] = [Date.now(), deferred()];
    let [running, left] = [0, 5];
    const processor = async () => {
      p.see((running += 1));
      await sleep(10);
      running -= 1;
      if ((left -= 1) === 0) done.resolve();
    };
    const workers = [1, 2].map(() => p.worker(processor, { concurrency: 3 }, ''));
    await done.promise;
    await Promise.all(workers.map((worker) => worker.close()));
    p.see(
      Date.now() - start >= 290,
      await queue.removeGlobalConcurrency(),
      await queue.removeGlobalRateLimit(),
    );
    p.see(await queue.getGlobalConcurrency(), await queue.getGlobalRateLimit());
  },
  async 'a job that asks to be removed can still fail and be retried'(p) {
    const job = await p.queue.add('a', {}, { removeOnComplete: true, attempts: 2, backoff: HOUR });
    const worker = p.worker(async ({ attemptsMade }) => attemptsMade > 1 || fail());
    await ended(worker, 1);
    for (const change of [() => job.promote(), () => job.retry()]) {
      p.see(await job.getState(), await p.queue.getJob(job.id));
      await Promise.all([ended(worker, 1), change()]);
    }
    p.see(await job.getState());
  },
};

/** SQL keeps the place of a job. */
export const redisScenarios: Record<string, Scenario> = {
  async 'retried and promoted jobs go behind the others'(p) {
    const late = await p.queue.add('late', {}, { delay: HOUR });
    for (const opts of [{}, { removeOnComplete: true }, { priority: 1 }, { priority: 1, jobId: 'last' }])
      await p.queue.add('a', {}, { attempts: 2, ...opts });
    await late.promote();
    await p.work(9, fail);
  },
};

function randomOptions(random: Random): object {
  const choices = {
    jobId: ['a', 'b', 'c', 'd'],
    delay: [HOUR, 2 * HOUR],
    priority: [1, 2, 90, 5_000],
    attempts: [2, 3],
    removeOnComplete: [true, false],
    removeOnFail: [true, false],
    deduplication: [{ id: 'x' }, { id: 'y', ttl: HOUR }, { id: 'z', replace: true }],
  };
  const chosen = Object.entries(choices).filter(() => random.chance(0.35));
  return {
    backoff: HOUR,
    ...Object.fromEntries(chosen.map(([name, values]) => [name, random.pick<unknown>(values)])),
  };
}

/** A promoted or retried job has another place on SQL, so the events are sorted by job. */
async function runReadyJobs(p: Program): Promise<void> {
  await p.queue.resume();
  const [from, ready] = [p.seen.length, await p.queue.getJobCountByTypes('waiting', 'prioritized')];
  if (ready > 0)
    await p.work(ready, async ({ data, attemptsMade }) => (data + attemptsMade) % 3 === 0 || fail());
  p.seen.push(...p.seen.splice(from).sort((a: any, b: any) => a[1].data - b[1].data));
}

export function randomCalls(seed: number, steps: number): Scenario {
  return async (p) => {
    const [random, { queue }] = [new Random(seed), p];
    const jobs = [await queue.add('first', 0)];
    // BullMQ starts its ids again after obliterate(), so an earlier job would stand for a later one.
    let firstKnown = 0;
    const some = () => random.pick(jobs.slice(firstKnown).slice(-8));
    // These calls drop a priority in BullMQ, and keep it here.
    const withoutPriority = (state: 'failed' | 'delayed', call: () => unknown) => async () => {
      for (const job of await queue.getJobs(state)) if (job.priority) await job.remove();
      return call();
    };
    const add = async () => (jobs[jobs.length] = await queue.add('a', jobs.length, randomOptions(random)));
    const entry = (offset: number) => ({
      name: 'b',
      data: jobs.length + offset,
      opts: randomOptions(random),
    });
    let burstData = 100_000;
    /** Makes calls without awaiting them. BullMQ sends each within a turn of the event loop, but not always at once. */
    const burst = async () => {
      const pending: Promise<unknown>[] = [];
      const id = () => random.pick([...'abcd', some().id]);
      const addOne = () => queue.add('c', (burstData += 1), randomOptions(random));
      const choices = [
        addOne,
        addOne,
        addOne,
        () => queue.remove(id()),
        () => queue.remove(id()),
        () => queue.getJob(id()),
        () => queue.getJobCounts(),
        () => some().promote(),
        () => queue.drain(),
        () => queue.removeDeduplicationKey(random.pick([...'xyz'])),
      ];
      while (pending.length < 12) {
        pending.push(
          random
            .pick<() => Promise<unknown>>(choices)()
            .catch((error) => error),
        );
        if (p.isBullMq) await new Promise(setImmediate);
      }
      return Promise.all(pending);
    };
    const calls = Object.entries({
      add,
      addAgain: add,
      burst,
      burstAgain: burst,
      updateData: () => ((job) => job.updateData(job.data + 1_000))(some()),
      addBulk: async () => jobs.push(...(await queue.addBulk([0, 1, 2].map(entry)))),
      work: () => runReadyJobs(p),
      getState: () => some().getState(),
      remove: () => queue.remove(some().id),
      promote: () => some().promote(),
      changeDelay: () => some().changeDelay(3 * HOUR),
      retry: () => some().retry(),
      retryJobs: withoutPriority('failed', () => queue.retryJobs()),
      promoteJobs: withoutPriority('delayed', () => queue.promoteJobs()),
      log: () => some().log('line'),
      clean: async () => (await sleep(2), await queue.clean(0, 0, random.pick(STATES))).length,
      async whole() {
        const method = random.pick(['drain', 'pause', 'obliterate']);
        // BullMQ would leave the id of a removed job until its ttl ends.
        if (method === 'obliterate') await queue.removeDeduplicationKey('y');
        p.see(method, await queue[method]());
        if (method === 'obliterate') firstKnown = jobs.length;
        return add();
      },
    });
    for (let step = 0; step < steps; step += 1) {
      const [name, call] = random.pick(calls);
      p.see(step, name);
      await p.attempt(call);
      p.see(await Promise.all([...'xyz'].map(async (id) => Boolean(await queue.getDeduplicationJobId(id)))));
      p.see(
        await queue.getJobCounts(),
        await queue.isPaused(),
        (await queue.getJobs()).sort((a, b) => a.data - b.data),
      );
    }
  };
}
