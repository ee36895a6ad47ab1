import { forwardRef, Inject } from '@nestjs/common';
import { Handle, Job } from '@kinetis/nestjs-queue';
// oxlint-disable-next-line import/no-cycle -- the cycle is what this example shows
import { OrdersService } from './orders.service.js';

// #region job
@Job()
export class ShipOrder {
  constructor(readonly order: number) {}

  @Handle()
  handle(@Inject(forwardRef(() => OrdersService)) orders: InstanceType<typeof OrdersService>): void {
    orders.ship(this.order);
  }
}
// #endregion
