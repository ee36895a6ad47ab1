import {
  failedSettlement,
  type Failure,
  OutcomeUnknown,
  QueueConfigurationException,
  ServerRefused,
  type Settlement,
  type SettleOutcome,
} from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import { InFlight } from '../../internal/in-flight.js';
import type { DeadLetterQueues, Target } from './dead-letter-queues.js';
import { type RequestFailed, tooLarge, whyCopyRejected } from './errors.js';
import { BATCH_ENTRIES, deadLetterCopy, MAX_VISIBILITY_SECONDS } from './message.js';
import { type BatchResults, combined, type SqsQueues } from './queues.js';
import { asSqsReceipt, type SqsReceipt } from './receipt.js';

/** Requests are billed, so a batch that is not full waits for the one in flight. */
const BATCHING = { maxCount: BATCH_ENTRIES, overlap: 'when-full' } as const;

interface Deletion {
  readonly receipt: SqsReceipt;
  /** The start of an error message, such as "ack()". */
  readonly action: string;
}

interface VisibilityChange extends Deletion {
  /** How long the message stays hidden from now on. */
  readonly seconds: number;
  /** The job is returned to its queue. Otherwise only its lease changes. */
  readonly releases?: boolean;
}

/**
 * Turns each settlement into a delete or a visibility change, and combines those of each queue into batches.
 *
 * A delete is always safe to repeat, because its job is finished. A visibility change is safe to repeat only while the
 * message is certainly hidden. After that, it could shorten the lease of another worker's delivery.
 */
export class Settler {
  readonly #queues: SqsQueues;
  readonly #deadLetters: DeadLetterQueues;
  readonly #deletions = new Batchers<Deletion, SettleOutcome>((queue) => ({
    ...BATCHING,
    send: (entries) => this.#sendDeletions(queue, entries),
  }));
  readonly #changes = new Batchers<VisibilityChange, SettleOutcome>((queue) => ({
    ...BATCHING,
    send: (entries) => this.#sendChanges(queue, entries),
  }));
  readonly #requeues = new Map<string, InFlight>();

  constructor(queues: SqsQueues, deadLetters: DeadLetterQueues) {
    this.#deadLetters = deadLetters;
    this.#queues = queues;
  }

  settle(settlement: Settlement): Promise<SettleOutcome> {
    const receipt = asSqsReceipt(settlement.receipt);
    if (settlement.operation === 'extend') return this.#extend(receipt, settlement.seconds);
    receipt.settled();
    if (settlement.operation === 'ack') return this.#delete(receipt, 'ack()');
    if (settlement.operation === 'fail') return this.#fail(receipt, settlement.failure);
    return this.#release(receipt, settlement.delaySeconds, `${settlement.operation}()`);
  }

  hide(change: VisibilityChange): Promise<SettleOutcome> {
    const { queue } = change.receipt;
    const outcome = this.#changes.of(queue).add(change);
    if (change.seconds > 0) return outcome;
    return this.#requeues.getOrInsertComputed(queue, () => new InFlight()).track(outcome);
  }

  /** Waits for the changes in flight that make a job visible at once. Lease renewals are left out, as they never end. */
  async requeued(queues: readonly string[]): Promise<void> {
    for (const queue of queues) await this.#requeues.get(queue)?.ended();
  }

  #delete(receipt: SqsReceipt, action: string): Promise<SettleOutcome> {
    return this.#deletions.of(receipt.queue).add({ receipt, action });
  }

  async #release(receipt: SqsReceipt, delaySeconds: number, action: string): Promise<SettleOutcome> {
    const visibility = receipt.visibility(delaySeconds, this.#queues.now());
    if (visibility === null) return { status: 'stale' };
    return this.hide({ receipt, seconds: visibility.seconds, action, releases: true });
  }

  async #extend(receipt: SqsReceipt, seconds: number): Promise<SettleOutcome> {
    const visibility = receipt.visibility(seconds, this.#queues.now());
    if (visibility === null) return { status: 'stale' };
    if (visibility.isCapped) {
      receipt.endsIn(visibility.leftMs);
      // A timeout of 0 would end the lease early.
      if (visibility.seconds === 0) return { status: 'applied' };
    }
    return this.hide({ receipt, seconds: visibility.seconds, action: 'extend()' });
  }

  async #fail(receipt: SqsReceipt, failure: Failure): Promise<SettleOutcome> {
    if (this.#queues.settings.deadLetterQueue === false) return this.#delete(receipt, 'fail()');
    const notCopied = receipt.isDeadLettered ? null : await this.#deadLetter(receipt, failure);
    if (notCopied !== null) return notCopied;
    receipt.isDeadLettered = true;
    const deleted = await this.#delete(receipt, 'fail()');
    if (deleted.status === 'applied') return deleted;
    const error = new OutcomeUnknown(
      `fail(): the job was copied to the dead-letter queue, but SQS did not confirm its deletion from the queue ` +
        `"${receipt.queue}". It may run again and then be copied a second time.`,
      { cause: 'error' in deleted ? deleted.error : undefined },
    );
    const safeToRepeat =
      deleted.status === 'unknown' ? deleted.safeToRepeat === true : deleted.status === 'refused';
    return { status: 'unknown', error, safeToRepeat };
  }

  /** Returns null once the dead-letter queue has the job, and otherwise the outcome of the settlement. */
  async #deadLetter(receipt: SqsReceipt, failure: Failure): Promise<SettleOutcome | null> {
    const target = await this.#deadLetters.targetOf(receipt.queue);
    if (target instanceof QueueConfigurationException) return this.#keepHidden(receipt, target);
    if (target instanceof Error) return unsettled(target, true);
    const failed = await this.#sendCopy(target, receipt, failure);
    if (failed === null) return null;
    if (failed.isTooLarge) {
      const bytes = Buffer.byteLength(receipt.message.body);
      return this.#keepHidden(receipt, tooLarge(failed, 'fail()', target.sqsName, bytes));
    }
    const error = this.#queues.translate(failed, 'fail()', target);
    if (!failed.isPermanent) return unsettled(error, true);
    const message = `fail(): ${whyCopyRejected(failed, target.sqsName)}`;
    return this.#keepHidden(receipt, new ServerRefused(message, { cause: error.cause }));
  }

  /**
   * Sends a copy to the dead-letter queue, with fewer details if that queue rejects its size. Returns null when the copy is
   * confirmed. An unconfirmed copy is sent again, because otherwise the job would run again and be copied again anyway.
   */
  async #sendCopy(target: Target, receipt: SqsReceipt, failure: Failure): Promise<RequestFailed | null> {
    const { maxMessageBytes, queuePrefix } = this.#queues.settings;
    let copy = deadLetterCopy(receipt, failure, maxMessageBytes, queuePrefix);
    for (;;) {
      const [failed = null] = await this.#queues.sendMessages(target, [copy], true);
      if (failed?.isTooLarge !== true) return failed;
      const maxBytes = Math.min(failed.sizeLimit ?? Infinity, copy.bytes - 1);
      copy = deadLetterCopy(receipt, failure, maxBytes, queuePrefix);
      if (copy.bytes > maxBytes) return failed;
    }
  }

  /**
   * Handles a failed job that no dead-letter queue takes. Deleting it would lose it, and leaving it would run it again after
   * every lease, so it is hidden for what is left of its 12 hours.
   */
  async #keepHidden(receipt: SqsReceipt, cause: Error): Promise<SettleOutcome> {
    if (receipt.visibility(MAX_VISIBILITY_SECONDS, this.#queues.now()) === null) return { status: 'stale' };
    const hidden = await this.hide({ receipt, seconds: MAX_VISIBILITY_SECONDS, action: 'fail()' });
    const error = new OutcomeUnknown(
      `${cause.message} The job stays in the queue "${receipt.queue}" and is delivered again within 12 hours.`,
      { cause },
    );
    const safeToRepeat = 'error' in hidden && receipt.isHiddenAt(this.#queues.now());
    return { status: 'unknown', error, safeToRepeat };
  }

  async #sendDeletions(queue: string, entries: readonly Deletion[]): Promise<readonly SettleOutcome[]> {
    const attempt = (batch: readonly Deletion[]): Promise<BatchResults> =>
      this.#attemptDeletions(queue, batch);
    const results = await this.#queues.retryBatch(entries, attempt, () => true);
    return entries.map((entry, place) => {
      const failure = results[place] ?? null;
      const { unconfirmedDelete } = entry.receipt;
      if (failure?.isStale !== true || unconfirmedDelete === null)
        return this.#outcomeOf(entry, failure, true);
      // While the message is hidden, only the earlier attempt can have deleted it.
      return this.#outcomeOf(entry, this.#isHidden(entry) ? null : unconfirmedDelete, false);
    });
  }

  async #attemptDeletions(queue: string, entries: readonly Deletion[]): Promise<BatchResults> {
    const handles = entries.map(({ receipt }) => ({ ReceiptHandle: receipt.receiptHandle }));
    const results = await this.#queues.attemptBatch('DeleteMessageBatch', queue, handles);
    for (const [place, { receipt }] of entries.entries()) {
      if (results[place]?.mayBeApplied === true) receipt.unconfirmedDelete = results[place];
    }
    return results;
  }

  async #sendChanges(queue: string, entries: readonly VisibilityChange[]): Promise<readonly SettleOutcome[]> {
    // A repeat that was reported as safe may be too late by now.
    const timely = entries.filter(
      (entry) =>
        entry.releases !== true || entry.receipt.unconfirmedRelease === null || this.#isHidden(entry),
    );
    const results = await this.#queues.retryBatch(
      timely,
      (batch) => this.#attemptChanges(queue, batch),
      (entry) => this.#isHidden(entry),
    );
    return entries.map((entry) => {
      const { receipt } = entry;
      const place = timely.indexOf(entry);
      const earlier = entry.releases === true ? receipt.unconfirmedRelease : null;
      const failure = place < 0 ? earlier : combined(earlier, results[place] ?? null);
      const safeToRepeat = this.#isHidden(entry);
      if (failure === null || !safeToRepeat) receipt.unconfirmedRelease = null;
      else if (entry.releases === true && failure.mayBeApplied) receipt.unconfirmedRelease = failure;
      return this.#outcomeOf(entry, failure, safeToRepeat);
    });
  }

  async #attemptChanges(queue: string, entries: readonly VisibilityChange[]): Promise<BatchResults> {
    const sentAtMs = this.#queues.now();
    const changes = entries.map(({ receipt, seconds }) => ({
      ReceiptHandle: receipt.receiptHandle,
      // Less of the 12 hours is left at each attempt.
      VisibilityTimeout: receipt.visibility(seconds, sentAtMs)?.seconds ?? 0,
    }));
    const results = await this.#queues.attemptBatch('ChangeMessageVisibilityBatch', queue, changes);
    for (const [place, { receipt }] of entries.entries()) {
      const untilMs = sentAtMs + (changes[place]?.VisibilityTimeout ?? 0) * 1_000;
      const failure = results[place];
      if (failure === null) receipt.hiddenUntilMs = untilMs;
      else if (failure?.mayBeApplied === true)
        receipt.hiddenUntilMs = Math.min(receipt.hiddenUntilMs, untilMs);
    }
    return results;
  }

  #isHidden({ receipt }: Deletion): boolean {
    return receipt.isHiddenAt(this.#queues.now());
  }

  #outcomeOf(
    { receipt, action }: Deletion,
    failure: RequestFailed | null,
    safeToRepeat: boolean,
  ): SettleOutcome {
    if (failure === null) return { status: 'applied' };
    if (failure.isStale) return { status: 'stale' };
    return unsettled(this.#queues.translate(failure, action, receipt.queue), safeToRepeat);
  }
}

/** Returns the outcome of a settlement that failed. Throws an error that is not the server's. */
function unsettled(error: Error, safeToRepeat: boolean): SettleOutcome {
  return failedSettlement(error).status === 'refused'
    ? { status: 'refused', error }
    : { status: 'unknown', error, safeToRepeat };
}
