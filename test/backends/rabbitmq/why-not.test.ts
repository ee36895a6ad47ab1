// @module-tag no-server
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { expect, it, onTestFinished } from 'vitest';
import { ClearableQueue, Queue, QueueAdmin } from '../../../lib/api/index.js';
import { KinetisQueueModule } from '../../../lib/index.js';
import { rabbitmq, type RabbitMqOptions } from '../../../lib/rabbitmq.js';
import { connectionCounter } from '../../support/network/connection-counter.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

/** Returns a queue whose broker is never contacted, because each call is rejected first. */
async function queueOf(options: RabbitMqOptions): Promise<Queue> {
  const url = `amqp://${(await connectionCounter()).host}`;
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: rabbitmq({ url, ...options }) } })],
  })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  return app.get(Queue);
}

function naming(code: string, option: string): object {
  return { code, message: expect.stringContaining(option) };
}

it('a priority on a quorum queue is rejected, and the error names queueType', async () => {
  const queue = await queueOf({ queueType: 'quorum' });
  const push = queue.push(new LabelledJob('a'), { priority: 5 });
  await expect(push).rejects.toMatchObject(naming('INVALID_QUEUE_ARGUMENT', 'queueType'));
});

it('a priority on a queue without levels is rejected, and the error names maxPriority', async () => {
  const queue = await queueOf({ maxPriority: 0 });
  const push = queue.push(new LabelledJob('a'), { priority: 5 });
  await expect(push).rejects.toMatchObject(naming('INVALID_QUEUE_ARGUMENT', 'maxPriority'));
});

it('clearing a queue with hold delays is rejected, and the error names the ladder', async () => {
  const queue = await queueOf({ delays: 'hold' });
  expect(() => new ClearableQueue(queue)).toThrow(
    expect.objectContaining(naming('QUEUE_NOT_CLEARABLE', 'ladder')),
  );
  const ladder = await queueOf({});
  expect(() => new ClearableQueue(ladder)).not.toThrow();
});

it('clearing by age is rejected, and the error names what works', async () => {
  const clearing = new ClearableQueue(await queueOf({})).clear('mail', { olderThanSeconds: 60 });
  await expect(clearing).rejects.toMatchObject(naming('QUEUE_NOT_CLEARABLE', 'state'));
});

it('QueueAdmin.failed is rejected when failed jobs are not kept, and the error names failedJobs', async () => {
  const queue = await queueOf({ failedJobs: false });
  expect(() => new QueueAdmin(queue).failed).toThrow(
    expect.objectContaining(naming('QUEUE_NOT_ADMINISTRABLE', 'failedJobs')),
  );
});
