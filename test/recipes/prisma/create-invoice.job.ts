import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { PrismaService } from '../database/prisma.service.js';

@Job({ queue: 'invoices', maxAttempts: 5, backoff: [10, 60, 300] })
export class CreateInvoice {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(prisma: PrismaService, delivery: JobDelivery): Promise<void> {
    await prisma.$transaction(async (tx) => {
      await tx.invoice.create({ data: { orderId: this.orderId } });
      await delivery.complete({ transaction: tx });
    });
  }
}
