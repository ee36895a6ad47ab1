import { Injectable, Scope } from '@nestjs/common';
import { JobDelivery } from '@kinetis/nestjs-queue';
import { OnQueuedEvent, QueuedEvent } from '@kinetis/nestjs-queue/event-emitter';
import { Mailer } from './mailer.js';

/** The worker creates one instance per delivery. */
@Injectable({ scope: Scope.REQUEST })
export class Audit {
  constructor(
    private readonly mailer: Mailer,
    private readonly delivery: JobDelivery,
  ) {}

  /** The event's values are not sent, because no parameter takes them. */
  @OnQueuedEvent('user.*', { queue: 'audit' })
  async record({ name }: QueuedEvent): Promise<void> {
    await this.mailer.send('audit@example.org', `${name}, attempt ${this.delivery.attempts}`);
  }
}
