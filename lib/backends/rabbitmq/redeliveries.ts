import type { Message } from 'amqplib';
import { decodeItem, type ReservedItem } from '../../contract/index.js';
import type { Connection } from './connection.js';
import type { DeliveryChannel } from './delivery-channel.js';
import { carriedHeaders, levelAhead, receivedContent } from './message.js';
import { sendMessage } from './publish.js';
import type { Session } from './session.js';

/**
 * After its own crash, a broker flags its whole backlog. Without priority levels, the copies join the back of the queue, and
 * no job would run until all were copied. So originals run after this many in a row. A job that crashes the worker then is
 * at the front for the next channel, which counts it.
 */
const MOST_COPIES_IN_A_ROW = 1_000;

export interface HeldMessage {
  readonly queue: string;
  readonly channel: DeliveryChannel;
  readonly message: Message;
}

export type ReceivedItem = ReservedItem & { readonly receipt: HeldMessage };

/**
 * Counts the crashes of jobs on classic queues, which only flag a message as redelivered. Before such a job runs, a copy
 * that carries the count replaces its message.
 *
 * A suspect is a job that may have crashed a worker before. If it does so again, every ack that has not reached the broker
 * is lost, and each of those jobs is duplicated or charged with the crash. So acks are confirmed while a suspect is here.
 */
export class Redeliveries {
  readonly #publishing: Connection;
  readonly #isClassic: boolean;
  readonly #replacing = new Set<Promise<boolean>>();
  readonly #suspects = new Set<HeldMessage>();
  readonly #admitting = new Set<ReceivedItem>();
  #hasWarned = false;

  constructor(publishing: Connection) {
    this.#publishing = publishing;
    this.#isClassic = publishing.settings.queueType === 'classic';
  }

  /** Whether an item may reach the caller without `admit()`. */
  isReady(item: ReceivedItem): boolean {
    return this.#replacing.size === 0 && !this.#isSuspect(item);
  }

  /** Resolves to false if the item was replaced or lost, and to true once it may run. Never rejects. */
  async admit(session: Session, item: ReceivedItem): Promise<boolean> {
    if (this.isReady(item)) return !item.receipt.channel.closed;
    const { receipt } = item;
    this.#admitting.add(item);
    try {
      if (this.#needsCopy(item) && (await this.#replace(receipt))) return false;
      if (this.#isSuspect(item)) {
        this.#suspects.add(receipt);
        await session.confirmSettlements();
      }
      // If this job killed the process between another job's copy and its ack, both messages would stay.
      await this.replaced();
      return !receipt.channel.closed;
    } finally {
      this.#admitting.delete(item);
    }
  }

  /** Counts the jobs that have left the broker's queue, but have not reached the caller. */
  countAdmitting(queue: string): number {
    return [...this.#admitting].filter((item) => item.queue === queue).length;
  }

  /** Resolves when no message is being replaced. */
  async replaced(): Promise<void> {
    while (this.#replacing.size > 0) await Promise.all(this.#replacing);
  }

  /** Returns a message to its queue. A nack would count as a crash, so a classic queue gets a copy if possible. */
  async requeue(held: HeldMessage): Promise<void> {
    const isReplaced = this.#isClassic && (await this.#replace(held));
    if (!isReplaced) held.channel.requeue(held.message);
  }

  holdsSuspect(): boolean {
    for (const suspect of this.#suspects) {
      if (suspect.channel.holds(suspect.message)) return true;
      this.#suspects.delete(suspect);
    }
    return false;
  }

  noteSettled(held: HeldMessage): void {
    this.#suspects.delete(held);
  }

  /** On a quorum queue, a crash cannot be told from a retry. */
  #isSuspect({ crashes, header }: ReceivedItem): boolean {
    return this.#isClassic ? crashes !== undefined : header?.attempts !== 0;
  }

  /** The status of a tracked job counts its crashes, and an item that cannot be decoded never runs. */
  #needsCopy(item: ReceivedItem): boolean {
    if (!this.#isClassic || !item.receipt.message.fields.redelivered) return false;
    const goesToBack = this.#publishing.settings.maxPriority === null;
    if (goesToBack && item.receipt.channel.redeliveriesInARow > MOST_COPIES_IN_A_ROW) return false;
    const decoded = decodeItem(item);
    return decoded.kind === 'job' && decoded.job.body.track === undefined;
  }

  /** Resolves to false, and leaves the original unsettled, unless the broker has confirmed the copy. */
  #replace(held: HeldMessage): Promise<boolean> {
    // A blocked broker would store the copy after its alarm, when the original has already run.
    if (this.#publishing.isBlocked) return Promise.resolve(false);
    const replacing = this.#copyAndAck(held)
      .then(
        () => true,
        (error: Error) => {
          if (!held.channel.closed) this.#warnOnce(held.queue, error);
          return false;
        },
      )
      .finally(() => this.#replacing.delete(replacing));
    this.#replacing.add(replacing);
    return replacing;
  }

  /** The copy keeps the serial, as a redelivery does. */
  async #copyAndAck({ queue, channel, message }: HeldMessage): Promise<void> {
    const { content, contentType, headers } = receivedContent(message);
    const level = levelAhead(message, this.#publishing.settings.maxPriority);
    const sent = await sendMessage(
      this.#publishing,
      'requeue',
      { queue, to: 'work', delaySeconds: 0, content, contentType, level, headers: carriedHeaders(headers) },
      () => !channel.closed,
    );
    if (sent.status !== 'applied') throw sent.error;
    await channel.ack(message);
    await channel.confirmSettlements();
  }

  #warnOnce(queue: string, error: Error): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#publishing.warn(
      `rabbitmq(): a job of the queue "${queue}" could not be published again, so its original message is used. ` +
        'The crash limit is unreliable while that lasts. Check for a full queue, an alarm or a missing write ' +
        `permission. The error was: ${error.message}`,
    );
  }
}
