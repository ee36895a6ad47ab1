// @module-tag no-server
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import { storedSchedulerOf } from '../../lib/bullmq/schedulers/stored-scheduler.js';
import { memory } from '../../lib/index.js';
import { PLAIN } from '../support/feature-fixture.js';
import { ended, HOUR } from './support/program.js';

const START = Date.UTC(2040, 0);
const HOURLY = { pattern: '0 * * * *', tz: 'UTC' };
const NAME = 'bullmq/mail/a';
const idAt = (hours: number) => `repeat:a:${START + hours * HOUR}`;

describe.for(['its own', 'a separate'])('a scheduler on a backend with %s state store', (kind) => {
  async function setUp() {
    vi.useFakeTimers({ toFake: ['Date'], now: START });
    onTestFinished(() => void vi.useRealTimers());
    const connection =
      kind === 'its own' ? memory() : { default: memory({ stateStore: 'state' }), state: memory() };
    const queue = new Queue('mail', { connection });
    onTestFinished(() => queue.close());
    const store = await queue.withStore((each) => each);
    return {
      queue,
      store,
      schedules: store.client.schedules,
      /** Runs the timers a few seconds after this hour, and returns the number of unfinished jobs. */
      async countAt(hours: number): Promise<number> {
        vi.setSystemTime(START + hours * HOUR + 10_000);
        await Promise.all((await store.connection.timers.poll(() => undefined)).started);
        return queue.count();
      },
      async work(processor = async (_job: unknown): Promise<unknown> => null): Promise<void> {
        const worker = new Worker('mail', processor, { connection });
        await ended(worker, 1);
        await worker.close();
      },
    };
  }

  test('has one waiting job while no worker runs, and an upsert keeps that run', async () => {
    const { queue, countAt, work } = await setUp();
    await queue.upsertJobScheduler('a', HOURLY);
    expect([await countAt(1), await countAt(2), await countAt(3)]).toEqual([1, 1, 1]);
    await queue.upsertJobScheduler('a', HOURLY, { data: 2 });
    await work();
    expect(await queue.getCompleted()).toMatchObject([{ id: idAt(1), data: 2 }]);
    expect(await queue.getDelayed()).toMatchObject([{ id: idAt(4) }]);
  });

  test.for([
    [
      { ...HOURLY, limit: 1 },
      { ...HOURLY, limit: 9 },
    ],
    [{ ...HOURLY, limit: 1 }, HOURLY],
    [
      { ...HOURLY, endDate: START + 1.5 * HOUR },
      { ...HOURLY, endDate: START + 99 * HOUR },
    ],
    [{ every: HOUR, endDate: START + 0.5 * HOUR }, { every: HOUR }],
    [
      { every: HOUR, limit: 1 },
      { every: HOUR, limit: 9 },
    ],
  ])('continues with its next due time if it has ended and is extended: %j', async ([before, after]) => {
    const { queue, countAt, work } = await setUp();
    await queue.upsertJobScheduler('a', before);
    await countAt(1);
    await work();
    expect(await countAt(5)).toBe(0);
    expect(await queue.upsertJobScheduler('a', after)).toMatchObject({ id: idAt(6) });
    expect(await queue.getJobCounts('waiting', 'delayed')).toMatchObject({ waiting: 0, delayed: 1 });
  });

  test('stops and continues with its native schedule', async () => {
    const { queue, schedules, countAt, work } = await setUp();
    await queue.upsertJobScheduler('a', HOURLY);
    expect(await schedules.get(NAME)).toMatchObject({ nextRunAt: new Date(START + HOUR), lastRunAt: null });
    await schedules.pause(NAME);
    await queue.upsertJobScheduler('a', HOURLY);
    expect(await queue.count()).toBe(0);
    await schedules.resume(NAME);
    expect(await countAt(1)).toBe(1);
    await work();
    expect(await queue.getDelayed()).toMatchObject([{ id: idAt(2) }]);
    await schedules.remove(NAME);
    expect(await countAt(2)).toBe(0);
  });

  test('keeps its due time if an upsert fails after it has removed the next job', async () => {
    const { queue, store, countAt } = await setUp();
    await queue.upsertJobScheduler('a', { ...HOURLY, limit: 1 });
    vi.spyOn(store.statuses.client.commits, 'write').mockRejectedValueOnce(new Error('crash'));
    await expect(queue.upsertJobScheduler('a', { ...HOURLY, limit: 1 })).rejects.toThrow('crash');
    expect([await countAt(0), await countAt(1)]).toEqual([0, 1]);
  });

  test('carries on from a schedule that has not pushed ahead, such as an imported one', async () => {
    const { queue, schedules, countAt, work } = await setUp();
    const { name, options } = storedSchedulerOf('mail', { id: 'a', repeat: HOURLY });
    await schedules.upsert(name, options);
    await countAt(1);
    await work(async ({ opts }) => [opts.repeat.count, opts.prevMillis]);
    expect(await queue.getCompleted()).toMatchObject([{ returnvalue: [1, START + HOUR] }]);
    expect(await queue.getDelayed()).toMatchObject([{ id: idAt(2), opts: { repeat: { count: 2 } } }]);
  });

  test('adds one next job for a run that is delivered again', async () => {
    const { queue, work } = await setUp();
    await queue.upsertJobScheduler('a', { every: HOUR });
    await work(async (job) => job.attemptsStarted === 1 && job.moveToWait());
    expect(await queue.getDelayed()).toMatchObject([{ id: idAt(1) }]);
  });

  test('keeps its next job if a repair overtakes the push', async () => {
    const { queue, store, countAt } = await setUp();
    const backend = Object.assign(store.connection.backend, PLAIN);
    const push = vi.spyOn(backend, 'store').mockImplementationOnce(async (jobs) => {
      await backend.store(jobs);
      return backend.store(jobs);
    });
    await queue.upsertJobScheduler('a', HOURLY);
    expect(push).toHaveBeenCalled();
    expect(await countAt(1)).toBe(1);
  });

  test('keeps a promoted job ready through a drain', async () => {
    const { queue } = await setUp();
    await (await queue.upsertJobScheduler('a', HOURLY)).promote();
    await queue.drain();
    expect(await queue.getWaiting()).toMatchObject([{ id: idAt(1) }]);
  });

  test.for([
    ['an unchanged upsert', [1], ['1 at 2']],
    ['a changed upsert', [2], ['2 at 1', '2 at 2']],
    ['a changed and an unchanged upsert', [2, 2], ['2 at 1', '2 at 2']],
    ['two changed upserts', [2, 3], ['3 at 1', '3 at 2']],
  ] as const)('runs each due time once after %s during a promoted run', async ([, upserts, expected]) => {
    const { queue, countAt, work } = await setUp();
    const upsert = (data: number) => queue.upsertJobScheduler('a', HOURLY, { data });
    await (await upsert(1)).promote();
    await work(async () => {
      for (const data of upserts) await upsert(data);
    });
    const runs: string[] = [];
    for (const hours of [1, 2]) {
      await countAt(hours);
      // As at the start of an application, before and after the job has run.
      await upsert(upserts.at(-1));
      if ((await queue.getWaitingCount()) > 0)
        await work(async ({ data, opts }) => runs.push(`${data} at ${(opts.prevMillis - START) / HOUR}`));
      await upsert(upserts.at(-1));
      expect(await queue.getJobCounts('waiting', 'delayed')).toMatchObject({ waiting: 0, delayed: 1 });
    }
    expect(runs).toEqual(expected);
  });

  test('tells the job of a changed upsert from the promoted one, and repeats no time that has come', async () => {
    const { queue, countAt, work } = await setUp();
    const promoted = await queue.upsertJobScheduler('a', HOURLY, { data: 1 });
    await promoted.promote();
    await work();
    const changed = await queue.upsertJobScheduler('a', HOURLY, { data: 2 });
    expect([await promoted.getState(), await changed.getState()]).toEqual(['completed', 'delayed']);
    await expect(queue.remove(changed.id)).rejects.toThrow(Error);
    await countAt(1);
    await work();
    expect(await queue.upsertJobScheduler('a', HOURLY, { data: 3 })).toMatchObject({ id: idAt(2) });
  });

  test('leaves no status of the jobs that it has replaced', async () => {
    const { queue, store } = await setUp();
    for (const data of [1, 2, 3]) await queue.upsertJobScheduler('a', HOURLY, { data });
    await queue.removeJobScheduler('a');
    expect((await store.statuses.list(store.statuses.groupOf('mail', 'cancelled'), 10)).views).toEqual([]);
  });
});
