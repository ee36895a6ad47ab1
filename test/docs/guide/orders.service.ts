import { Injectable } from '@nestjs/common';
import { JobHandler, OnJobFailed, Queue } from '@kinetis/nestjs-queue';
import { Journal } from './journal.js';
import { ShipOrder } from './ship-order.job.js';

@Injectable()
export class OrdersService {
  constructor(
    private readonly queue: Queue,
    private readonly journal: Journal,
  ) {}

  place(order: number): Promise<string> {
    return this.queue.push(new ShipOrder({ order }));
  }

  @JobHandler(ShipOrder)
  ship(job: ShipOrder): void {
    this.journal.write(`order ${job.data.order} shipped`);
  }

  @OnJobFailed(ShipOrder)
  alert(job: ShipOrder, error: unknown): void {
    this.journal.write(`order ${job.data.order} failed: ${String(error)}`);
  }
}
