import { Handle, Job, OnJobFailed } from '@kinetis/nestjs-queue';
import { Alerts, Carrier } from './services.js';

@Job({ queue: 'orders', maxAttempts: 3, backoff: 60 })
export class BookPickup {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(carrier: Carrier): Promise<void> {
    await carrier.createShipment(this.orderId);
  }

  @OnJobFailed()
  async failed(error: unknown, alerts: Alerts): Promise<void> {
    await alerts.send(`Ship order ${this.orderId} by hand: ${String(error)}`);
  }
}
