import { Handle, Job, JobDelivery, Queue } from '@kinetis/nestjs-queue';
import { TenantDatabase } from './tenant-database.js';

@Job({ queue: 'invoices' })
export class ArchiveInvoice {
  constructor(readonly invoiceId: number) {}

  @Handle()
  async handle(database: TenantDatabase): Promise<void> {
    await database.knex('invoices').where({ id: this.invoiceId }).update({ archived: true });
  }
}

/** Fails once and pushes another job, so the tenant has to survive both. */
@Job({ queue: 'invoices', maxAttempts: 2 })
export class SendInvoice {
  constructor(readonly invoiceId: number) {}

  @Handle()
  async handle(database: TenantDatabase, queue: Queue, delivery: JobDelivery): Promise<void> {
    if (delivery.attempts === 1) throw new Error('The mail server is busy.');
    await database.knex('invoices').insert({ id: this.invoiceId });
    await queue.push(new ArchiveInvoice(this.invoiceId));
  }
}
