// @module-tag no-server
import { Test } from '@nestjs/testing';
import { Handle, Job, JobSteps, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { advanceTime, drain, recordQueues } from '@kinetis/nestjs-queue/testing';
import { expect, test, vi } from 'vitest';
import { Mailer } from './mailer.js';

// #region example
@Job({ queue: 'mail', steps: true })
class AskForReview {
  constructor(readonly email: string) {}

  @Handle()
  async handle(steps: JobSteps, mailer: Mailer): Promise<void> {
    await steps.waitFor('delivered');
    await steps.sleep('try-the-product', { seconds: 3 * 86_400 });
    await steps.run('ask', () => mailer.send(this.email, 'How was your order?'));
  }
}

test('asks for a review three days after the parcel arrives', async () => {
  const builder = Test.createTestingModule({ providers: [Mailer, ...provideJobs(AskForReview)] });
  recordQueues(builder);
  const app = await builder.compile();
  const send = vi.spyOn(app.get(Mailer), 'send').mockResolvedValue();
  const queue = app.get(Queue);

  const job = queue.job(await queue.push(new AskForReview('ada@example.com')));
  await drain(app); // runs until waitFor()

  await job.signal('delivered');
  await drain(app); // runs until sleep()
  expect(send).not.toHaveBeenCalled();

  await advanceTime(app, 3 * 86_400);
  await drain(app); // runs to the end
  expect(send).toHaveBeenCalledTimes(1);
  expect(await job.status()).toMatchObject({ state: 'succeeded' });
  await app.close();
});
// #endregion
