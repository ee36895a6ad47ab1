import { setMaxListeners } from 'node:events';
import type { Channel, GetMessage, Message } from 'amqplib';
import { ConnectionFailed, ServerRefused } from '../../contract/index.js';
import { atEndOfTick } from '../../internal/time.js';
import { within } from '../../internal/deadline.js';
import { brokerText, replyCodeOf } from './broker-errors.js';
import { closeChannel } from './close-channel.js';

interface Acknowledgement {
  readonly message: Message;
  /** Whether it was sent. */
  readonly resolve: (sent: boolean) => void;
}

/**
 * A channel that deliveries come by. Tags mean something on their own channel only: on another the same number can be
 * another message. With the channel its deliveries are over, and the broker delivers their jobs again.
 */
export class DeliveryChannel {
  private readonly over = new AbortController();
  /**
   * Tags, in the order in which they came. Not the messages: the table of a set that outgrew it points to the next, and
   * would keep all of them from a quick garbage collection.
   */
  private readonly unsettled = new Set<number>();
  /** Acknowledgements of this turn, with who waits for them to be sent. */
  private acks = new Map<number, Acknowledgement>();
  /** An answer to a get that is late is among the channel's deliveries and not among those known here. */
  private knowsAll = true;
  private lastError: unknown;
  private closing = false;
  private ended: Promise<void> | undefined;

  constructor(
    readonly channel: Channel,
    private readonly answerTimeoutMs: number,
  ) {
    // Whoever holds a delivery listens, and one channel may have many.
    setMaxListeners(0, this.over.signal);
    channel.on('error', (error) => (this.lastError = error));
    channel.on('close', () => this.over.abort(lostWith(this.lastError)));
  }

  /** Aborts when the channel is closed, with an error that says why. */
  get lost(): AbortSignal {
    return this.over.signal;
  }

  get closed(): boolean {
    return this.over.signal.aborted;
  }

  /** How many deliveries are not settled yet. */
  get held(): number {
    return this.unsettled.size;
  }

  /** The next message of a queue, or null; where its answer is late, the message goes back. */
  async get(queue: string): Promise<GetMessage | null> {
    this.knowsAll = false;
    const answer = this.channel.get(queue, { noAck: false });
    const message = await within(this.answerTimeoutMs, answer, (late) => {
      if (late !== false && !this.closed) this.channel.nack(late, false, true);
    });
    if (message === false) return null;
    this.delivered(message);
    return message;
  }

  delivered(message: Message): void {
    this.unsettled.add(message.fields.deliveryTag);
  }

  /**
   * Acknowledges with the others of this turn of the event loop. False when the channel is closed, or this delivery was
   * settled before: nothing was sent.
   */
  ack(message: Message): Promise<boolean> {
    const tag = message.fields.deliveryTag;
    if (this.acks.has(tag)) return Promise.resolve(false);
    return new Promise((resolve) => {
      if (this.acks.size === 0) atEndOfTick(() => this.endTurn());
      this.acks.set(tag, { message, resolve });
    });
  }

  /** Gives the message back to its queue at once. False when nothing was sent, as for `ack()`. */
  requeue(message: Message): boolean {
    const isSent = this.settled(message, () => this.channel.nack(message, false, true));
    if (this.closing) this.closeWhenSettled();
    return isSent;
  }

  /** Closes the channel as soon as no delivery of it is unsettled. */
  closeWhenSettled(): void {
    this.closing = true;
    if (this.unsettled.size === 0) void this.close();
  }

  /** Closes the channel; what is unsettled is delivered again. Whoever asks waits until all that was settled was sent. */
  close(): Promise<void> {
    this.ended ??= this.closeNow();
    return this.ended;
  }

  /** Closes the channel, and reports its deliveries as lost at once. */
  abandon(reason: Error): void {
    void this.close();
    this.over.abort(reason);
  }

  private async closeNow(): Promise<void> {
    this.sendAcks();
    if (!this.closed) await closeChannel(this.channel, this.answerTimeoutMs);
  }

  private endTurn(): void {
    this.sendAcks();
    if (this.closing) this.closeWhenSettled();
  }

  /** One frame for all deliveries up to the first that goes on, and one for each other that is done. */
  private sendAcks(): void {
    const acks = this.acks;
    this.acks = new Map();
    const leading = this.knowsAll ? this.leading(acks) : [];
    const last = leading.at(-1);
    if (last !== undefined) {
      const isSent = this.settled(last.message, () => this.channel.ack(last.message, true));
      for (const { message, resolve } of leading) {
        const tag = message.fields.deliveryTag;
        this.unsettled.delete(tag);
        acks.delete(tag);
        resolve(isSent);
      }
    }
    for (const { message, resolve } of acks.values()) {
      resolve(this.settled(message, () => this.channel.ack(message)));
    }
  }

  /** The longest beginning of what is unsettled that is acknowledged now. */
  private leading(acks: ReadonlyMap<number, Acknowledgement>): Acknowledgement[] {
    const leading: Acknowledgement[] = [];
    for (const tag of this.unsettled) {
      const ack = acks.get(tag);
      if (ack === undefined) break;
      leading.push(ack);
    }
    return leading;
  }

  private settled(message: Message, send: () => void): boolean {
    if (this.closed || !this.unsettled.delete(message.fields.deliveryTag)) return false;
    try {
      send();
    } catch {
      // The library knows that the channel closes, the event is still to come.
      return false;
    }
    return true;
  }
}

function lostWith(error: unknown): Error {
  const text = 'The channel that this delivery came by was closed';
  if (replyCodeOf(error) === null) {
    return new ConnectionFailed(`${text} with its connection. RabbitMQ delivers the job again.`, {
      cause: error,
    });
  }
  return new ServerRefused(
    `${text} by RabbitMQ (${brokerText(error)}): it delivers the job again. Where a delivery timed out, raise ` +
      '`consumer_timeout` of the broker above the longest run of a job.',
    { cause: error },
  );
}
