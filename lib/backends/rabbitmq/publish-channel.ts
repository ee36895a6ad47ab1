import type { ChannelModel, ConfirmChannel } from 'amqplib';
import { DeadlineExceeded, setDeadline, within } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { closeChannel } from './channels.js';
import { sizeLimitIn } from './errors.js';
import type { PublishProperties } from './message.js';

interface Outgoing {
  readonly exchange: string;
  readonly routingKey: string;
  readonly content: Buffer;
  /** When a hold queue could expire with the message in it, on the monotonic clock. Infinity for other queues. */
  readonly confirmBy: number;
  readonly properties: PublishProperties;
}

/**
 * The result of a publish. Only a `confirmed` or `unknown` message can have been stored.
 * - `returned`: no queue took the message.
 * - `overdue`: its time ran out before it was written to the socket.
 * - `unsent`: the channel was closed first, or the broker discarded the message because it followed an `oversized` one.
 * - `unknown`: the broker rejected it or did not confirm it in time, or the channel was closed meanwhile.
 */
export type PublishResult =
  | { readonly status: 'confirmed' }
  | { readonly status: 'oversized'; readonly bytes: number; readonly limit: number }
  | { readonly status: 'returned' | 'overdue' | 'unsent' | 'unknown'; readonly cause?: unknown };

/** The broker's `max_message_size`. It is known only after a message has exceeded it. */
interface SizeLimit {
  bytes: number;
}

/** A channel in confirm mode that opens at first use, and again after it was closed. */
export class PublishChannel {
  readonly #client: ChannelModel;
  readonly #timeoutMs: number;
  readonly #limit: SizeLimit = { bytes: Infinity };
  readonly #inFlight = new InFlight();
  #opening: Promise<Writer> | undefined;
  #writer: Writer | undefined;

  constructor(client: ChannelModel, timeoutMs: number) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /** Rejects only for an internal error. Publishes of one tick are sent in order. */
  publish(message: Outgoing): Promise<PublishResult> {
    return this.#inFlight.track(this.#writer?.write(message) ?? this.#publishOnceOpen(message));
  }

  published(): Promise<void> {
    return this.#inFlight.ended();
  }

  async close(): Promise<void> {
    await this.#inFlight.ended();
    const writer = await this.#opening?.catch(() => undefined);
    if (writer !== undefined) await closeChannel(writer.channel, this.#timeoutMs);
  }

  #publishOnceOpen(message: Outgoing): Promise<PublishResult> {
    return within(this.#timeoutMs, (this.#opening ??= this.#open())).then(
      (writer) => writer.write(message),
      (cause: unknown) => ({ status: 'unsent', cause }),
    );
  }

  async #open(): Promise<Writer> {
    const forget = (): void => {
      this.#opening = undefined;
      this.#writer = undefined;
    };
    try {
      const channel = await this.#client.createConfirmChannel();
      channel.on('close', forget);
      return (this.#writer = new Writer(channel, this.#timeoutMs, this.#limit));
    } catch (error) {
      forget();
      throw error;
    }
  }
}

const UNCONFIRMED = { status: 'unknown' } as const;

/** Every broker is assumed to accept a message of this size. */
const SAFE_BYTES = 1_024;
/** After this many new largest messages, sizes are taken to be ascending, and they may grow by a quarter without a wait. */
const EXACT_INCREASES = 32;

interface Write {
  readonly message: Outgoing;
  state: 'waiting' | 'sent' | 'ended';
  end(result: PublishResult | Error): void;
}

/**
 * Writes messages to one open channel in order, and collects their confirmations.
 *
 * An oversized message closes the channel, and earlier messages then never get their confirmations. A message that is
 * larger than all before it therefore waits for those confirmations. Later messages need not wait, because the broker
 * discards them and they can be sent again.
 */
class Writer {
  readonly #timeoutMs: number;
  readonly #limit: SizeLimit;
  readonly #waiting: Write[] = [];
  /** The ids of returned messages. The broker confirms a message after returning it. */
  readonly #returned = new Set<string>();
  #isDraining = false;
  #isClosed = false;
  #lastError: unknown;
  #unconfirmed = 0;
  #largestBytes = SAFE_BYTES;
  #increases = 0;
  /** Whether the message that closed the channel has had its result. Results arrive in the order of the writes. */
  #isPastOversized = false;

  constructor(
    readonly channel: ConfirmChannel,
    timeoutMs: number,
    limit: SizeLimit,
  ) {
    this.#timeoutMs = timeoutMs;
    this.#limit = limit;
    const resume = (): void => {
      this.#isDraining = false;
      this.#sendWaiting();
    };
    channel.on('return', ({ properties }) => this.#returned.add(String(properties.messageId)));
    channel.on('error', (error) => {
      this.#lastError = error;
      limit.bytes = sizeLimitIn(error) ?? limit.bytes;
    });
    channel.on('drain', resume);
    channel.on('close', () => {
      this.#isClosed = true;
      resume();
    });
  }

  /** Rejects if amqplib cannot encode the message, which is an internal error. */
  write(message: Outgoing): Promise<PublishResult> {
    return new Promise((resolve, reject) => {
      const leftMs = Math.max(1, Math.min(this.#timeoutMs, message.confirmBy - performance.now()));
      const cancel = setDeadline(leftMs, () => {
        write.end(
          write.state === 'sent' ? UNCONFIRMED : { status: 'overdue', cause: new DeadlineExceeded(leftMs) },
        );
        this.#sendWaiting();
      });
      const write: Write = {
        message,
        state: 'waiting',
        end: (result) => {
          cancel();
          if (write.state === 'sent') this.#unconfirmed -= 1;
          write.state = 'ended';
          if (result instanceof Error) reject(result);
          else resolve(result);
        },
      };
      this.#waiting.push(write);
      this.#sendWaiting();
    });
  }

  #sendWaiting(): void {
    while (!this.#isDraining) {
      const [write] = this.#waiting;
      if (write === undefined) return;
      const unsendable = this.#whyUnsendable(write.message);
      if (unsendable !== null) write.end(unsendable);
      else if (write.state === 'waiting' && !this.#admits(write.message.content.length)) return;
      this.#waiting.shift();
      if (write.state === 'waiting') this.#send(write);
    }
  }

  #whyUnsendable(message: Outgoing): PublishResult | null {
    if (performance.now() >= message.confirmBy) return { status: 'overdue' };
    return this.#oversized(message) ?? (this.#isClosed ? { status: 'unsent', cause: this.#lastError } : null);
  }

  #oversized({ content }: Outgoing): PublishResult | null {
    const limit = this.#limit.bytes;
    return content.length > limit ? { status: 'oversized', bytes: content.length, limit } : null;
  }

  #admits(bytes: number): boolean {
    if (bytes <= this.#largestBytes || this.#limit.bytes !== Infinity) return true;
    if (this.#unconfirmed > 0) return false;
    this.#increases += 1;
    this.#largestBytes = this.#increases > EXACT_INCREASES ? bytes * 1.25 : bytes;
    return true;
  }

  #send(write: Write): void {
    const { exchange, routingKey, content, properties } = write.message;
    const confirmed = (error: unknown): void => {
      write.end(this.#resultOf(write.message, error));
      // amqplib is looping over its callbacks now, and a new publish would change that list.
      if (this.#unconfirmed === 0 && this.#waiting.length > 0) queueMicrotask(() => this.#sendWaiting());
    };
    try {
      write.state = 'sent';
      this.#unconfirmed += 1;
      this.#isDraining = !this.channel.publish(exchange, routingKey, content, properties, confirmed);
    } catch (cause) {
      const isInternal = cause instanceof TypeError || cause instanceof RangeError;
      write.end(isInternal ? cause : { status: 'unsent', cause });
    }
  }

  #resultOf(message: Outgoing, error: unknown): PublishResult {
    const isReturned = this.#returned.delete(message.properties.messageId);
    const oversized = this.#oversized(message);
    if (oversized !== null) {
      this.#isPastOversized = true;
      return oversized;
    }
    if (this.#isPastOversized) return { status: 'unsent', cause: this.#lastError };
    if (error !== null) return { status: 'unknown', cause: this.#lastError ?? error };
    if (isReturned) return { status: 'returned' };
    return performance.now() <= message.confirmBy ? { status: 'confirmed' } : UNCONFIRMED;
  }
}
