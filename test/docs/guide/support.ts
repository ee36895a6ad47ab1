import { Injectable } from '@nestjs/common';
import { ClearableQueue, QueueAdmin } from '@kinetis/nestjs-queue';

@Injectable()
export class Support {
  constructor(
    private readonly admin: QueueAdmin,
    private readonly clearable: ClearableQueue,
  ) {}

  /** Retries the newest failed jobs of a queue that ran out of attempts. */
  async retryExhausted(queue: string): Promise<void> {
    // #region failed
    const { jobs } = await this.admin.failed.list({ queue, limit: 20 });
    for (const { id, failure } of jobs) {
      if (failure.cause === 'exhausted') await this.admin.failed.retry(id, { queue });
    }
    // #endregion
  }

  /** Makes delayed jobs ready now. */
  async hurry(queue: string): Promise<void> {
    const { jobs } = await this.admin.browse.list({ queue, state: 'delayed' });
    for (const { id } of jobs) await this.admin.browse.promote(queue, id);
  }

  async discardAll(queue: string): Promise<number> {
    // #region pause
    await this.admin.pause(queue); // QueueAdmin
    const deleted = await this.clearable.clear(queue); // ClearableQueue
    await this.admin.resume(queue);
    // #endregion
    return deleted;
  }
}
