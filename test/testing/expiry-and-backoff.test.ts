// @module-tag no-server
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import {
  Job,
  JobExpiredException,
  KinetisQueueModule,
  OnJobFailed,
  provideJobs,
  Queue,
  QueueSchedules,
  sync,
} from '../../lib/index.js';
import { advanceTime, drain, recordQueues, runJob } from '../../lib/testing.js';

const failures: unknown[] = [];

@Job({ expiresInSeconds: 60 })
class SendCode {
  constructor(readonly throws = false) {}

  handle(): void {
    if (this.throws) throw new Error('no');
  }

  @OnJobFailed()
  failed(error: unknown): void {
    failures.push(error);
  }
}

async function compile() {
  const builder = Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: sync() } })],
    providers: provideJobs(SendCode),
  });
  const queues = recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  failures.length = 0;
  return { app, queues, queue: app.get(Queue) };
}

const EXPIRED = { outcome: 'failed', cause: 'fatal', error: expect.any(JobExpiredException) };
const ACKED = { outcome: 'acked' };

test('a recorded push is matched on its backoff and expiry', async () => {
  const { queues, queue } = await compile();
  await queue.push(new SendCode(), { backoff: { base: 2 } });
  await queue.push(new SendCode(), { expiresInSeconds: null });
  queues.pushed(SendCode, { backoff: { base: 2, max: undefined }, expiresInSeconds: 60 });
  queues.pushed(SendCode, { backoff: null, expiresInSeconds: null });
  expect(() => queues.pushed(SendCode, { backoff: { base: 3 } })).toThrow(/backoff/);
  expect(() => queues.pushed(SendCode, { expiresInSeconds: 61 })).toThrow(/expiresInSeconds/);
});

test('a job expires by the recorded clock, and @OnJobFailed() is called', async () => {
  const { app, queue } = await compile();
  await queue.push(new SendCode());
  await advanceTime(app, 61);
  await queue.push(new SendCode());
  expect(await drain(app)).toMatchObject([EXPIRED, ACKED]);
  expect(failures).toEqual([EXPIRED.error]);
});

test('the next step of a chain counts from the recorded clock', async () => {
  const { app, queue } = await compile();
  await advanceTime(app, 1_000);
  await queue.chain([new SendCode(), { job: new SendCode(), delaySeconds: 100 }]);
  expect(await drain(app, { delayed: true })).toMatchObject([ACKED, ACKED]);
});

test('a job that is replaced or rescheduled counts from its new due time', async () => {
  const { app, queue } = await compile();
  await advanceTime(app, 1_000);
  await queue.push(new SendCode(), { uniqueKey: 'a', onDuplicate: 'replace' });
  const id = await queue.push(new SendCode(), { track: true });
  await advanceTime(app, 100);
  await queue.push(new SendCode(), { uniqueKey: 'a', onDuplicate: 'replace' });
  await queue.job(id).reschedule({ delaySeconds: 100 });
  expect(await drain(app, { delayed: true })).toMatchObject([ACKED, ACKED]);
});

test('each job of a schedule counts from its own due time, and has the backoff', async () => {
  const { app } = await compile();
  const options = { everySeconds: 3_600, expiresInSeconds: 600, maxAttempts: 2, backoff: 5 };
  await (await app.resolve(QueueSchedules)).upsert('hourly', { job: new SendCode(true), ...options });
  await advanceTime(app, 2 * 3_600 + 599);
  expect(await drain(app)).toMatchObject([EXPIRED, { outcome: 'released', delaySeconds: 5 }]);
});

test('runJob() honours both options', async () => {
  const { app } = await compile();
  expect(await runJob(app, new SendCode(), { waitedSeconds: 60 })).toMatchObject(ACKED);
  expect(await runJob(app, new SendCode(), { waitedSeconds: 2, expiresInSeconds: 1 })).toMatchObject(EXPIRED);
  expect(await runJob(app, new SendCode(), { waitedSeconds: 61, attempts: 2 })).toMatchObject(ACKED);
  expect(
    await runJob(app, new SendCode(true), { maxAttempts: 3, attempts: 2, backoff: [1, 9] }),
  ).toMatchObject({ delaySeconds: 9 });
});
