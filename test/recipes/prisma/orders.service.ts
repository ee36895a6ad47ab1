import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { PrismaService } from '../database/prisma.service.js';
import { CreateInvoice } from './create-invoice.job.js';

@Injectable()
export class OrdersService {
  constructor(
    private readonly prisma: PrismaService,
    private readonly queue: Queue,
  ) {}

  place(cents: number): Promise<number> {
    return this.prisma.$transaction(async (tx) => {
      const order = await tx.order.create({ data: { cents } });
      await this.queue.push(new CreateInvoice(order.id), { transaction: tx });
      return order.id;
    });
  }
}
