import { defineJob, Job } from '@kinetis/nestjs-queue';

// #region jobs
@Job({ maxAttempts: 5 })
export class SendInvoice {
  constructor(readonly orderId: number) {}
}

export class RemindCustomer extends defineJob<{ orderId: number; dueAt: Date }>('remind-customer') {}
// #endregion
