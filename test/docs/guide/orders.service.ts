import { Injectable } from '@nestjs/common';
import { JobHandler, OnJobFailed, Queue } from '@kinetis/nestjs-queue';
import { Alerts, Carrier } from './services.js';
import { ShipOrder } from './ship-order.job.js';

// #region example
@Injectable()
export class OrdersService {
  constructor(
    private readonly queue: Queue,
    private readonly carrier: Carrier,
    private readonly alerts: Alerts,
  ) {}

  async confirm(orderId: number): Promise<void> {
    await this.queue.push(new ShipOrder({ orderId }));
  }

  @JobHandler(ShipOrder)
  async ship(job: ShipOrder): Promise<void> {
    await this.carrier.createShipment(job.data.orderId);
  }

  @OnJobFailed(ShipOrder)
  async reportFailure(job: ShipOrder, error: unknown): Promise<void> {
    await this.alerts.send(`Ship order ${job.data.orderId} by hand: ${String(error)}`);
  }
}
// #endregion
