import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { Database } from '../database/database.js';
import { orders } from '../database/schema.js';
import { CreateInvoice } from './create-invoice.job.js';

@Injectable()
export class OrdersService {
  constructor(
    private readonly database: Database,
    private readonly queue: Queue,
  ) {}

  place(cents: number): Promise<number> {
    return this.database.db.transaction(async (tx) => {
      const [order] = await tx.insert(orders).values({ cents }).returning();
      await this.queue.push(new CreateInvoice(order.id), { transaction: tx });
      return order.id;
    });
  }
}
