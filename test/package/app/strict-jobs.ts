// This file is only compiled. It shows that an application can augment the installed declarations.
import { defineJob, type Queue } from '@kinetis/nestjs-queue';
import type { Greet, Greeter } from './greet.job.js';

declare module '@kinetis/nestjs-queue' {
  interface QueueTypes {
    strictJobs: true;
    otherJobs: Listed;
  }
}

class Listed {
  constructor(readonly id: number) {}
}
class Defined extends defineJob<number>('defined') {}

export async function pushAll(queue: Queue, greet: Greet, greeter: Greeter): Promise<void> {
  await queue.pushMany([greet, new Listed(1), new Defined(1)]);
  // @ts-expect-error A service is not a job.
  await queue.push(greeter);
}
