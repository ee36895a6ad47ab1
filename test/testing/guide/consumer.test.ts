import { Test } from '@nestjs/testing';
import { KinetisQueueModule, memory, Queue, QueueConsumer } from '@kinetis/nestjs-queue';
import { expect, onTestFinished, test } from 'vitest';
import { SendWelcome } from './send-welcome.job.js';

test('QueueConsumer fetches a pushed job without running it', async () => {
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
  }).compile();
  onTestFinished(() => app.close());
  await app.get(Queue).push(new SendWelcome('ada@example.com', 'token', new Date()));

  // #region consume
  const consumer = await app.resolve(QueueConsumer); // transient, so get() does not work
  const job = await consumer.pop(5, ['mail']);
  expect(job).toMatchObject({ class: 'SendWelcome', args: { email: 'ada@example.com' } });
  if (job !== null) await consumer.ack(job);
  // #endregion
});
