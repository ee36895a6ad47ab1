import type { ConfirmChannel } from 'amqplib';
import { InFlight } from '../../internal/in-flight.js';
import { within } from '../../internal/deadline.js';
import { closeChannel } from './close-channel.js';
import { ConfirmedWrites, type Outgoing, type Published, type SizeLimit } from './confirmed-writes.js';

/** A channel in confirm mode, opened at first use and again after it was closed. Many publishes may be under way. */
export class PublishChannel {
  private opening: Promise<ConfirmedWrites> | undefined;
  private current: ConfirmedWrites | undefined;
  private readonly limit: SizeLimit = { bytes: Infinity };
  private readonly inFlight = new InFlight();

  constructor(
    private readonly createChannel: () => Promise<ConfirmChannel>,
    private readonly answerTimeoutMs: number,
  ) {}

  /** Never rejects for the broker. Publishes of one tick are sent in their order. */
  publish(message: Outgoing): Promise<Published> {
    return this.inFlight.track(this.current?.write(message) ?? this.publishOnceOpen(message));
  }

  /** Closes the channel when what is under way has ended. */
  async close(): Promise<void> {
    await this.inFlight.ended();
    const writes = await this.opening?.catch(() => undefined);
    if (writes !== undefined) await closeChannel(writes.channel, this.answerTimeoutMs);
  }

  private async publishOnceOpen(message: Outgoing): Promise<Published> {
    let writes: ConfirmedWrites;
    try {
      writes = await within(this.answerTimeoutMs, (this.opening ??= this.open()));
    } catch (cause) {
      return { status: 'unsent', cause };
    }
    return writes.write(message);
  }

  private async open(): Promise<ConfirmedWrites> {
    const forget = (): void => {
      this.opening = undefined;
      this.current = undefined;
    };
    try {
      const channel = await this.createChannel();
      channel.on('close', forget);
      return (this.current = new ConfirmedWrites(channel, this.answerTimeoutMs, this.limit));
    } catch (error) {
      forget();
      throw error;
    }
  }
}
