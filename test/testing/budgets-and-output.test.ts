// @module-tag no-server
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import {
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  sync,
} from '../../lib/index.js';
import { advanceTime, drain, recordQueues, runJob } from '../../lib/testing.js';

const DAY = 86_400;
const limits = { llm: { concurrency: 1, budget: { max: 100, perSeconds: 600 } } };

@Job({ queue: 'llm', track: true, timeoutSeconds: 5 })
class Ask {
  constructor(readonly amounts: number[]) {}

  /** Returns how many seconds ago the job was pushed. */
  @Handle()
  async handle(delivery: JobDelivery): Promise<number> {
    const seconds = Math.floor((Date.now() - delivery.pushedAt.getTime()) / 60_000) * 60;
    for (const amount of this.amounts) {
      await (await delivery.spend(amount)).correct(amount);
      await delivery.write(amount);
    }
    return seconds;
  }
}

async function open(backend, recorded?: object) {
  const builder = Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend } })],
    providers: [...provideJobs(Ask)],
  });
  if (recorded) recordQueues(builder, recorded);
  const app = await builder.compile();
  onTestFinished(() => app.close());
  app.useLogger(false);
  return { app: await app.init(), queue: app.get(Queue) };
}

const agesOf = (outcomes) => outcomes.map(({ status }) => status.result);

test('drain() moves the recorded clock instead of waiting for a budget, and the output can be read', async () => {
  const { app, queue } = await open(memory(), { limits });
  const [id] = await queue.pushMany([new Ask([100, 100, 50]), new Ask([])]);
  expect(agesOf(await drain(app))).toEqual([0, 900]);
  expect(await Array.fromAsync(queue.job(id).output())).toMatchObject([
    { data: 100 },
    { data: 100 },
    { data: 50 },
  ]);
});

test('recorded queues without the limits reject spend()', async () => {
  const { app, queue } = await open(memory(), {});
  await queue.push(new Ask([1]));
  expect(await drain(app)).toMatchObject([{ outcome: 'failed', error: { code: 'INVALID_QUEUE_ARGUMENT' } }]);
});

test('runJob() applies the size of a budget, and does not wait', async () => {
  const { app } = await open(memory({ limits, stateStore: true }));
  expect(await runJob(app, new Ask([100, 100]))).toMatchObject({ outcome: 'acked' });
  expect(await runJob(app, new Ask([101]))).toMatchObject({ outcome: 'failed' });
});

test('sync() has no budget, and keeps no output', async () => {
  const { queue } = await open(sync());
  await queue.push(new Ask([1e9]), { track: false });
  await expect(queue.push(new Ask([-1]), { track: false })).rejects.toMatchObject({
    code: 'INVALID_QUEUE_ARGUMENT',
  });
});

test('advanceTime() ages pushedAt by the time since each push', async () => {
  const { app, queue } = await open(memory(), {});
  await queue.push(new Ask([]));
  await advanceTime(app, 2 * DAY);
  await queue.push(new Ask([]));
  await advanceTime(app, DAY);
  await queue.push(new Ask([]));
  expect(agesOf(await drain(app))).toEqual([3 * DAY, DAY, 0]);
});

test('a handler that reads the time before pushedAt sees the whole age', async () => {
  const { app, queue } = await open(memory(), {});
  await queue.push(new Ask([]));
  await advanceTime(app, DAY);
  let now = Date.now();
  const ticking = vi.spyOn(Date, 'now').mockImplementation(() => ++now);
  onTestFinished(() => ticking.mockRestore());
  expect(agesOf(await drain(app))).toEqual([DAY]);
});

test('a test that also moves Date does not age it twice', async () => {
  const { app, queue } = await open(memory(), {});
  await queue.push(new Ask([]));
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + DAY * 1_000 });
  onTestFinished(() => void vi.useRealTimers());
  await advanceTime(app, DAY);
  expect(agesOf(await drain(app))).toEqual([DAY]);
});

test('runJob({ waitedSeconds }) ages pushedAt', async () => {
  const { app } = await open(memory({ stateStore: true }));
  expect(agesOf([await runJob(app, new Ask([]), { waitedSeconds: 3 * DAY })])).toEqual([3 * DAY]);
});
