import { defineJob } from '@kinetis/nestjs-queue';

export class ShipOrder extends defineJob<{ orderId: number }>('ship-order', {
  queue: 'orders',
  maxAttempts: 3,
  backoff: 60,
}) {}
