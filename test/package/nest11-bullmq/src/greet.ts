import 'reflect-metadata';
import { once } from 'node:events';
import { type Job, type Queue, useKinetisQueue } from '@kinetis/nestjs-queue/bullmq';
import { redis } from '@kinetis/nestjs-queue/redis';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';

useKinetisQueue(BullModule);

@Processor('mail')
class MailProcessor extends WorkerHost {
  async process(job: Job<{ name: string }>): Promise<string> {
    return `Hello ${job.data.name}`;
  }
}

/** Runs a job and returns its result. The driver and the cron parser are both loaded with `import()`. */
export async function greet(name: string): Promise<string> {
  const connection = redis({ url: process.env.REDIS_URL, prefix: process.env.QUEUE_PREFIX });
  const module = await Test.createTestingModule({
    imports: [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'mail' })],
    providers: [MailProcessor],
  }).compile();
  const app = await module.init();
  try {
    const queue = app.get<Queue>(getQueueToken('mail'));
    const completed = once(app.get(MailProcessor).worker, 'completed');
    await queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
    await queue.add('greet', { name });
    const [, result] = await completed;
    return result;
  } finally {
    await app.close();
  }
}
