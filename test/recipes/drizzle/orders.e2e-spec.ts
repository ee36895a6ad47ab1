import { Test } from '@nestjs/testing';
import { drain } from '@kinetis/nestjs-queue/testing';
import { expect, it, onTestFinished } from 'vitest';
import { eq } from 'drizzle-orm';
import { Database } from '../src/database/database.js';
import { invoices } from '../src/database/schema.js';
import { AppModule } from '../src/app.module.js';
import { OrdersService } from '../src/orders/orders.service.js';

it('creates one invoice for an order', { timeout: 30_000 }, async () => {
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  onTestFinished(() => app.close());

  const orderId = await app.get(OrdersService).place(4900);
  await drain(app);

  expect(await app.get(Database).db.$count(invoices, eq(invoices.orderId, orderId))).toBe(1);
});
