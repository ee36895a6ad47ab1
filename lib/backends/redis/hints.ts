import type { Redis } from 'ioredis';
import { NotificationThrottle, type Notifier } from '../../internal/notifier.js';
import type { Wire } from './wire.js';

/** A subscription may be lost unseen, with a connection that is half open or was cut in mid-word. */
const RENEWED_AFTER_MS = 10_000;
const TRIED_AGAIN_AFTER_MS = 1_000;
const RESTARTED_AFTER_MS = 250;

/**
 * Tells waiting workers of other processes about work, and hears of theirs, on a channel. The first hint of a queue
 * goes at once; those of the next moments become one. A hint may be lost, and then costs the pause.
 */
export class Hints {
  private readonly pace: NotificationThrottle;
  private isListening = false;
  private subscriber: Redis | undefined;
  private restart: NodeJS.Timeout | undefined;
  private closed = false;
  /** On the monotonic clock of this process. */
  private renewsAt = 0;

  constructor(
    private readonly wire: Wire,
    private readonly notifier: Notifier,
    readonly channel: string,
  ) {
    this.pace = new NotificationThrottle((queue) => wire.send('publish', [channel, queue]), 2);
  }

  /** Call when somebody waits for work. Listens from the first call on; nobody waits for that. */
  listen(): void {
    if (this.closed) return;
    if (!this.isListening) void this.startListening();
    // A connection that does not reply to this is destroyed and replaced.
    if (this.subscriber?.status === 'ready' && performance.now() >= this.renewsAt)
      this.subscribe(this.subscriber);
  }

  /** Call after a failover. The subscriber may be connected to the old master, which hears of no more pushes. */
  reconnect(): void {
    if (this.subscriber?.status === 'ready') this.subscriber.disconnect(true);
  }

  /** Call after work was stored. */
  tell(queue: string): void {
    this.pace.notify(queue);
  }

  /** Whether the caller is to send the hint by himself, now, with what he stores; if not, he tells of it afterwards. */
  claim(queue: string): boolean {
    return this.pace.claim([queue]).has(queue);
  }

  /** Sends what is due, and stops to listen. */
  async close(): Promise<void> {
    this.closed = true;
    clearTimeout(this.restart);
    this.subscriber?.disconnect();
    await this.pace.close();
  }

  private async startListening(): Promise<void> {
    this.isListening = true;
    const subscriber = await this.wire.another().catch(() => undefined);
    if (subscriber === undefined || this.closed) return this.restartSoon();
    this.subscriber = subscriber;
    subscriber.on('error', () => undefined);
    subscriber.on('message', (_channel: string, queue: string) => this.notifier.notify(queue));
    subscriber.on('ready', () => this.subscribe(subscriber));
    subscriber.once('end', () => this.restartSoon());
    subscriber.connect().catch(() => undefined);
  }

  private restartSoon(): void {
    if (!this.closed) this.restart = setTimeout(() => void this.startListening(), RESTARTED_AFTER_MS).unref();
  }

  private subscribe(subscriber: Redis): void {
    this.renewsAt = performance.now() + RENEWED_AFTER_MS;
    subscriber.subscribe(this.channel).then(
      // Before somebody listened hints may have been missed.
      () => this.notifier.notifyAll(),
      // The server was away, or forbids it.
      () => (this.renewsAt = performance.now() + TRIED_AGAIN_AFTER_MS),
    );
  }
}
