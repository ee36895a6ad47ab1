import type { Redis } from 'ioredis';
import { NotificationThrottle, Notifier } from '../../internal/notifier.js';
import { Standby } from '../../internal/standby.js';
import type { RedisConnection } from './connection.js';

/** A subscription can be lost unnoticed, for example with a half-open connection, so it is renewed this often at most. */
const RENEW_MS = 10_000;
const RETRY_MS = 1_000;
const RESTART_MS = 250;

/** Wakes the idle workers of all processes when a queue has new jobs. A lost notification delays a job until the next poll. */
export class Notifications {
  /** Wakes the workers of this process. */
  readonly local = new Notifier();
  /** Wakes the workers of other processes. */
  readonly remote: NotificationThrottle;
  readonly channel: string;
  /** How often an idle worker polls, in case it missed a notification. */
  readonly pollMs: number;
  readonly #connection: RedisConnection;
  readonly #standby = new Standby((queue) => this.local.notify(queue));
  #subscriber: Redis | undefined;
  #restartTimer: NodeJS.Timeout | undefined;
  #renewAt = 0;
  #isListening = false;
  #isClosed = false;

  constructor(connection: RedisConnection, channel: string, pollMs: number) {
    this.pollMs = pollMs;
    this.#connection = connection;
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

  /** Returns the argument that scripts/parts/claim.lua reads, which is empty unless one of the queues was notified. */
  claimOf(queues: readonly string[]): string {
    const claim = this.#standby.claimOf(queues);
    return claim === null ? '' : `${this.pollMs} ${this.channel} ${claim}`;
  }

  /** Starts to listen in the background, or renews the subscription. Call it before each wait. */
  listen(): void {
    if (this.#isClosed) return;
    if (!this.#isListening) void this.#startListening();
    // A connection that does not reply to this is destroyed and replaced.
    if (this.#subscriber?.status === 'ready' && performance.now() >= this.#renewAt)
      this.#subscribe(this.#subscriber);
  }

  /** Call after a failover. The subscriber may be connected to the old master, which gets no more pushes. */
  reconnect(): void {
    if (this.#subscriber?.status === 'ready') this.#subscriber.disconnect(true);
  }

  /** Ends every wait, stops listening, and sends the notifications that were held back. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.local.close();
    this.#standby.close();
    clearTimeout(this.#restartTimer);
    this.#subscriber?.disconnect();
    await this.remote.close();
  }

  async #startListening(): Promise<void> {
    this.#isListening = true;
    const subscriber = await this.#connection.newSubscriber().catch(() => undefined);
    if (subscriber === undefined || this.#isClosed) return this.#restartSoon();
    this.#subscriber = subscriber;
    subscriber.on('error', () => undefined);
    subscriber.on('message', (_channel: string, message: string) => this.#standby.receive(message));
    subscriber.on('ready', () => this.#subscribe(subscriber));
    subscriber.once('end', () => this.#restartSoon());
    subscriber.connect().catch(() => undefined);
  }

  #restartSoon(): void {
    if (!this.#isClosed)
      this.#restartTimer = setTimeout(() => void this.#startListening(), RESTART_MS).unref();
  }

  #subscribe(subscriber: Redis): void {
    this.#renewAt = performance.now() + Math.max(RENEW_MS, this.pollMs);
    subscriber.subscribe(this.channel).then(
      // Notifications may have been missed until now.
      () => this.local.notifyAll(),
      // The server is down, or forbids the subscription.
      () => (this.#renewAt = performance.now() + RETRY_MS),
    );
  }
}
