import type { Channel, ChannelModel, Replies } from 'amqplib';
import { endsWithin, within } from '../../internal/deadline.js';
import { isMissing } from './errors.js';

export function openChannel(client: ChannelModel, timeoutMs: number): Promise<Channel> {
  // An error also rejects the request that caused it. Without a listener, it would be thrown as well.
  const opening = client.createChannel().then((channel) => channel.on('error', () => undefined));
  return within(timeoutMs, opening, (late) => void late.close().catch(() => undefined));
}

/** Never rejects. It also waits for the event, because amqplib's promise never settles if the connection is lost meanwhile. */
export async function closeChannel(channel: Channel, timeoutMs: number): Promise<void> {
  const closed = new Promise((resolve) => channel.once('close', resolve));
  await endsWithin(timeoutMs, Promise.race([closed, channel.close()]));
}

/** Sends requests about queues that may not exist. A missing queue closes the channel, so the next request opens another. */
export class PassiveChannel {
  readonly #client: ChannelModel;
  readonly #timeoutMs: number;
  #channel: Channel | undefined;

  constructor(client: ChannelModel, timeoutMs: number) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /** Returns the numbers of ready messages and consumers, or null if the queue does not exist. */
  checkQueue(queue: string): Promise<Replies.AssertQueue | null> {
    return this.#request((channel) => channel.checkQueue(queue));
  }

  async hasExchange(exchange: string): Promise<boolean> {
    return (await this.#request((channel) => channel.checkExchange(exchange))) !== null;
  }

  /** Deletes the ready messages of a queue and returns their number. */
  async purge(queue: string): Promise<number> {
    return (await this.#request((channel) => channel.purgeQueue(queue)))?.messageCount ?? 0;
  }

  async close(): Promise<void> {
    if (this.#channel !== undefined) await closeChannel(this.#channel, this.#timeoutMs);
  }

  async #request<T>(send: (channel: Channel) => Promise<T>): Promise<T | null> {
    try {
      this.#channel ??= await openChannel(this.#client, this.#timeoutMs);
      return await within(this.#timeoutMs, send(this.#channel));
    } catch (error) {
      if (!isMissing(error)) throw error;
      this.#channel = undefined;
      return null;
    }
  }
}
