// @golevelup/nestjs-rabbitmq in a Nest application. It runs every message that it holds, so its prefetch is the concurrency.
import 'reflect-metadata';
import { setTimeout as pause } from 'node:timers/promises';
import { esmPeer, peer } from '../../peers.mjs';

const { NestFactory } = await esmPeer('@nestjs/core');
const { RabbitMQModule, AmqpConnection } = peer('@golevelup/nestjs-rabbitmq');

export async function open({ url, queue }) {
  class BenchModule {}
  const start = (prefetchCount) =>
    NestFactory.createApplicationContext(
      {
        module: BenchModule,
        imports: [
          RabbitMQModule.forRoot({
            uri: url,
            prefetchCount,
            connectionInitOptions: { wait: true },
            logger: { log() {}, warn() {}, debug() {}, error: console.error },
          }),
        ],
      },
      { logger: ['error'] },
    );
  let app = await start(10);
  let connection = app.get(AmqpConnection);
  await connection.managedChannel.waitForConnect();
  await connection.channel.assertQueue(queue, { durable: true });
  const push = (payload) => connection.publish('', queue, payload, { persistent: true, mandatory: true });
  let subscriber = null;
  return {
    push,
    pushMany: (payloads) => Promise.all(payloads.map(push)),
    async work(concurrency, onJob) {
      await app.close();
      app = await start(concurrency);
      connection = app.get(AmqpConnection);
      subscriber = await connection.createSubscriber(
        async (payload) => void (await onJob(payload)),
        { queue, createQueueIfNotExists: false, queueOptions: { durable: true } },
        'bench',
      );
    },
    async close() {
      // A handler that ends after its channel has closed crashes the process.
      if (subscriber !== null) await connection.cancelConsumer(subscriber.consumerTag).then(() => pause(50));
      await app.close();
    },
  };
}
