import { NotificationThrottle } from '../../internal/notifier.js';
import type { RedisConnection } from './connection.js';
import { Subscription } from './subscription.js';
import { Waits } from './waits.js';

/** Wakes the idle workers of all processes when a queue has new jobs. A lost notification delays a job until the next poll. */
export class Notifications {
  /** Wakes the workers of this process. */
  readonly local: Waits;
  /** Wakes the workers of other processes. */
  readonly remote: NotificationThrottle;
  readonly channel: string;
  /** How often an idle worker polls, in case it missed a notification. */
  readonly pollMs: number;
  readonly subscription: Subscription;

  constructor(connection: RedisConnection, channel: string, pollMs: number) {
    this.pollMs = pollMs;
    this.local = new Waits(channel, pollMs);
    this.subscription = new Subscription(connection, {
      channel,
      pollMs,
      onMessage: (message) => this.local.receive(message),
      onSubscribed: (database) => this.local.subscribed(database),
    });
    this.channel = channel;
    this.remote = new NotificationThrottle((queue) => connection.send('publish', [channel, queue]), 2);
  }

  notify(queue: string): void {
    this.local.notify(queue);
    this.remote.notify(queue);
  }

  /** Whether idle workers must be notified of a job, because it is due before their next poll. */
  isDueSoon({ delaySeconds }: { readonly delaySeconds: number }): boolean {
    return delaySeconds * 1_000 < this.pollMs;
  }

  /** Ends every wait, stops listening, and sends the notifications that were held back. */
  async close(): Promise<void> {
    this.local.wakeAll();
    this.subscription.close();
    await this.remote.close();
  }
}
