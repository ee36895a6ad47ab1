import { Handle, Job } from '@kinetis/nestjs-queue';
import { Mailer } from './mailer.js';

@Job({ queue: 'mail', maxAttempts: 5, backoff: [10, 60, 300] })
export class SendWelcomeEmail {
  constructor(readonly email: string) {}

  @Handle()
  async handle(mailer: Mailer): Promise<void> {
    await mailer.send(this.email, 'Welcome to the shop');
  }
}
