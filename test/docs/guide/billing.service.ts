import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { SendInvoice } from './order.jobs.js';

// #region example
@Injectable()
export class BillingService {
  constructor(private readonly queue: Queue) {}

  async resendInvoice(orderId: number, userId: string): Promise<string> {
    return await this.queue.push(new SendInvoice(orderId), { metadata: { requestedBy: userId } });
  }
}
// #endregion
