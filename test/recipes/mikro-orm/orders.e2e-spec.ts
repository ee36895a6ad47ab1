import { Test } from '@nestjs/testing';
import { drain } from '@kinetis/nestjs-queue/testing';
import { expect, it, onTestFinished } from 'vitest';
import { EntityManager } from '@mikro-orm/postgresql';
import { Invoice } from '../src/database/entities.js';
import { AppModule } from '../src/app.module.js';
import { OrdersService } from '../src/orders/orders.service.js';

it('creates one invoice for an order', { timeout: 30_000 }, async () => {
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  onTestFinished(() => app.close());

  const orderId = await app.get(OrdersService).place(4900);
  await drain(app);

  expect(await app.get(EntityManager).fork().count(Invoice, { orderId })).toBe(1);
});
