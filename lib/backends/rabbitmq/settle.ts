import { hash } from 'node:crypto';
import type { Message } from 'amqplib';
import {
  ID_PATTERN,
  OutcomeUnknown,
  PublishNotConfirmedException,
  type Receipt,
  retentionOf,
  ServerRefused,
  type SettleOutcome,
  type Settlement,
  UnserializableJobException,
} from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import { backoffMs } from '../../internal/time.js';
import type { Connection } from './connection.js';
import { deadHeaders } from './dead-letter-message.js';
import type { DeliveryChannel } from './delivery-channel.js';
import { levelOf, markStarted, receivedContent, returnedHeaders } from './message.js';
import { messageOf, type MessageToSend, sendMessage } from './publish.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import type { Redeliveries } from './redeliveries.js';

const APPLIED = { status: 'applied' } as const;
const STALE = { status: 'stale' } as const;
/** A delivery is requeued if nobody repeats its refused settlement for this long. */
const ABANDONED_AFTER_MS = 35_000;
const REMEMBERED_MESSAGES = 10_000;
/** A broker closes no connection for missed heartbeats sooner than this. */
const SHORTEST_HEARTBEAT_MS = 1_000;

/** One delivery: a message and the channel that received it. */
export class RabbitMqReceipt {
  readonly receivedAt = performance.now();
  #isLocked = false;
  #cancelRequeue: (() => void) | undefined;

  constructor(
    readonly queue: string,
    readonly channel: DeliveryChannel,
    readonly message: Message,
  ) {}

  /**
   * Call before sending anything for the delivery. Returns false if it has ended or is being settled. A tag that is settled
   * twice makes the broker close the channel, with all its deliveries.
   */
  lock(): boolean {
    if (this.#isLocked || this.channel.closed) return false;
    this.#isLocked = true;
    this.#cancelRequeue?.();
    return true;
  }

  /** Allows another settlement after one that changed nothing. */
  unlock(): void {
    this.#isLocked = false;
  }

  /** Requeues the delivery later, unless it is locked again or lost before then. */
  requeueAfter(delayMs: number, redeliveries: Redeliveries): void {
    const { lost } = this.channel;
    if (lost.aborted) return;
    const cancel = (): void => {
      clearTimeout(timer);
      lost.removeEventListener('abort', cancel);
    };
    const timer = setTimeout(() => {
      cancel();
      this.#isLocked = true;
      markStarted(this.message, { isRetry: false });
      void redeliveries.requeue(this);
    }, delayMs);
    lost.addEventListener('abort', cancel);
    this.#cancelRequeue = cancel;
  }
}

export function asRabbitMqReceipt(receipt: Receipt): RabbitMqReceipt {
  if (receipt instanceof RabbitMqReceipt) return receipt;
  throw new TypeError(
    'settle(): the receipt is not from RabbitMQ. Settle a job on the backend that reserved it.',
  );
}

/**
 * Settles deliveries. A retry, a failure or a chain first publishes the messages that replace the delivery, and acks it
 * once they are confirmed. A crash between the operations duplicates the job, but never loses it.
 */
export class Settler {
  readonly #publishing: Connection;
  readonly #redeliveries: Redeliveries;
  /** How often each message could not be settled, with the most recent last. */
  readonly #failures = new Map<unknown, number>();

  constructor(publishing: Connection, redeliveries: Redeliveries) {
    this.#redeliveries = redeliveries;
    this.#publishing = publishing;
  }

  async settle(settlement: Settlement): Promise<SettleOutcome> {
    const receipt = asRabbitMqReceipt(settlement.receipt);
    if (!receipt.lock()) return STALE;
    // After a blocked event loop, the channel seems open until the end of its socket has been read, and an ack would seem applied.
    if (performance.now() - receipt.receivedAt >= SHORTEST_HEARTBEAT_MS) await receipt.channel.probe();
    if (receipt.channel.closed) return STALE;
    const replacements = replacementsOf(this.#publishing.settings, receipt, settlement);
    let outcome: SettleOutcome;
    if (replacements.length > 0) outcome = await this.#replace(settlement, receipt, replacements);
    else outcome = (await receipt.channel.ack(receipt.message)) ? APPLIED : STALE;
    if (outcome.status !== 'applied') return outcome;
    this.#redeliveries.noteSettled(receipt);
    // The caller's next job may kill the process. An original whose ack is lost would then stay alongside its copy.
    if (settlement.operation !== 'ack' || this.#redeliveries.holdsSuspect())
      await receipt.channel.confirmSettlements();
    return outcome;
  }

  async #replace(
    settlement: Settlement,
    receipt: RabbitMqReceipt,
    replacements: readonly MessageToSend[],
  ): Promise<SettleOutcome> {
    const { channel, message } = receipt;
    const action = `${settlement.operation}()`;
    const sent = await Promise.all(
      replacements.map((replacement) =>
        sendMessage(this.#publishing, action, replacement, () => !channel.closed),
      ),
    ).catch((error: unknown) => {
      this.#requeueWithBackoff(receipt);
      throw error;
    });
    const failed = sent.find((outcome) => outcome.status !== 'applied');
    const isUnchanged = sent.every(({ status }) => status === 'refused');
    if (failed !== undefined) return this.#notReplaced(settlement, receipt, failed.error, isUnchanged);
    if (await channel.ack(message)) return APPLIED;
    const error = new OutcomeUnknown(
      `${action}: the new message was stored, but the channel closed before the original was acked. RabbitMQ ` +
        'redelivers the original, so the job may run twice.',
      { cause: channel.lost.reason },
    );
    return { status: 'unknown', error };
  }

  /** Keeps the delivery if a repeat of the settlement is safe and may succeed. Otherwise the job is requeued. */
  #notReplaced(
    settlement: Settlement,
    receipt: RabbitMqReceipt,
    cause: Error,
    isUnchanged: boolean,
  ): SettleOutcome {
    if (isUnchanged && receipt.channel.closed) return STALE;
    if (isUnchanged && isPlainRequeue(settlement))
      return receipt.channel.requeue(receipt.message) ? APPLIED : STALE;
    if (isUnchanged && !(cause instanceof UnserializableJobException)) {
      receipt.unlock();
      receipt.requeueAfter(ABANDONED_AFTER_MS, this.#redeliveries);
      return { status: 'refused', error: new ServerRefused(cause.message, { cause }) };
    }
    this.#requeueWithBackoff(receipt);
    const message = `${cause.message} The job is requeued after a pause and will run again.`;
    return { status: 'unknown', error: new PublishNotConfirmedException(message, { cause }) };
  }

  /** RabbitMQ redelivers at once, so a job that can never be settled would otherwise run in a tight loop. */
  #requeueWithBackoff(receipt: RabbitMqReceipt): void {
    // Each copy has a new message id, but the same body.
    const id = hash('sha256', receipt.message.content, 'base64');
    const failures = (this.#failures.get(id) ?? 0) + 1;
    this.#failures.delete(id);
    this.#failures.set(id, failures);
    if (this.#failures.size > REMEMBERED_MESSAGES) this.#failures.delete(this.#failures.keys().next().value);
    receipt.requeueAfter(backoffMs(failures, { firstMs: 250, longestMs: 30_000 }), this.#redeliveries);
  }
}

/** Such a release needs no copy. A copy is tried first, because a nack counts as a crash. */
function isPlainRequeue(settlement: Settlement): boolean {
  return (
    settlement.operation === 'release' &&
    settlement.delaySeconds === 0 &&
    Object.keys(settlement.changes).length === 0
  );
}

/** Returns the messages that must be stored before the delivery is acked. */
function replacementsOf(
  { queueType, maxPriority, failedJobs }: RabbitMqSettings,
  { queue, message }: RabbitMqReceipt,
  settlement: Settlement,
): readonly MessageToSend[] {
  if (settlement.operation === 'ack') return settlement.followUps.map((job) => messageOf(job, maxPriority));
  if (settlement.operation === 'extend') throw new TypeError('extend(): RabbitMQ has no leases to extend.');
  const { content, contentType, headers } = receivedContent(message);
  const copy = { queue, content, contentType };
  if (settlement.operation === 'fail') {
    if (retentionOf(failedJobs, queue) === null) return [];
    const storedId = String(headers?.['id']);
    const id = ID_PATTERN.test(storedId) ? storedId : randomText(16, 'hex');
    const dead = deadHeaders(headers, queueType, {
      queue,
      id,
      failure: settlement.failure,
      run: settlement.run,
      failedAt: new Date(),
    });
    return [{ ...copy, to: 'dead', delaySeconds: 0, level: undefined, headers: dead }];
  }
  const { rank, ...changes } = settlement.changes;
  return [
    {
      ...copy,
      to: 'work',
      delaySeconds: settlement.delaySeconds,
      level: levelOf({ rank, priority: headers?.['priority'] }, maxPriority),
      headers: returnedHeaders(headers, queueType, changes),
    },
  ];
}
