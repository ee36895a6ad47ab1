import { Injectable } from '@nestjs/common';
import { defineJob, JobHandler } from '@kinetis/nestjs-queue';
import { Mailer } from './mailer.js';

// #region job
export class SendWelcome extends defineJob<{ email: string; plan: string }>('welcome', {
  queue: 'mail',
  maxAttempts: 3,
  backoff: { base: 1, factor: 2 },
}) {}

@Injectable()
export class MailHandlers {
  constructor(private readonly mailer: Mailer) {}

  @JobHandler(SendWelcome)
  async welcome(job: SendWelcome): Promise<void> {
    await this.mailer.welcome(job.data.email, job.data.plan);
  }
}
// #endregion
