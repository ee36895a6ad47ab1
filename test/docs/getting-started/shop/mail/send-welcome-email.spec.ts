import { Test, type TestingModule } from '@nestjs/testing';
import { drain, recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { MailModule } from './mail.module.js';
import { Mailer } from './mailer.js';
import { RegistrationsController } from './registrations.controller.js';
import { SendWelcomeEmail } from './send-welcome-email.job.js';

describe('SendWelcomeEmail', () => {
  let app: TestingModule;

  beforeEach(async () => {
    const builder = Test.createTestingModule({ imports: [MailModule] });
    recordQueues(builder);
    app = await builder.compile();
  });

  afterEach(() => app.close());

  it('welcomes a customer who registers', async () => {
    const send = vi.spyOn(app.get(Mailer), 'send').mockResolvedValue();

    await app.get(RegistrationsController).register('ada@example.com');
    await drain(app);

    expect(send).toHaveBeenCalledWith('ada@example.com', 'Welcome to the shop');
  });

  it('is retried after 10 seconds if the mail provider is down', async () => {
    vi.spyOn(app.get(Mailer), 'send').mockRejectedValue(new Error('Service unavailable'));

    const result = await runJob(app, new SendWelcomeEmail('ada@example.com'));

    expect(result).toMatchObject({ outcome: 'released', delaySeconds: 10 });
  });
});
