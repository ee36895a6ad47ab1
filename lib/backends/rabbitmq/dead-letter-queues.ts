import type { GetMessage } from 'amqplib';
import { MAX_FAILED_SCAN, type StoredFailedJob } from '../../contract/index.js';
import { failedJobIn } from './dead-letter-message.js';
import { UNAVAILABLE } from './declarations.js';
import type { DeliveryChannel } from './delivery-channel.js';
import { ACCESS_REFUSED, isMissing, replyCodeOf } from './errors.js';
import type { Session } from './session.js';
import { deadQueueName, quorumDeadQueueName, workQueueName } from './topology.js';

/** A failed job that a scan holds. Acking the message removes the job. */
export interface DeadLetter {
  readonly job: StoredFailedJob;
  readonly message: GetMessage;
  readonly channel: DeliveryChannel;
}

/** `newer` counts the failed jobs behind it, except those that another reader holds. */
export type OldestLetter = DeadLetter & { readonly newer: number };

/** Returns the next oldest job, or null at the end. Jobs that fail after the scan began are left out. */
export type NextLetter = () => Promise<OldestLetter | null>;

interface FoundQueues {
  /** The queues that exist and respond, with the classic queue first. */
  readonly names: readonly string[];
  readonly messages: number;
  /** False if the classic queue of a quorum setup is unavailable. */
  readonly isComplete: boolean;
}

export async function findDeadQueues(session: Session, queue: string): Promise<FoundQueues> {
  const { queuePrefix, queueType } = session.settings;
  const workQueue = workQueueName(queuePrefix, queue);
  const classic = deadQueueName(workQueue);
  const check = (name: string) => session.withPassiveChannel((channel) => channel.checkQueue(name));
  const replies =
    queueType === 'classic'
      ? [await check(classic)]
      : await Promise.all([
          session.declarations.unlessUnavailable(`count ${classic}`, () => check(classic)),
          check(quorumDeadQueueName(workQueue)).catch(noneIfForbidden),
        ]);
  const found = replies.flatMap((reply) => (reply === null || reply === UNAVAILABLE ? [] : [reply]));
  return {
    names: found.map((reply) => reply.queue),
    messages: sum(found.map((reply) => reply.messageCount)),
    isComplete: replies[0] !== UNAVAILABLE,
  };
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** A user without permissions for the replicated queue stores failed jobs in the classic queue. */
function noneIfForbidden(error: unknown): null {
  if (replyCodeOf(error) !== ACCESS_REFUSED) throw error;
  return null;
}

export async function takeOldest(readers: readonly Reader[]): Promise<OldestLetter | null> {
  let oldest: { readonly reader: Reader; readonly failedAt: Date } | undefined;
  for (const reader of readers) {
    const failedAt = (await reader.peek())?.job.failedAt;
    if (failedAt !== undefined && (oldest === undefined || failedAt < oldest.failedAt))
      oldest = { reader, failedAt };
  }
  const letter = oldest?.reader.take();
  return letter ? { ...letter, newer: sum(readers.map(({ left }) => left)) } : null;
}

/** Reads one dead-letter queue on its own channel. */
export class Reader {
  readonly #channel: DeliveryChannel;
  readonly #name: string;
  readonly #queue: string;
  readonly #workQueue: string;
  /** How many messages were behind the last one that was read. */
  #unread = 0;
  /** How many messages the queue had at the first read. */
  #total = Infinity;
  #read = 0;
  #wasRedelivered = false;
  #head: DeadLetter | null = null;

  constructor(channel: DeliveryChannel, name: string, queue: string, workQueue: string) {
    this.#channel = channel;
    this.#name = name;
    this.#queue = queue;
    this.#workQueue = workQueue;
  }

  /** How many messages have not been taken, as of the last read. */
  get left(): number {
    return this.#unread + (this.#head === null ? 0 : 1);
  }

  async peek(): Promise<DeadLetter | null> {
    if (this.#head !== null) return this.#head;
    const message = await this.#get();
    if (message === null) return null;
    this.#head = { job: failedJobIn(this.#queue, this.#workQueue, message), message, channel: this.#channel };
    return this.#head;
  }

  take(): DeadLetter | null {
    const head = this.#head;
    this.#head = null;
    return head;
  }

  /** Returns how many messages the queue will have once it has requeued those that were read. */
  async close(): Promise<number> {
    // A quorum queue puts requeued messages behind those that were requeued earlier. Taking all of those keeps the order.
    if (this.#name === quorumDeadQueueName(this.#workQueue)) {
      while (this.#wasRedelivered && this.#read < MAX_FAILED_SCAN) {
        if ((await this.#get().catch(() => null)) === null) break;
      }
      if (this.#read - this.#channel.held > 1) await this.#flushAcks();
    }
    const { held } = this.#channel;
    await this.#channel.close();
    return held + this.#unread;
  }

  /**
   * RabbitMQ buffers a burst of acks to a quorum queue, and drops that buffer when the channel closes. The first read
   * waits until the queue has caught up, and the second until the buffer has been passed on.
   */
  async #flushAcks(): Promise<void> {
    for (let reads = 0; reads < 2; reads += 1) {
      this.#total = Infinity;
      await this.#get().catch(() => null);
    }
  }

  async #get(): Promise<GetMessage | null> {
    const total = this.#total;
    if (this.#read >= total) return null;
    // After an error, nothing more is read.
    this.#total = 0;
    const message = await this.#channel.get(this.#name).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
      return null;
    });
    this.#unread = message?.fields.messageCount ?? 0;
    if (message === null) return null;
    this.#read += 1;
    this.#total = Math.min(total, this.#read + this.#unread);
    this.#wasRedelivered = message.fields.redelivered;
    return message;
  }
}
