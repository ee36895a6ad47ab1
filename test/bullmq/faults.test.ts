// @module-tag no-server
import { once } from 'node:events';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import { ConnectionFailed, connectQueue, memory, OutcomeUnknown, ServerRefused } from '../../lib/index.js';
import { DeadlineExceeded } from '../../lib/internal/deadline.js';
import { sleep } from '../../lib/internal/time.js';
import { deferred } from '../support/eventually.js';
import { type Interceptor, wrap } from '../support/feature-fixture.js';
import { never, slow } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';
import { openServer } from './support/server.js';

useVirtualTime();

const KINDS = [{ removeOnComplete: true }, {}, { jobId: 'one' }, { deduplication: { id: 'one' } }];
const dataOf = async (queue: Queue) => (await queue.getWaiting()).map(({ data }) => data);

function outageOf(ms: number): Interceptor {
  const until = Date.now() + ms;
  return (_, call) => (Date.now() < until ? Promise.reject(new ConnectionFailed('Down.')) : call());
}

describe('in an outage', () => {
  test('the calls of two Queue objects wait, and keep their order', async () => {
    const process = (await openServer())(outageOf(500));
    const [first, second, calls] = [process.queue(), process.queue(), [] as unknown[]];
    for (const [data, opts] of KINDS.entries()) await sleep(calls.push(first.add('a', data, opts)));
    await Promise.all([
      ...calls,
      second.remove('one'),
      first.add('a', 4, { jobId: 'one' }),
      second.add('a', 5),
    ]);
    expect(await dataOf(first)).toEqual([0, 1, 3, 4, 5]);
  });

  test('the waiting calls are bounded, and give up together', async () => {
    const queue = (await openServer())(outageOf(65_000)).queue();
    const calls = [queue.add('a', 1), queue.drain(), queue.add('a', 2)].map((call) =>
      call.catch((error) => error),
    );
    await once(queue, 'error');
    const many = Array.from({ length: 50_000 }, () => ({ name: 'a', data: {} }));
    await expect(queue.addBulk(many)).rejects.toThrow(ServerRefused);
    vi.advanceTimersByTime(61_000);
    for (const error of await Promise.all(calls)) expect(error).toBeInstanceOf(ConnectionFailed);
  });

  test.for(KINDS)('jobs with %j are stored once if a request or its reply is lost', async (opts) => {
    for (const isApplied of [true, false]) {
      let stores = 0;
      const queue = (await openServer())(async (name, call, [jobs]) => {
        if (name !== 'store' || (stores += 1) > 1) return call();
        if (isApplied) await call();
        return jobs.map(() => ({ status: 'unknown', error: new OutcomeUnknown('No reply.') }));
      }).queue();
      await Promise.all([opts, KINDS[0], KINDS[0], KINDS[0]].map((each, data) => queue.add('a', data, each)));
      expect(await dataOf(queue)).toEqual([0, 1, 2, 3]);
    }
  });
});

test('a slow upsert does not make the next job of its scheduler start early', async () => {
  const start = await openServer();
  const queue = start(async (name, call) => (name === 'removeJob' && (await sleep(500)), call())).queue();
  const dueAt = Date.now() + 1_500;
  for (const data of ['old', 'new'])
    await queue.upsertJobScheduler('a', { every: 60_000, startDate: dueAt }, { data });
  const [job] = await once(
    start().worker(async () => Date.now()),
    'completed',
  );
  expect(job.data).toBe('new');
  expect(job.returnvalue).toBeGreaterThanOrEqual(dueAt);
});

test('with a separate store, a retried completed job runs once although a request of the retry arrives late', async () => {
  const [jobs, state] = await Promise.all(
    [{ stateStore: 'state' }, {}].map((each) => memory(each)({ warn() {} })),
  );
  let [delaysStore, lateRequest, runs] = [false, undefined, 0];
  const intercept: Interceptor = async (name, call) => {
    if (name !== 'store' || !delaysStore) return call();
    [delaysStore, lateRequest] = [false, call];
    return [{ status: 'unknown', error: new OutcomeUnknown('No reply.') }];
  };
  const connection = { default: () => wrap(jobs, {}, intercept), state: () => state };
  const queue = new Queue('mail', { connection }).on('error', () => undefined);
  const worker = new Worker('mail', async () => void (runs += 1), { connection }).on(
    'error',
    () => undefined,
  );
  const [job] = await Promise.all([queue.add('a', {}, { jobId: 'one' }), once(worker, 'completed')]);
  delaysStore = true;
  await job.retry('completed');
  await sleep(1_000);
  await lateRequest();
  await sleep(1_000);
  await Promise.all([worker.close(), queue.close()]);
  expect(runs).toBe(2);
});

describe('after a lost reply', () => {
  /** Runs a program once for each of its writes, whose reply is then lost. */
  async function atEachWrite(program: (process, arm: () => void) => Promise<void>) {
    for (let [nth, left] = [1, 0]; left <= 0; nth += 1) {
      left = Infinity;
      const process = (await openServer())(async (name, call) => {
        const [reply, error] = [await call(), new OutcomeUnknown('No reply.')];
        if (!/write|store|remove|clear|resched/.test(name) || (left -= 1) !== 0) return reply;
        return Array.isArray(reply) ? reply.map(() => ({ status: 'unknown', error })) : Promise.reject(error);
      });
      await program(process, () => (left = nth));
    }
  }

  test.for(['remove', 'drain'])('%s() frees a deduplication id, and add() takes it', (method) =>
    atEachWrite(async (process, arm) => {
      const queue = process.queue();
      const add = (data) => queue.add('a', data, { deduplication: { id: 'one', ttl: 60_000 } });
      const { id } = await add(1);
      arm();
      await queue[method](id);
      for (const data of [2, 3]) await add(data);
      expect(await dataOf(queue)).toEqual([2]);
    }),
  );

  test('the lines of a log are stored once and in order', () =>
    atEachWrite(async (process, arm) => {
      const queue = process.queue();
      const { id } = await queue.add('a', {});
      const worker = process.worker(async (job) => {
        arm();
        for (const line of 'abc') await sleep(2, void job.log(line));
      });
      await new Promise((resolve) => worker.once('completed', resolve));
      expect((await queue.getJobLogs(id)).logs).toEqual([...'abc']);
    }));

  test.for([true, undefined])(
    'a job that timed out is not sent again if it or a worker removes it',
    async (removeOnComplete) => {
      const error = new OutcomeUnknown('Late.', { cause: new DeadlineExceeded(1) });
      const store = vi.fn(async () => [{ status: 'unknown', error }]);
      const process = (await openServer())((name, call) => (name === 'store' ? store() : call()));
      if (!removeOnComplete)
        await process.worker(vi.fn(), { removeOnComplete: { count: 0 } }).waitUntilReady();
      await expect(process.queue().add('a', {}, { removeOnComplete })).rejects.toBe(error);
      expect(store).toHaveBeenCalledOnce();
    },
  );

  test('changeDelay() rejects if its job has run meanwhile', async () => {
    const [start, outage] = [await openServer(), outageOf(200)];
    const queue = start((name, call) => (name === 'rescheduleJob' ? outage(name, call) : call())).queue();
    const job = await queue.add('a', {}, { delay: 50 });
    start().worker(async () => 1);
    await expect(job.changeDelay(60_000)).rejects.toMatchObject({ code: -3 });
  });
});

test('an add passes a slow read and a slow promoteJobs(), which leaves its job alone', async () => {
  const queue = (await openServer())(slow(2_000, (name) => name === 'rescheduleJob')).queue();
  const add = (data) => queue.add('a', data, { delay: 60_000 });
  await add(1);
  const earlier = Promise.all([queue.promoteJobs(), queue.count()]);
  expect(await Promise.race([earlier, add(2)])).toMatchObject({ data: 2 });
  expect(await dataOf(queue)).toEqual([1]);
});

test('an invalid job does not fail the others of its request', async () => {
  const queue = (await openServer())().queue();
  const calls = [{}, { note: 'x'.repeat(70_000) }, {}].map((opts, data) => queue.add('a', data, opts));
  expect((await Promise.allSettled(calls)).map(({ status }) => status)).toEqual([
    'fulfilled',
    'rejected',
    'fulfilled',
  ]);
  expect(await dataOf(queue)).toEqual([0, 2]);
});

test('a jobId that has failed runs once, although one of its producers is slow', async () => {
  const start = await openServer();
  const [near, far, processor] = [
    start().queue(),
    start(slow(20, () => true)).queue(),
    vi.fn().mockRejectedValue(new Error('No.')),
  ];
  start().worker(processor);
  const delays = [0, 10, 30, 50, 70];
  for (const ms of delays) {
    const add = (queue) => queue.add('a', ms, { jobId: `j${ms}`, removeOnComplete: true });
    await Promise.all([add(far), sleep(ms).then(() => add(near))]);
  }
  await sleep(100);
  expect(processor.mock.calls.map(([{ data }]) => data)).toEqual(delays);
});

test('a success is emitted by the next worker if its own has crashed before the ack', async () => {
  const [start, crashed] = [await openServer(), deferred()];
  await start().queue().add('a', {});
  let isDead = false;
  start((name, call) =>
    isDead || name === 'settle' ? (crashed.resolve((isDead = true)), never) : call(),
  ).worker(async () => 1);
  await crashed.promise;
  vi.advanceTimersByTime(100_000);
  expect(
    (
      await once(
        start().worker(async () => 2),
        'completed',
      )
    )[1],
  ).toBe(1);
});

test('no job is active once pause() has resolved', async () => {
  const start = await openServer();
  const queue = start().queue();
  await queue.addBulk(Array.from({ length: 20 }, () => ({ name: 'a', data: {} })));
  const worker = start(slow(40, (name) => /reserve|settle/.test(name))).worker(() => sleep(10), {
    concurrency: 4,
  });
  await once(worker, 'completed');
  await worker.pause();
  expect(await queue.getActiveCount()).toBe(0);
});

test('the job of keepLastIfActive runs although the worker of the active one crashes at its end', async () => {
  const [start, crashed] = [await openServer(), deferred()];
  const queue = start().queue();
  const add = (data) => queue.add('a', data, { deduplication: { id: 'one', keepLastIfActive: true } });
  let isDead = false;
  await add(1);
  start(async (name, call) => {
    const reply = await (isDead ? never : call());
    if (name === 'settle') crashed.resolve((isDead = true));
    return reply;
  }).worker(() => add(2).then(() => null));
  await crashed.promise;
  const [job] = await once(
    start().worker(async () => 1),
    'completed',
  );
  expect(job.data).toBe(2);
});

test('the events of a job keep their order if its producer is slower than its worker', async () => {
  const start = await openServer();
  const [events, heard] = [start().events(), [] as string[]];
  for (const name of ['waiting', 'active', 'completed']) events.on(name, () => heard.push(name));
  await Promise.all([
    events.waitUntilReady(),
    start()
      .worker(async () => 1)
      .waitUntilReady(),
  ]);
  await start(slow(10, () => true))
    .queue()
    .add('a', {});
  await once(events, 'completed');
  expect(heard).toEqual(['waiting', 'active', 'completed']);
});

test('the native tools show the log of a processor', async () => {
  const process = (await openServer())();
  const { id } = await process.queue().add('a', {});
  await once(
    process.worker(async (job) => void job.log('sent')),
    'completed',
  );
  const client = await connectQueue(process.connection, { logger: false });
  for (const { log } of [await client.queue.job(id).details(), (await client.admin.explain(id)).job])
    expect(log.lines).toMatchObject([{ attempt: 1, text: 'sent' }]);
  await client.close();
});

test('an unsupported call in a processor warns once, even if its error is caught', async () => {
  const process = (await openServer())();
  const warning = vi.spyOn(globalThis.process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warning.mockRestore());
  await process.queue().add('a', {});
  await once(
    process.worker((job) => Promise.allSettled([job.extendLock(), job.extendLock()])),
    'completed',
  );
  expect(warning.mock.calls.filter(([message]) => message.includes('extendLock'))).toHaveLength(1);
});
