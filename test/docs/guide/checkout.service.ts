import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { BookOrder, SendInvoice } from './order.jobs.js';
import { SendPaymentReminder } from './send-payment-reminder.job.js';

@Injectable()
export class CheckoutService {
  constructor(private readonly queue: Queue) {}

  async billLater(orderId: number, dueAt: Date): Promise<void> {
    // #region delay
    // In 15 minutes, so that the customer can still change the order.
    await this.queue.push(new SendInvoice(orderId), { delaySeconds: 15 * 60 });

    // When the payment is due.
    await this.queue.push(new SendPaymentReminder(orderId, dueAt), { runAt: dueAt });
    // #endregion
  }

  async billFirst(orderId: number): Promise<void> {
    // A customer is waiting for this invoice, so it goes ahead of the monthly ones.
    await this.queue.push(new SendInvoice(orderId), { priority: 10 });
  }

  async billAll(orderIds: number[]): Promise<(string | null)[]> {
    // #region bulk
    const ids = await this.queue.pushMany(
      orderIds.map((orderId) => ({ job: new SendInvoice(orderId), uniqueKey: `invoice-${orderId}` })),
      { maxAttempts: 10 },
    );
    // #endregion
    return ids;
  }

  async bookAndBill(orderId: number): Promise<string[]> {
    // #region chain
    const ids = await this.queue.chain([new BookOrder(orderId), new SendInvoice(orderId)]);
    // #endregion
    return ids;
  }
}
