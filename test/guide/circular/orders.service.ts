import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { Journal } from '../journal.js';
// oxlint-disable-next-line import/no-cycle -- the cycle is what this example shows
import { ShipOrder } from './ship-order.job.js';

@Injectable()
export class OrdersService {
  constructor(
    private readonly queue: Queue,
    private readonly journal: Journal,
  ) {}

  place(order: number): Promise<string> {
    return this.queue.push(new ShipOrder(order));
  }

  ship(order: number): void {
    this.journal.write(`order ${order} shipped`);
  }
}
