import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { DataSource } from 'typeorm';
import { Invoice } from '../database/entities.js';

@Job({ queue: 'invoices', maxAttempts: 5, backoff: [10, 60, 300] })
export class CreateInvoice {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(dataSource: DataSource, delivery: JobDelivery): Promise<void> {
    await dataSource.transaction(async (manager) => {
      await manager.insert(Invoice, { orderId: this.orderId });
      await delivery.complete({ transaction: manager });
    });
  }
}
