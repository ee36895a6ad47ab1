import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { DataSource } from 'typeorm';
import { Order } from '../database/entities.js';
import { CreateInvoice } from './create-invoice.job.js';

@Injectable()
export class OrdersService {
  constructor(
    private readonly dataSource: DataSource,
    private readonly queue: Queue,
  ) {}

  place(cents: number): Promise<number> {
    return this.dataSource.transaction(async (manager) => {
      const order = await manager.save(Order, { cents });
      await this.queue.push(new CreateInvoice(order.id), { transaction: manager });
      return order.id;
    });
  }
}
