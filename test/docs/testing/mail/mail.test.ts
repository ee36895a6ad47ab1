// @module-tag no-server
import { Test, type TestingModule } from '@nestjs/testing';
import { drain, recordQueues, type RecordedQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { MailModule } from './mail.module.js';
import { Mailer } from './mailer.js';
import { RegistrationsController } from './registrations.controller.js';
import { SendWelcomeEmail } from './send-welcome-email.job.js';

// #region setup
const mailer = { send: vi.fn() };
let app: TestingModule;
let queues: RecordedQueues;

beforeEach(async () => {
  mailer.send.mockReset();
  const builder = Test.createTestingModule({ imports: [MailModule] });
  queues = recordQueues(builder);
  app = await builder.overrideProvider(Mailer).useValue(mailer).compile();
});
afterEach(() => app.close());

test('sends the welcome email', async () => {
  const { outcome } = await runJob(app, new SendWelcomeEmail('ada@example.com'));

  expect(outcome).toBe('acked');
  expect(mailer.send).toHaveBeenCalledWith('ada@example.com', 'Welcome to the shop');
});
// #endregion

test('waits a minute after the second attempt, and gives up after the fifth', async () => {
  mailer.send.mockRejectedValue(new Error('Service unavailable'));
  const job = new SendWelcomeEmail('ada@example.com');

  expect(await runJob(app, job, { attempts: 2 })).toMatchObject({ outcome: 'released', delaySeconds: 60 });
  expect(await runJob(app, job, { attempts: 5 })).toMatchObject({ outcome: 'failed', cause: 'exhausted' });
});

// #region pushed
test('a registration pushes one welcome email', async () => {
  await app.get(RegistrationsController).register('ada@example.com');

  queues
    .pushed(SendWelcomeEmail, { args: { email: 'ada@example.com' } })
    .pushedOn('mail')
    .times(1);
});
// #endregion

test('a registration ends with a mail', async () => {
  await app.get(RegistrationsController).register('ada@example.com');

  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
  expect(mailer.send).toHaveBeenCalledTimes(1);
});
