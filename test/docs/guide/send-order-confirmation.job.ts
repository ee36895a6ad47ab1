import { Handle, Job } from '@kinetis/nestjs-queue';
import { Mailer } from './services.js';

// #region example
@Job({ name: 'SendOrderMail', queue: 'mail' }) // the former name of the class
export class SendOrderConfirmation {
  constructor(
    readonly orderId: number,
    readonly language: string = 'en', // stored jobs do not have this argument
  ) {}

  @Handle()
  async handle(mailer: Mailer): Promise<void> {
    await mailer.confirmOrder(this.orderId, this.language);
  }
}
// #endregion
