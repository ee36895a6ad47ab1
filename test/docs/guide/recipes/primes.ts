import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { Injectable } from '@nestjs/common';
import { defineJob, JobDelivery, JobHandler } from '@kinetis/nestjs-queue';

export class CheckPrime extends defineJob<{ number: bigint }, boolean>('check-prime', {
  queue: 'cpu',
  timeoutSeconds: 60,
}) {}

@Injectable()
export class Primes {
  private readonly idle: Worker[] = [];

  @JobHandler(CheckPrime)
  async check(job: CheckPrime, { signal }: JobDelivery): Promise<boolean> {
    const thread = this.idle.pop() ?? new Worker(new URL('./primes.thread.js', import.meta.url));
    try {
      thread.postMessage(job.data.number);
      const [isPrime] = await once(thread, 'message', { signal });
      this.idle.push(thread);
      return isPrime;
    } catch (error) {
      // After an abort, a late error of the thread must not crash the process.
      await thread.on('error', () => {}).terminate();
      throw error;
    }
  }

  async onModuleDestroy(): Promise<void> {
    await Promise.all(this.idle.map((thread) => thread.terminate()));
  }
}
