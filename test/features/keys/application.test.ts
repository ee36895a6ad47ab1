// @module-tag no-server
import { Test } from '@nestjs/testing';
import { expect, it, onTestFinished } from 'vitest';
import { Handle, Job, KinetisQueueModule, memory, provideJobs, Queue, sync } from '../../../lib/index.js';
import { advanceTime, drain, recordQueues } from '../../../lib/testing.js';

const published: number[] = [];

@Job({ queue: 'posts' })
class Publish {
  constructor(readonly revision: number) {}

  uniqueKey(): string {
    return 'post';
  }

  @Handle()
  async handle(queue: Queue): Promise<void> {
    published.push(this.revision);
    if (this.revision === 0) await queue.push(new Publish(1), { onDuplicate: 'replace' });
  }
}

async function boot(backend = memory(), records = true) {
  published.length = 0;
  const builder = Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend } })],
    providers: provideJobs(Publish),
  });
  const recorded = records ? recordQueues(builder) : null;
  const app = await (await builder.compile()).init();
  onTestFinished(() => app.close());
  return { app, recorded, queue: app.get(Queue) };
}

it('records a replacement at once, also in a transaction, and runs it at its new time', async () => {
  const { app, recorded, queue } = await boot();
  await queue.push(new Publish(1), { delaySeconds: 10 });
  await queue.push(new Publish(2), { onDuplicate: 'replace', delaySeconds: 60, transaction: {} });
  recorded?.pushed(Publish, { args: { revision: 2 }, uniqueKey: 'post', delaySeconds: 60 });
  await (await queue.find('post', Publish))?.reschedule({ delaySeconds: 120 });
  await advanceTime(app, 119);
  expect(await drain(app)).toEqual([]);
  await advanceTime(app, 1);
  await drain(app);
  expect(published).toEqual([2]);
});

it('drains a job that its predecessor pushes with the same key', async () => {
  const { app, queue } = await boot();
  await queue.push(new Publish(0));
  await drain(app);
  expect(published).toEqual([0, 1]);
});

it('joins, finds and removes without a state store, and says that a replacement needs one', async () => {
  const { queue } = await boot(memory(), false);
  const id = await queue.push(new Publish(1));
  expect(await queue.push(new Publish(2), { onDuplicate: 'join' })).toBe(id);
  await expect(queue.push(new Publish(3), { onDuplicate: 'replace' })).rejects.toMatchObject({
    code: 'QUEUE_CONFIGURATION',
  });
  expect(await queue.find('post')).toBeNull();
  expect(await (await queue.find('post', Publish))?.cancel()).toBe(true);
});

it('runs every push at once on sync()', async () => {
  const { queue } = await boot(sync(), false);
  for (const onDuplicate of ['join', 'replace'] as const) await queue.push(new Publish(1), { onDuplicate });
  expect([published, await queue.find('post', Publish)]).toEqual([[1, 1], null]);
});
