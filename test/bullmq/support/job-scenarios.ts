import { sleep } from '../../../lib/internal/time.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { ended, HOUR, type Scenario } from './program.js';

export const fail = async (): Promise<never> => Promise.reject(new TypeError('broken'));
const nested = (levels: number): unknown => (levels === 0 ? 1 : { in: nested(levels - 1) });

/** These do not depend on the order of jobs, and do not read waiting jobs, so they also run on brokers. */
export const jobScenarios: Record<string, Scenario> = {
  async 'any name and data arrive as JSON'(p) {
    const values = [undefined, null, 0, 'a\0b', '\ud83d', [undefined, NaN], { $date: 'x' }, nested(40)];
    const objects = { at: new Date(0), url: new URL('https://example.com'), buffer: Buffer.from('a'), fail };
    const names = ['', 'a', 'mail:send/é 😀', '__proto__', 'x'.repeat(2_000)];
    const worker = p.worker(async () => objects);
    for (const [index, data] of [...values, objects].entries()) {
      const [, { id }] = await Promise.all([ended(worker, 1), p.queue.add(names[index % 5], data)]);
      p.see(await p.queue.getJob(id));
    }
    await p.attempt(() => p.queue.add('a', 1n));
  },
  async 'attempts keep their progress, logs and traces'(p) {
    const job = await p.queue.add(
      'a',
      { n: 1 },
      { attempts: 3, backoff: { type: 'exponential', delay: 10 } },
    );
    const worker = p.worker(async (each) => {
      await each.updateProgress({ step: each.attemptsMade });
      p.see(await each.log(`attempt ${each.attemptsMade}`), await each.isActive());
      return each.attemptsMade < 2 ? fail() : 'done';
    });
    worker.on('failed', (each) => p.see(each.delay));
    await ended(worker, 3);
    p.see(
      job,
      await p.queue.getJob(job.id),
      await job.log('later'),
      await p.queue.getJobLogs(job.id, 1, 2, false),
    );
    p.see(await job.isCompleted(), await p.queue.getJobCounts());
  },
  async 'UnrecoverableError ends the attempts'(p) {
    class Gone extends p.lib.UnrecoverableError {}
    await p.queue.add('a', {}, { attempts: 5 });
    await p.work(1, () => Promise.reject(new Gone('gone')));
    p.see(await p.queue.getFailed(), await p.queue.getJobCounts());
  },
  async 'a custom backoff decides'(p) {
    await p.queue.add('a', {}, { attempts: 5, backoff: { type: 'mine' }, stackTraceLimit: 1 });
    const backoffStrategy = async (...args: unknown[]) => (p.see(...args), args[0] === 1 ? 10 : -1);
    await p.work(2, fail, { settings: { backoffStrategy } });
    p.see(await p.queue.getFailed());
  },
  async 'a delayed or requeued job spends no attempt'(p) {
    await p.queue.add('a', {});
    await p.work(1, async (job, token) => {
      if (job.attemptsStarted === 3) return 'done';
      await (job.attemptsStarted === 1 ? job.moveToDelayed(Date.now() + 30, token) : job.moveToWait(token));
      throw job.attemptsStarted === 1 ? new p.lib.DelayedError() : new p.lib.WaitingError();
    });
    p.see(await p.queue.getCompleted());
  },
  async 'a jobId is taken for as long as its job is kept'(p) {
    const add = async (n: number, opts = {}) =>
      p.see(await p.queue.add('a', n, { jobId: 'one', ...opts }), await p.queue.count());
    for (const processor of [async () => 1, fail]) {
      await add(1);
      await add(2);
      await p.work(1, processor);
      await add(3);
      p.see(await p.queue.getJob('one'), await p.queue.remove('one'), await p.queue.getJob('one'));
    }
    await add(4, { removeOnComplete: true });
    await p.work(1, async () => 1);
    await add(5);
    for (const jobId of ['7', 'a:b:c', 'x'.repeat(300)]) await p.attempt(() => add(6, { jobId }));
  },
  async 'a retried job keeps counting its attempts'(p) {
    const job = await p.queue.add('a', {}, { attempts: 2 });
    const work = (count: number, processor: () => Promise<unknown>) =>
      p.work(count, (each) => (p.see(each.id === job.id, each.attemptsMade), processor()), {}, '');
    await p.attempt(() => job.retry());
    await work(2, fail);
    await p.queue.retryJobs();
    await work(1, fail);
    await job.retry('failed', { resetAttemptsMade: true });
    await work(1, async () => 1);
    await job.retry('completed');
    await work(1, async () => 2);
    p.see((await p.queue.getJob(job.id)).returnvalue, await p.queue.getJobCounts());
  },
  async 'outcomes reach QueueEvents, also those of removed jobs'(p) {
    const events = await p.events();
    const heard: object[] = [];
    for (const name of ['completed', 'failed'])
      events.addListener(name, (args) => heard.push({ ...args, jobId: name }));
    for (const remove of [false, true]) {
      for (const processor of [async () => ({ at: new Date(0) }), fail]) {
        const job = await p.queue.add('a', {}, { removeOnComplete: remove, removeOnFail: remove });
        await p.attempt(() => job.waitUntilFinished(events, 20));
        const waiting = job.waitUntilFinished(events).catch((error) => error);
        await job.getState();
        await p.work(1, processor);
        p.see(await waiting, await job.getState());
        if (!remove) await p.attempt(() => job.waitUntilFinished(events));
      }
    }
    await waitFor('the events', () => heard.length >= 4);
    p.see(heard);
  },
  async 'waitUntilFinished() ignores the failure before a retry'(p) {
    const [events, job] = [await p.events(), await p.queue.add('a', {})];
    const heard = new Promise((resolve) => events.once('failed', resolve));
    await ended(
      p.worker(({ attemptsMade }) => (attemptsMade ? sleep(300) : fail()), {}, ''),
      1,
    );
    // BullMQ ignores that failure only if its event has arrived already.
    if (p.isBullMq) await heard;
    await job.retry();
    p.see(await job.waitUntilFinished(events));
  },
  async 'close() waits for the active job, which cannot be removed'(p) {
    const [started, gate] = [deferred(), deferred()];
    const job = await p.queue.add('a', {}, { removeOnComplete: true });
    const processor = (each) => each.updateProgress(5).then(() => (started.resolve(), gate.promise));
    const worker = p.worker(processor, { autorun: false }, 'active completed closing closed');
    p.see(worker.isRunning());
    const running = worker.run();
    await started.promise;
    p.see(worker.isRunning(), await p.queue.remove(job.id), (await p.queue.getJob(job.id)).progress);
    await p.attempt(() => job.remove());
    await p.attempt(() => worker.run());
    const closing = worker.close();
    p.see(await p.queue.getActiveCount());
    gate.resolve();
    await Promise.all([closing, running, worker.close()]);
    p.see(worker.isRunning(), await p.queue.getJobCounts(), await p.queue.close());
    await p.attempt(() => p.queue.add('a', {}));
  },
  async 'a worker is resized, paused and resumed'(p) {
    const gates: (() => void)[] = [];
    await p.queue.addBulk(Array.from({ length: 6 }, () => ({ name: 'a', data: {} })));
    const worker = p.worker(
      () => new Promise<void>((resolve) => gates.push(resolve)),
      {},
      'paused resumed completed',
    );
    await waitFor('a job', () => gates.length === 1);
    worker.concurrency = 3;
    gates[0]();
    await waitFor('three more', () => gates.length === 4);
    const pausing = worker.pause();
    for (const open of gates) open();
    await pausing;
    p.see(worker.isPaused(), await p.queue.getJobCounts());
    await p.attempt(() => (worker.concurrency = 0));
    await worker.resume();
    await waitFor('the rest', () => gates.length === 6);
  },
  async 'a limiter allows a burst in each window'(p) {
    await p.queue.addBulk(Array.from({ length: 5 }, () => ({ name: 'a', data: {} })));
    await p.work(3, async () => 1, { concurrency: 5, limiter: { max: 3, duration: HOUR } }, '');
    p.see(
      await p.queue.getJobCounts(),
      (await p.queue.getRateLimitTtl(3)) > 0,
      await p.queue.removeRateLimitKey(),
    );
    const start = Date.now();
    await p.work(2, async () => 1, { limiter: { max: 1, duration: 300 } });
    p.see(Date.now() - start >= 295);
  },
  async 'a processor can ask for a rate limit'(p) {
    await p.queue.add('a', {});
    let start = 0;
    const processor = async () => {
      if (start > 0) return Date.now() - start >= 195;
      start = Date.now();
      await p.queue.rateLimit(200);
      throw p.lib.Worker.RateLimitError();
    };
    await p.work(1, processor, { limiter: { max: 100, duration: 1 } });
  },
  async 'finished jobs are kept by count and by age'(p) {
    const worker = p.worker(
      async ({ data }) => (data % 2 ? fail() : data),
      { removeOnFail: { count: 1 } },
      '',
    );
    const run = (n: number, opts: object) => Promise.all([ended(worker, 1), p.queue.add('a', n, opts)]);
    for (let n = 0; n < 7; n += 1) await run(n, { removeOnComplete: 2 });
    p.see(await p.queue.getJobs(['completed', 'failed']));
    await sleep(3_100);
    for (const n of [8, 9]) await run(n, { removeOnComplete: { age: 3 }, removeOnFail: { age: 3 } });
    p.see(await p.queue.getJobs(['completed', 'failed']), await p.queue.getJobCounts());
  },
  async 'deduplication drops, throttles and replaces'(p) {
    const add = (n: number, deduplication: object, delay = 0) =>
      p.queue.add('a', n, { jobId: `j${n}`, deduplication, delay });
    const burst = await Promise.all(
      Array.from({ length: 20 }, () => p.queue.add('a', 0, { deduplication: { id: 'x' } })),
    );
    p.see(new Set(burst.map(({ id }) => id)).size, await add(1, { id: 't', ttl: HOUR }));
    await p.work(2, async () => 1, {}, '');
    p.see(
      await p.queue.getDeduplicationJobId('x'),
      await add(2, { id: 'x' }),
      await add(3, { id: 't', ttl: HOUR }),
    );
    p.see(await p.queue.removeDeduplicationKey('t'), await add(4, { id: 't', ttl: 1 }));
    await sleep(10);
    p.see(await add(5, { id: 't', ttl: 1 }));
    for (const n of [6, 7]) p.see(await add(n, { id: 'd', ttl: HOUR, extend: true, replace: true }, HOUR));
    const twice = [{ jobId: 'twice' }, { jobId: 'twice', deduplication: { id: 'd', replace: true } }];
    p.see(await p.queue.addBulk(twice.map((opts) => ({ name: 'a', data: 8, opts }))));
    p.see(await p.queue.getJobState('j6'), await p.queue.getJobCounts());
    await p.queue.drain(true);
    p.see(await p.queue.getJobCounts(), await p.queue.getDeduplicationJobId('d'));
    await p.queue.obliterate();
    p.see(await p.queue.getJobCounts());
  },
  async 'a scheduler starts at once and ends at its limit'(p) {
    const first = await p.queue.upsertJobScheduler('tick', { every: 100, limit: 3 }, { data: { n: 1 } });
    p.see(first.name, first.data, first.repeatJobKey, await first.getState());
    await p.work(3, async (job) => p.see(job.name, job.data, job.repeatJobKey), {}, '');
    p.see(await p.queue.getJobCounts(), (await p.queue.getJobScheduler('tick')).iterationCount);
  },
  async 'schedulers are listed, replaced and removed'(p) {
    const template = { name: 'report', data: { n: 1 }, opts: { attempts: 2 } };
    await p.queue.upsertJobScheduler('é:b', { pattern: '0 0 1 1 *', startDate: '2090-06-01' });
    const job = await p.queue.upsertJobScheduler('a', { pattern: '0 3 29 2 *', tz: 'Asia/Tokyo' }, template);
    p.see(job.name, await job.getState(), await p.queue.getJobSchedulersCount());
    p.see((await p.queue.getJobSchedulers()).map((each) => ({ ...each, offset: 0 })));
    await p.queue.upsertJobScheduler('a', { pattern: '0 4 29 2 *' });
    p.see((await p.queue.getJobScheduler('a')).next);
    p.see(
      await p.queue.removeJobScheduler('a'),
      await p.queue.removeJobScheduler('a'),
      await p.queue.getJobScheduler('a'),
    );
    await p.queue.obliterate();
    p.see(await p.queue.getJobSchedulers());
  },
  async 'a job is cancelled through its signal, and the error of a listener is reported'(p) {
    await p.queue.add('a', {});
    const worker = p.worker(async (job, _token, signal) => [worker.cancelJob(job.id, 'why'), signal.reason]);
    worker.on('active', () => {
      throw new Error('listener');
    });
    await ended(worker, 1);
  },
};
