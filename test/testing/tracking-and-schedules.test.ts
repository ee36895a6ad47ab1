// @module-tag no-server
import { AssertionError } from 'node:assert';
import type { Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Queue, QueueSchedules } from '../../lib/api/index.js';
import {
  type BackendFactory,
  getQueueToken,
  Handle,
  InvalidQueueArgumentException,
  Job,
  JobCancelledException,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  sync,
} from '../../lib/index.js';
import { sqs } from '../../lib/sqs.js';
import {
  advanceTime,
  drain,
  fireSchedules,
  recordQueues,
  type RecordQueuesOptions,
  runJob,
} from '../../lib/testing.js';

const DAY = 24 * 3_600;

@Job()
class Plain {
  constructor(readonly label = 'plain') {}

  @Handle()
  handle({ schedule, scheduledAt }: JobDelivery): object {
    return { schedule, scheduledAt: scheduledAt?.toISOString() ?? null };
  }
}

@Job({ track: true })
class CancelsItself {
  @Handle()
  async handle(queue: Queue, delivery: JobDelivery): Promise<void> {
    await queue.job(delivery.id).cancel();
  }
}

@Job({ track: true, maxAttempts: 3 })
class Throws {
  @Handle()
  handle(delivery: JobDelivery): void {
    delivery.log('trying');
    throw new Error('no');
  }
}

async function compile(providers: Provider[], use: RecordQueuesOptions | BackendFactory = {}) {
  const isRecorded = typeof use !== 'function';
  const builder = Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: isRecorded ? sync() : use } })],
    providers: [...provideJobs(Plain, CancelsItself, Throws), ...providers],
  });
  const queues = isRecorded ? recordQueues(builder, use) : null;
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  return { app, queues: queues!, queue: app.get(Queue) };
}

function startAt(time: string): void {
  vi.useFakeTimers({ toFake: ['Date'], now: new Date(time) });
  onTestFinished(() => void vi.useRealTimers());
}

const hourly = () => provideSchedules({ name: 'hourly', everySeconds: 3_600, job: () => new Plain() });

test('an application with tracked jobs and schedules boots on recorded queues', async () => {
  const { app, queues } = await compile(hourly());
  await app.init();
  expect(await drain(app, { delayed: true })).toEqual([]);
  queues.nothingPushed();
});

test('a plain job has no status unless recordQueues() tracks every job', async () => {
  for (const track of [false, true]) {
    const { app, queue } = await compile([], { track });
    await queue.push(new Plain());
    const [outcome] = await drain(app);
    expect(outcome && 'status' in outcome).toBe(track);
  }
});

test('drain() reports a job that is cancelled while it runs, and skips one that was cancelled before', async () => {
  const { app, queue } = await compile([]);
  await queue.job(await queue.push(new Throws())).cancel();
  const id = await queue.push(new CancelsItself());
  await queue.push(new Plain());

  expect(await drain(app)).toMatchObject([
    {
      id,
      outcome: 'failed',
      cancelled: true,
      error: expect.any(JobCancelledException),
      status: { state: 'cancelled' },
    },
    { job: 'Plain', outcome: 'acked' },
  ]);
});

test.each([
  ['sync', sync()],
  ['sqs', sqs({ endpoint: 'http://127.0.0.1:1', region: 'us-east-1' })],
])('runJob() counts the attempts of a tracked job on %s from its option', async (_, backend) => {
  const { app } = await compile([], backend);
  expect(await runJob(app, new Throws(), { attempts: 2 })).toMatchObject({
    outcome: 'released',
    status: { state: 'waiting', attempts: 2 },
  });
  expect(await runJob(app, new Throws(), { attempts: 3 })).toMatchObject({
    outcome: 'failed',
    status: { state: 'failed', error: { message: 'no' } },
  });
});

test('runJob() returns the lines that a tracked job logged', async () => {
  const { app } = await compile([]);
  expect((await runJob(app, new Throws(), { attempts: 2 })).log).toMatchObject({
    lines: [{ attempt: 2, text: 'trying' }],
    dropped: 0,
  });
});

test('runJob() can run a job as a schedule would', async () => {
  const { app } = await compile([]);
  const scheduledAt = new Date('2026-01-02T03:00:00Z');
  const { status } = await runJob(app, new Plain(), { schedule: { name: 'nightly', scheduledAt } });
  expect(status?.result).toEqual({ schedule: 'nightly', scheduledAt: scheduledAt.toISOString() });
});

test('advanceTime() fires each due time on the way, even months apart', async () => {
  startAt('2026-01-01T12:00:00Z');
  const monthly = {
    name: 'monthly',
    cron: '0 0 1 */2 *',
    timeZone: 'Europe/Berlin',
    missed: 'skip',
  } as const;
  const { app, queues } = await compile(provideSchedules({ ...monthly, job: () => new Plain() }));

  expect(await advanceTime(app, new Date('2026-02-28T22:59:59Z'))).toEqual([]);
  const ids = await advanceTime(app, new Date('2026-04-30T22:00:00Z'));

  expect(queues.pushed('Plain', { args: { label: 'plain' } }).pushes).toMatchObject([
    { id: ids[0], schedule: 'monthly', scheduledAt: new Date('2026-02-28T23:00:00Z') },
    { id: ids[1], schedule: 'monthly', scheduledAt: new Date('2026-04-30T22:00:00Z') },
  ]);
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }, { outcome: 'acked' }]);
});

test('advanceTime() ends delays and the retention of a status', async () => {
  const { app, queue } = await compile([]);
  const id = await queue.push(new Plain(), { delaySeconds: 60, track: true });
  await advanceTime(app, 59);
  expect(await drain(app)).toEqual([]);
  await advanceTime(app, 1);
  expect(await drain(app)).toMatchObject([{ id, status: { state: 'succeeded' } }]);
  await advanceTime(app, DAY);
  expect(await queue.job(id).status()).toBeNull();
});

test('a run-time schedule fires on a connection from the environment, until clear() forgets it', async () => {
  const builder = Test.createTestingModule({ imports: [KinetisQueueModule.forRoot()] });
  const queues = recordQueues(builder, { connections: ['ledger'] });
  const app = await builder.compile();
  onTestFinished(() => app.close());
  const schedules = await app.resolve<QueueSchedules>(getQueueToken('ledger', QueueSchedules));
  await schedules.upsert('digest', { everySeconds: 60, job: new Plain('digest') });

  await advanceTime(app, 180);
  expect(queues.pushed(Plain, { connection: 'ledger' }).times(3).jobs[0]).toEqual(new Plain('digest'));

  await queues.clear();
  expect(await advanceTime(app, 180)).toEqual([]);
});

test('advanceTime() throws the error of a schedule', async () => {
  const error = new Error('no job');
  let isBroken = false;
  const job = (): Plain => {
    if (isBroken) throw error;
    return new Plain();
  };
  const { app } = await compile(provideSchedules({ name: 'broken', everySeconds: 1, job }));
  isBroken = true;
  await expect(advanceTime(app, 1)).rejects.toBe(error);
});

test('advanceTime() rejects an invalid time, and too many jobs', async () => {
  const { app } = await compile(hourly());
  for (const time of [-1, Infinity, NaN, new Date(NaN), new Date(0)])
    await expect(advanceTime(app, time)).rejects.toThrow(InvalidQueueArgumentException);
  await expect(advanceTime(app, DAY, { maxJobs: 5 })).rejects.toThrow(AssertionError);
});

test('on a backend with its own clock, only fireSchedules() works', async () => {
  let nowMs = Date.now();
  const { app } = await compile(hourly(), memory({ stateStore: true, clock: { now: () => nowMs } }));
  await expect(advanceTime(app, 1)).rejects.toThrow(InvalidQueueArgumentException);
  expect(await fireSchedules(app)).toEqual([]);
  nowMs += 5 * 3_600_000;
  const ids = await fireSchedules(app);
  expect(ids).toHaveLength(1);
  expect(await drain(app)).toMatchObject([{ id: ids[0], outcome: 'acked' }]);
});
