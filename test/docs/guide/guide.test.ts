// @module-tag no-server
import { Test } from '@nestjs/testing';
import { KinetisQueueModule, memory, Queue } from '@kinetis/nestjs-queue';
import { QueueHealthIndicator } from '@kinetis/nestjs-queue/health';
import { sql } from '@kinetis/nestjs-queue/sql';
import { expect, onTestFinished, test } from 'vitest';
import { HealthModule } from './health.module.js';
import { openOrm } from './open-orm.js';
import { placeOrder } from './place-order.js';

test('the health module reports the connection and the worker', async () => {
  const app = await Test.createTestingModule({
    imports: [
      HealthModule,
      KinetisQueueModule.forRoot({ connections: { default: memory() }, worker: { queues: ['orders'] } }),
    ],
  }).compile();
  onTestFinished(() => app.close());
  await app.init();
  const health = app.select(HealthModule).get(QueueHealthIndicator);
  expect(await health.connectionCheck('queue')).toMatchObject({ queue: { status: 'up' } });
  expect(health.workerCheck('worker')).toMatchObject({ worker: { status: 'up' } });
});

test('a job pushed in a transaction that is rolled back is not there', async () => {
  const orm = await openOrm(':memory:');
  await orm.em.getConnection().execute('create table orders (n integer primary key)');
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: sql({ orm }) } })],
  }).compile();
  try {
    const queue = app.get(Queue);
    await placeOrder(orm.em.fork(), queue, 1);
    expect(await queue.size('orders')).toBe(1);
    await expect(placeOrder(orm.em.fork(), queue, 1)).rejects.toThrow(/unique constraint/i);
    expect(await queue.size('orders')).toBe(1);
  } finally {
    await app.close();
    await orm.close(true);
  }
});

test("MikroORM's schema diff leaves the tables of the queue alone", async () => {
  const orm = await openOrm(':memory:');
  try {
    // Fails where the table is not there.
    await orm.em.getConnection().execute('select count(*) from kinetis_queue_jobs');
    expect(await orm.schema.getUpdateSchemaSQL()).not.toContain('kinetis_queue');
  } finally {
    await orm.close(true);
  }
});
