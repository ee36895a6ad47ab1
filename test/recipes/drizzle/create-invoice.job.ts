import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { Database } from '../database/database.js';
import { invoices } from '../database/schema.js';

@Job({ queue: 'invoices', maxAttempts: 5, backoff: [10, 60, 300] })
export class CreateInvoice {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(database: Database, delivery: JobDelivery): Promise<void> {
    await database.db.transaction(async (tx) => {
      await tx.insert(invoices).values({ orderId: this.orderId });
      await delivery.complete({ transaction: tx });
    });
  }
}
