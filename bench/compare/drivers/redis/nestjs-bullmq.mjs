// BullMQ keeping its jobs in a Nest application, to compare memory. It uses the same copy of Nest as our driver.
import 'reflect-metadata';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { NestFactory } from '@nestjs/core';

export async function open({ redis: connection }) {
  function application(providers) {
    class BenchModule {}
    const imports = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'bench' })];
    return NestFactory.createApplicationContext(
      { module: BenchModule, imports, providers },
      { logger: false },
    );
  }

  let app = await application([]);
  const queue = app.get(getQueueToken('bench'));
  await queue.waitUntilReady();
  return {
    pushMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: 'invoice', data }))),
    async work(concurrency, onJob) {
      class Invoices extends WorkerHost {
        async process(job) {
          return onJob(job.data);
        }
      }
      Processor('bench', { concurrency })(Invoices);
      await app.close();
      app = await application([Invoices]);
    },
    close: () => app.close(),
  };
}
