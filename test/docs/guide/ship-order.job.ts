import { defineJob } from '@kinetis/nestjs-queue';

export class ShipOrder extends defineJob<{ order: number }>('ship-order', { maxAttempts: 3 }) {}
