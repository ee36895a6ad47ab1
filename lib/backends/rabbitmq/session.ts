import type { ChannelModel } from 'amqplib';
import { endsWithin } from '../../internal/deadline.js';
import { responds } from '../../internal/freeze.js';
import { closeChannel, openChannel, PassiveChannel } from './channels.js';
import { Declarations } from './declarations.js';
import { DeliveryChannel } from './delivery-channel.js';
import { PublishChannel } from './publish-channel.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';

export interface OpenSocket {
  readonly client: ChannelModel;
  /** Destroys the socket. amqplib then closes the channels and stops its heartbeat timers. */
  readonly destroy: () => void;
}

/** The channels and declarations of one open connection. A reconnect starts a new session. */
export class Session {
  readonly declarations: Declarations;
  /** Publishes to the default exchange, which always exists. */
  readonly direct: PublishChannel;
  /** Publishes to the delay exchanges. If one was deleted, the channel closes with every publish on it. */
  readonly delayed: PublishChannel;
  /** The error that ended the connection, if any. Its channels report only that they were closed. */
  error: unknown;
  /** Why the connection is blocked, such as "low on memory". The broker reports that only after a publish. */
  alarm: string | null = null;
  readonly #socket: OpenSocket;
  readonly #timeoutMs: number;
  readonly #pollChannels = new Map<string, Promise<DeliveryChannel>>();
  readonly #deliveryChannels = new Set<DeliveryChannel>();
  readonly #ended: Promise<void>;
  readonly #onClose: () => void;

  constructor(
    socket: OpenSocket,
    readonly settings: RabbitMqSettings,
    onClose: () => void,
    warn: (message: string) => void,
  ) {
    const { client } = socket;
    this.#socket = socket;
    this.#onClose = onClose;
    this.#timeoutMs = settings.confirmTimeoutMs;
    this.declarations = new Declarations(client, settings, warn);
    this.direct = new PublishChannel(client, this.#timeoutMs);
    this.delayed = new PublishChannel(client, this.#timeoutMs);
    client.on('blocked', (reason: string) => (this.alarm = reason));
    client.on('unblocked', () => (this.alarm = null));
    client.once('blocked', () =>
      warn(
        'rabbitmq(): RabbitMQ has blocked publishing (connection.blocked) because of a memory or disk alarm. Pushes ' +
          'and retries time out until the alarm ends. Run `rabbitmqctl status` to see the alarm.',
      ),
    );
    client.on('error', (error: unknown) => {
      this.error = error;
      onClose();
    });
    this.#ended = new Promise((resolve) => {
      client.on('close', () => {
        onClose();
        socket.destroy();
        resolve();
      });
    });
  }

  /** Each polled queue has its own channel, because polling a deleted queue closes the channel. */
  pollChannel(queue: string): Promise<DeliveryChannel> {
    const known = this.#pollChannels.get(queue);
    if (known !== undefined) return known;
    const forget = (): void => void this.#pollChannels.delete(queue);
    const opening = this.openDeliveryChannel();
    this.#pollChannels.set(queue, opening);
    opening.then(({ lost }) => lost.addEventListener('abort', forget), forget);
    return opening;
  }

  async openDeliveryChannel(): Promise<DeliveryChannel> {
    const channel = await openChannel(this.#socket.client, this.#timeoutMs);
    const deliveries = new DeliveryChannel(channel, this.#timeoutMs);
    this.#deliveryChannels.add(deliveries);
    deliveries.lost.addEventListener('abort', () => this.#deliveryChannels.delete(deliveries));
    return deliveries;
  }

  async confirmSettlements(): Promise<void> {
    await Promise.all([...this.#deliveryChannels].map((channel) => channel.confirmSettlements()));
  }

  async withPassiveChannel<T>(use: (channel: PassiveChannel) => Promise<T>): Promise<T> {
    const channel = new PassiveChannel(this.#socket.client, this.#timeoutMs);
    try {
      return await use(channel);
    } finally {
      await channel.close();
    }
  }

  /** AMQP has no ping, and opening a channel needs no permission. */
  async ping(): Promise<void> {
    void closeChannel(await openChannel(this.#socket.client, this.#timeoutMs), this.#timeoutMs);
  }

  /**
   * Ends the session if the broker does not respond, once its publishes and its other requests have ended. A session
   * with deliveries or consumers is left to the heartbeats, because a slow broker would redeliver its jobs.
   */
  async dropIfDead(requestsEnded: () => Promise<void>): Promise<void> {
    const idle = (): Promise<unknown> =>
      Promise.all([requestsEnded(), this.direct.published(), this.delayed.published()]);
    if ((await responds(this.ping(), idle)) || this.#deliveryChannels.size > 0) return;
    this.#onClose();
    this.#socket.destroy();
  }

  /** Closes the connection after the publishes in flight have ended and all acks were sent. */
  async close(): Promise<void> {
    // The broker does not read from a blocked connection.
    if (this.alarm !== null) return this.#socket.destroy();
    // amqplib never settles a close if the connection is lost meanwhile.
    await endsWithin(this.#timeoutMs, Promise.race([this.#ended, this.#closeInOrder()]));
    this.#socket.destroy();
  }

  async #closeInOrder(): Promise<void> {
    await Promise.all([this.direct.close(), this.delayed.close()]);
    // Closing a channel sends its buffered frames first. Closing the connection does not.
    await Promise.all([...this.#deliveryChannels].map((channel) => channel.close()));
    await this.#socket.client.close();
  }
}
