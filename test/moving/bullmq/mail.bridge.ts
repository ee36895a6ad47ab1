import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { SendWelcome } from './send-welcome.job.js';

/** The fields of BullMQ's `Job` that the bridge reads. */
export interface OldJob {
  readonly id?: string | undefined;
  readonly name: string;
  readonly data: { readonly email: string; readonly plan?: string };
  readonly timestamp: number;
  readonly attemptsMade: number;
  readonly opts: { readonly attempts?: number | undefined; readonly delay?: number | undefined };
}

/** Replaces the old processor and pushes each remaining BullMQ job to Kinetis Queue. */
@Injectable()
export class MailBridge {
  constructor(private readonly queue: Queue) {}

  /** BullMQ completes the job when this method resolves, and keeps the job when it rejects. */
  async process(old: OldJob): Promise<void> {
    // #region forward
    const { attempts = 1, delay = 0 } = old.opts;
    await this.queue.push(jobOf(old), {
      delaySeconds: Math.max(0, old.timestamp + delay - Date.now()) / 1_000,
      maxAttempts: Math.max(1, attempts - old.attemptsMade),
      uniqueKey: `bullmq-mail-${old.id}`, // BullMQ may deliver a job twice
      metadata: { bullmqId: old.id ?? '' },
    });
    // #endregion
  }
}

// #region job-of
/** Chooses the job class by the name that was passed to `queue.add()`. */
function jobOf({ name, data }: OldJob): SendWelcome {
  if (name === 'welcome') return new SendWelcome({ email: data.email, plan: data.plan ?? 'free' });
  throw new Error(`No job class for the name "${name}".`);
}
// #endregion
