import type { Redis } from 'ioredis';
import type { RedisConnection } from './connection.js';

/** A subscription can be lost unnoticed, for example with a half-open connection, so it is renewed this often at most. */
const RENEW_MS = 10_000;
const RETRY_MS = 1_000;
const RESTART_MS = 250;

interface SubscriptionOptions {
  readonly channel: string;
  readonly pollMs: number;
  onMessage(message: string): void;
  /** Messages may have been missed until now. */
  onSubscribed(database: number): void;
  /** The server is down, or forbids the subscription. */
  onError?(error: unknown): void;
}

/** Listens to one channel over a connection of its own, which is replaced when it fails. */
export class Subscription {
  readonly #connection: RedisConnection;
  readonly #options: SubscriptionOptions;
  #subscriber: Redis | undefined;
  #restartTimer: NodeJS.Timeout | undefined;
  #renewAt = 0;
  #isListening = false;
  #isClosed = false;

  constructor(connection: RedisConnection, options: SubscriptionOptions) {
    this.#connection = connection;
    this.#options = options;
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

  close(): void {
    this.#isClosed = true;
    this.#connection.replicaWatch.subscriptions.delete(this);
    clearTimeout(this.#restartTimer);
    this.#subscriber?.disconnect();
  }

  async #startListening(): Promise<void> {
    this.#isListening = true;
    const subscriber = await this.#connection.newSubscriber().catch(() => undefined);
    if (subscriber === undefined || this.#isClosed) return this.#restartSoon();
    this.#subscriber = subscriber;
    this.#connection.replicaWatch.subscriptions.add(this);
    subscriber.on('error', () => undefined);
    subscriber.on('message', (_channel: string, message: string) => this.#options.onMessage(message));
    subscriber.on('ready', () => this.#subscribe(subscriber));
    subscriber.once('end', () => this.#restartSoon());
    subscriber.connect().catch(() => undefined);
  }

  #restartSoon(): void {
    if (!this.#isClosed)
      this.#restartTimer = setTimeout(() => void this.#startListening(), RESTART_MS).unref();
  }

  #subscribe(subscriber: Redis): void {
    const { channel, pollMs, onSubscribed, onError } = this.#options;
    this.#renewAt = performance.now() + Math.max(RENEW_MS, pollMs);
    subscriber.subscribe(channel).then(
      () => onSubscribed(subscriber.options.db ?? 0),
      (error: unknown) => {
        this.#renewAt = performance.now() + RETRY_MS;
        onError?.(error);
      },
    );
  }
}
