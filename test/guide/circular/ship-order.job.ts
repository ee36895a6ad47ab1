import { forwardRef } from '@nestjs/common';
import { Job } from '@kinetis/nestjs-queue';
// oxlint-disable-next-line import/no-cycle -- the cycle is what this example shows
import { OrdersService } from './orders.service.js';

// #region job
@Job({ inject: [forwardRef(() => OrdersService)] })
export class ShipOrder {
  constructor(readonly order: number) {}

  // No @Handle() here: it would make the compiler reference OrdersService too early.
  handle(orders: OrdersService): void {
    orders.ship(this.order);
  }
}
// #endregion
