import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { EntityManager } from '@mikro-orm/postgresql';
import { Invoice } from '../database/entities.js';

@Job({ queue: 'invoices', maxAttempts: 5, backoff: [10, 60, 300] })
export class CreateInvoice {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(em: EntityManager, delivery: JobDelivery): Promise<void> {
    await em.transactional(async (tx) => {
      tx.create(Invoice, { orderId: this.orderId });
      await tx.flush();
      await delivery.complete({ transaction: tx });
    });
  }
}
