import { Injectable } from '@nestjs/common';
import { QueueAdmin } from '@kinetis/nestjs-queue';

@Injectable()
export class Support {
  constructor(private readonly admin: QueueAdmin) {}

  async retryExhausted(queue: string): Promise<void> {
    const { jobs } = await this.admin.failed.list({ queue, limit: 20 });
    for (const { id, failure } of jobs) {
      if (failure.cause === 'exhausted') await this.admin.failed.retry(id, { queue });
    }
  }
}
