import { Handle, Job } from '@kinetis/nestjs-queue';
import { Invoices } from './services.js';

@Job({ queue: 'mail', maxAttempts: 5, backoff: [10, 60, 300] })
export class SendPaymentReminder {
  constructor(
    readonly orderId: number,
    readonly dueAt: Date,
  ) {}

  @Handle()
  async handle(invoices: Invoices): Promise<void> {
    await invoices.remind(this.orderId, this.dueAt);
  }
}
