import { Handle, Job } from '@kinetis/nestjs-queue';
import { Mailer } from './mailer.js';

// #region job
@Job({ queue: 'mail', maxAttempts: 3, backoff: { base: 1, factor: 2 } })
export class SendWelcome {
  constructor(
    readonly email: string,
    readonly plan: string,
  ) {}

  @Handle()
  async handle(mailer: Mailer): Promise<void> {
    await mailer.welcome(this.email, this.plan);
  }
}
// #endregion
