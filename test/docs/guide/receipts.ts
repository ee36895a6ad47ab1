import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { BookOrder, SendReceipt } from './order.jobs.js';

@Injectable()
export class Receipts {
  constructor(private readonly queue: Queue) {}

  async sendLater(order: number): Promise<string> {
    // #region options
    const id = await this.queue.push(new SendReceipt(order), {
      delaySeconds: 60,
      priority: 10,
      metadata: { tenant: 'acme' },
    });
    // #endregion
    return id;
  }

  /** Returns false if a receipt for the order is already queued. */
  async send(order: number): Promise<boolean> {
    const id = await this.queue.push(new SendReceipt(order), { uniqueKey: `receipt-${order}` });
    const isDuplicate = id === null;
    return !isDuplicate;
  }

  async sendMany(first: number, second: number): Promise<(string | null)[]> {
    // #region bulk
    const ids = await this.queue.pushMany([
      new SendReceipt(first),
      { job: new SendReceipt(second), uniqueKey: `receipt-${second}` },
    ]);
    // #endregion
    return ids;
  }

  async bookAndSend(order: number): Promise<string[]> {
    // #region chain
    const ids = await this.queue.chain([new BookOrder(order), new SendReceipt(order)]);
    // #endregion
    return ids;
  }
}
