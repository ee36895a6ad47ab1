import { Test } from '@nestjs/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { TestingModule } from '@nestjs/testing';
import { Job, KinetisQueueModule, memory, Queue, QueueConsumer } from '@kinetis/nestjs-queue';
import { operate } from './operate.js';

@Job({ args: ['n'], queue: 'mail' })
class Send {
  constructor(readonly n: number) {}

  handle(): void {}
}

let app: TestingModule;

beforeEach(async () => {
  app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
  }).compile();
});

afterEach(() => app.close());

test('the script shows a failed job with its cause, and retries it', async () => {
  const id = await app.get(Queue).push(new Send(7));
  const consumer = await app.resolve(QueueConsumer);
  const job = await consumer.pop(1, ['mail']);
  if (job === null) throw new Error('Expected the job.');
  expect(await operate(app, 'running', 'mail')).toMatchObject([{ id, class: 'Send' }]);
  await consumer.fail(job, new RangeError('no such address'));
  expect(await operate(app, 'failed', 'mail')).toMatchObject([
    { id, class: 'Send', cause: 'fatal', error: 'RangeError: no such address' },
  ]);
  expect(await operate(app, 'show', 'mail', id)).toContain('"n":7');
  expect(await operate(app, 'retry', 'mail', id)).toBe('retried');
  expect(await operate(app, 'retry-all', 'mail')).toMatchObject({ retried: 0 });
  expect(await operate(app, 'forget', 'mail', id)).toBe(false);
  expect(await operate(app, 'counts', 'mail')).toMatchObject({ ready: 1, failed: 0 });
});

test('the script pauses and resumes a queue, and removes a job that waits', async () => {
  const id = await app.get(Queue).push(new Send(7));
  await operate(app, 'pause', 'mail');
  expect(await operate(app, 'counts', 'mail')).toMatchObject({ paused: true });
  expect(await operate(app, 'queues')).toEqual(['mail']);
  expect(await operate(app, 'remove', 'mail', id)).toBe(true);
  await operate(app, 'resume', 'mail');
  expect(await operate(app, 'counts', 'mail')).toMatchObject({ paused: false, ready: 0 });
  await expect(operate(app, 'explode')).rejects.toThrow('explode');
});
