// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { defineJob, Queue } from '@kinetis/nestjs-queue';
import { recordQueues } from '@kinetis/nestjs-queue/testing';
import { test } from 'vitest';

class SendInvoice extends defineJob<{ orderId: number; paidAt: Date }>('invoice') {}

@Injectable()
class OrdersService {
  constructor(private readonly queue: Queue) {}

  async pay(orderId: number): Promise<void> {
    await this.queue.push(new SendInvoice({ orderId, paidAt: new Date() }));
  }
}

test('a paid order gets an invoice', async () => {
  const builder = Test.createTestingModule({ providers: [OrdersService] });
  const queues = recordQueues(builder);
  const module = await builder.compile();

  await module.get(OrdersService).pay(4711);

  queues.pushed(SendInvoice, { data: { orderId: 4711 } });
});
