import { setTimeout as sleep } from 'node:timers/promises';
import { Handle, Job, JobDelivery, Sensitive } from '@kinetis/nestjs-queue';

/** Pretends to call a tenant's server. The order number decides how long that takes, and how it ends. */
@Job({ queue: 'webhooks', maxAttempts: 3, backoff: 2 })
export class DeliverWebhook {
  constructor(
    readonly order: number,
    @Sensitive() readonly signingKey: string,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<{ status: number }> {
    delivery.log(`Posting order ${this.order} to ${delivery.group}`);
    await sleep(150 + (this.order % 10) ** 3 * 2, undefined, { signal: delivery.signal });
    if (this.order % 23 === 0) throw new Error(`Order ${this.order} got HTTP 410 Gone`);
    if (this.order % 13 === 0 || (this.order % 7 === 0 && delivery.attempts === 1))
      throw new Error(`Order ${this.order} got HTTP 503 Service Unavailable`);
    return { status: 200 };
  }
}

/** Pretends to work on a file, and reports its progress. */
@Job({ queue: 'videos' })
export class ProcessVideo {
  constructor(
    readonly file: string,
    readonly seconds: number,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    if (!this.file.endsWith('.mp4')) throw new Error('The format is not supported');
    for (let second = 1; second <= this.seconds; second += 1) {
      await sleep(1_000, undefined, { signal: delivery.signal });
      await delivery.progress(Math.round((100 * second) / this.seconds));
    }
  }
}
