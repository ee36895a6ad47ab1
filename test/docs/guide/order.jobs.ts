import { Handle, Job } from '@kinetis/nestjs-queue';
import { Invoices } from './services.js';

@Job({ queue: 'orders' })
export class BookOrder {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(invoices: Invoices): Promise<void> {
    await invoices.create(this.orderId);
  }
}

@Job({ queue: 'mail', maxAttempts: 3 })
export class SendInvoice {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(invoices: Invoices): Promise<void> {
    await invoices.send(this.orderId);
  }
}
