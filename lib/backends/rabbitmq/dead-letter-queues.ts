import type { GetMessage } from 'amqplib';
import { MAX_FAILED_SCAN, ServerRefused, type StoredFailedJob } from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import type { Connection } from './connection.js';
import { failedJobIn } from './dead-letter-message.js';
import { briefTimeoutMs, UNAVAILABLE } from './declarations.js';
import type { DeliveryChannel } from './delivery-channel.js';
import { ACCESS_REFUSED, isMissing, replyCodeOf } from './errors.js';
import type { Session } from './session.js';
import { deadQueue, deadQueueName, quorumDeadQueueName, workQueueName } from './topology.js';

const REQUEUE_POLL_MS = 5;

/** A failed job that a scan holds. Acking the message removes the job. */
export interface DeadLetter {
  readonly job: StoredFailedJob;
  readonly message: GetMessage;
  readonly channel: DeliveryChannel;
}

/** Returns the next oldest job, or null at the end. Jobs that fail after the scan began are left out. */
export type NextLetter = () => Promise<DeadLetter | null>;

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
          session.declarations.unreplicated.request(`count ${classic}`, () => check(classic)),
          check(quorumDeadQueueName(workQueue)).catch(noneIfForbidden),
        ]);
  const found = replies.flatMap((reply) => (reply === null || reply === UNAVAILABLE ? [] : [reply]));
  return {
    names: found.map((reply) => reply.queue),
    messages: sum(found.map((reply) => reply.messageCount)),
    isComplete: replies[0] !== UNAVAILABLE,
  };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** A user without permissions for the replicated queue stores failed jobs in the classic queue. */
function noneIfForbidden(error: unknown): null {
  if (replyCodeOf(error) !== ACCESS_REFUSED) throw error;
  return null;
}

/**
 * Reads and purges dead-letter queues. RabbitMQ shows a message only by delivering it, so a scan holds what it has read
 * until it ends. Operations on one queue run one after another, because none can see what another holds.
 */
export class DeadLetterQueues {
  readonly #connection: Connection;
  /** For each queue, the end of its last operation. */
  readonly #locks = new Map<string, Promise<unknown>>();

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** `use` returns whether it found anything. It is called again if a quorum queue was still starting. */
  scan(queue: string, use: (next: NextLetter) => Promise<boolean>): Promise<void> {
    return this.#withLock(queue, async (session, names) => {
      const workQueue = workQueueName(session.settings.queuePrefix, queue);
      const readers: Reader[] = [];
      try {
        for (const name of names)
          readers.push(new Reader(await session.openDeliveryChannel(), name, queue, workQueue));
        return await use(() => takeOldest(readers));
      } finally {
        const left = await Promise.all(readers.map((reader) => reader.close()));
        // The scan has its result even if this fails. The next operation reports a lost connection.
        await this.#waitForRequeue(session, queue, sum(left)).catch(() => undefined);
      }
    });
  }

  /** Returns how many jobs were deleted. */
  async purge(queue: string): Promise<number> {
    let purged = 0;
    await this.#withLock(queue, async (session, names) => {
      for (const name of names) purged += await session.withPassiveChannel((channel) => channel.purge(name));
      return purged > 0;
    });
    return purged;
  }

  #withLock(
    queue: string,
    work: (session: Session, names: readonly string[]) => Promise<boolean>,
  ): Promise<void> {
    const run = async (session: Session): Promise<void> => {
      const { names, isComplete } = await findDeadQueues(session, queue);
      const isFound = await work(session, names);
      if (!isComplete) this.#reportIncomplete(queue, isFound);
    };
    const done = (this.#locks.get(queue) ?? Promise.resolve()).then(() => this.#connection.whenStarted(run));
    const release = (): void => {
      if (this.#locks.get(queue) === lock) this.#locks.delete(queue);
    };
    const lock = done.then(release, release);
    this.#locks.set(queue, lock);
    return done;
  }

  /** An empty result is an error, because the jobs may be in the queue that could not be read. */
  #reportIncomplete(queue: string, isFound: boolean): void {
    const message =
      `The dead-letter queue "${deadQueue(this.#connection.settings, queue).name}" is unavailable, so its failed jobs ` +
      'were left out. Try again when its RabbitMQ node is running.';
    if (!isFound) throw new ServerRefused(message);
    this.#connection.warn(message);
  }

  /**
   * RabbitMQ confirms that a channel is closed before it requeues the channel's messages, so the next operation could
   * miss them. The wait is brief, because another process may have taken them.
   */
  async #waitForRequeue(session: Session, queue: string, expected: number): Promise<void> {
    if (expected === 0) return;
    const giveUpAt = performance.now() + briefTimeoutMs(session.settings);
    while ((await findDeadQueues(session, queue)).messages < expected && performance.now() < giveUpAt) {
      await sleep(REQUEUE_POLL_MS);
    }
  }
}

async function takeOldest(readers: readonly Reader[]): Promise<DeadLetter | null> {
  let oldest: { readonly reader: Reader; readonly failedAt: Date } | undefined;
  for (const reader of readers) {
    const failedAt = (await reader.peek())?.job.failedAt;
    if (failedAt !== undefined && (oldest === undefined || failedAt < oldest.failedAt))
      oldest = { reader, failedAt };
  }
  return oldest?.reader.take() ?? null;
}

/** Reads one dead-letter queue on its own channel. */
class Reader {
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
