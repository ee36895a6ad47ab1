// @module-tag no-server
import { Test } from '@nestjs/testing';
import { KinetisQueueModule, memory, Queue, QueueConsumer } from '@kinetis/nestjs-queue';
import { expect, onTestFinished, test } from 'vitest';
import { SendWelcomeEmail } from './send-welcome-email.job.js';

test('QueueConsumer fetches a pushed job without running it', async () => {
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
  }).compile();
  onTestFinished(() => app.close());
  await app.get(Queue).push(new SendWelcomeEmail('ada@example.com'));

  // #region consume
  const consumer = await app.resolve(QueueConsumer); // transient, so get() does not work
  const job = await consumer.pop(5, ['mail']);
  expect(job).toMatchObject({ class: 'SendWelcomeEmail', args: { email: 'ada@example.com' } });
  if (job !== null) await consumer.ack(job);
  // #endregion
});
