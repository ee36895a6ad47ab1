// @module-tag no-server
import { Test } from '@nestjs/testing';
import { Handle, Job, provideJobs, provideSchedules } from '@kinetis/nestjs-queue';
import { advanceTime, drain, recordQueues } from '@kinetis/nestjs-queue/testing';
import { expect, test } from 'vitest';
import { Mailer } from './mailer.js';

@Job({ queue: 'mail' })
class SendSalesReport {
  @Handle()
  async handle(mailer: Mailer): Promise<void> {
    await mailer.send('sales@example.com', "Yesterday's sales");
  }
}

test('the sales report is sent every night at 03:00', async () => {
  const builder = Test.createTestingModule({
    providers: [
      Mailer,
      ...provideJobs(SendSalesReport),
      ...provideSchedules({ name: 'sales-report', cron: '0 3 * * *', job: () => new SendSalesReport() }),
    ],
  });
  const queues = recordQueues(builder);
  const app = await builder.compile();

  await advanceTime(app, 2 * 86_400);

  queues
    .pushed(SendSalesReport)
    .with((_, push) => push.scheduledAt?.getUTCHours() === 3)
    .times(2);
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }, { outcome: 'acked' }]);
  await app.close();
});
