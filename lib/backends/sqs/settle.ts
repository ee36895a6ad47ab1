import { type Failure, OutcomeUnknown, type SettleOutcome, type Settlement } from '../../contract/index.js';
import { tooLarge } from './errors.js';
import { deadLetterCopy, MAX_VISIBILITY_SECONDS } from './message.js';
import type { SqsQueues } from './queues.js';
import { asSqsReceipt, type SqsReceipt } from './receipt.js';
import type { RequestFailed } from './request-failed.js';
import { type SettlementBatches, unsettled } from './settlement-batches.js';

/** Turns each settlement into a delete or a visibility change. */
export class Settler {
  readonly #queues: SqsQueues;
  readonly #batches: SettlementBatches;

  constructor(queues: SqsQueues, batches: SettlementBatches) {
    this.#queues = queues;
    this.#batches = batches;
  }

  settle(settlement: Settlement): Promise<SettleOutcome> {
    const receipt = asSqsReceipt(settlement.receipt);
    if (settlement.operation === 'extend') return this.#extend(receipt, settlement.seconds);
    receipt.settled();
    if (settlement.operation === 'ack') return this.#batches.delete({ receipt, action: 'ack()' });
    if (settlement.operation === 'fail') return this.#fail(receipt, settlement.failure);
    return this.#release(receipt, settlement.delaySeconds, `${settlement.operation}()`);
  }

  async #release(receipt: SqsReceipt, delaySeconds: number, action: string): Promise<SettleOutcome> {
    const visibility = receipt.visibility(delaySeconds, this.#queues.now());
    if (visibility === null) return { status: 'stale' };
    return this.#batches.hide({ receipt, seconds: visibility.seconds, action, releases: true });
  }

  async #extend(receipt: SqsReceipt, seconds: number): Promise<SettleOutcome> {
    const visibility = receipt.visibility(seconds, this.#queues.now());
    if (visibility === null) return { status: 'stale' };
    if (visibility.isCapped) {
      receipt.endsIn(visibility.leftMs);
      // A timeout of 0 would end the lease early.
      if (visibility.seconds === 0) return { status: 'applied' };
    }
    return this.#batches.hide({ receipt, seconds: visibility.seconds, action: 'extend()' });
  }

  async #fail(receipt: SqsReceipt, failure: Failure): Promise<SettleOutcome> {
    const { deadLetterQueue } = this.#queues.settings;
    if (deadLetterQueue === undefined) return this.#batches.delete({ receipt, action: 'fail()' });
    const notCopied = receipt.isDeadLettered ? null : await this.#sendCopy(deadLetterQueue, receipt, failure);
    if (notCopied?.isTooLarge === true) return this.#keepHidden(deadLetterQueue, receipt, notCopied);
    if (notCopied !== null)
      return unsettled(this.#queues.translate(notCopied, 'fail()', deadLetterQueue), true);
    receipt.isDeadLettered = true;
    const deleted = await this.#batches.delete({ receipt, action: 'fail()' });
    if (deleted.status === 'applied') return deleted;
    const error = new OutcomeUnknown(
      `fail(): the job was copied to "${deadLetterQueue}", but SQS did not confirm its deletion from the queue ` +
        `"${receipt.queue}". It may run again and then be copied a second time.`,
      { cause: 'error' in deleted ? deleted.error : undefined },
    );
    const safeToRepeat =
      deleted.status === 'unknown' ? deleted.safeToRepeat === true : deleted.status === 'refused';
    return { status: 'unknown', error, safeToRepeat };
  }

  /**
   * Sends a copy to the dead-letter queue, with fewer details if that queue rejects its size. Returns null when the copy is
   * confirmed. An unconfirmed copy is sent again, because otherwise the job would run again and be copied again anyway.
   */
  async #sendCopy(
    deadLetterQueue: string,
    receipt: SqsReceipt,
    failure: Failure,
  ): Promise<RequestFailed | null> {
    let copy = deadLetterCopy(receipt, failure, this.#queues.settings.maxMessageBytes);
    for (;;) {
      const [failed = null] = await this.#queues.sendMessages(deadLetterQueue, [copy], true);
      if (failed?.isTooLarge !== true) return failed;
      const maxBytes = Math.min(failed.sizeLimit ?? Infinity, copy.bytes - 1);
      copy = deadLetterCopy(receipt, failure, maxBytes);
      if (copy.bytes > maxBytes) return failed;
    }
  }

  /**
   * Handles a failed job that does not fit into the dead-letter queue. Deleting it would lose it, and leaving it would run
   * it again after every lease, so it is hidden for as long as SQS allows.
   */
  async #keepHidden(
    deadLetterQueue: string,
    receipt: SqsReceipt,
    failed: RequestFailed,
  ): Promise<SettleOutcome> {
    await this.#batches.hide({ receipt, seconds: MAX_VISIBILITY_SECONDS, action: 'fail()' });
    const bytes = Buffer.byteLength(receipt.message.body);
    const cause = tooLarge(failed, 'fail()', this.#queues.nameOf(deadLetterQueue), bytes);
    const error = new OutcomeUnknown(
      `${cause.message} The job stays in the queue "${receipt.queue}" and is delivered again within 12 hours.`,
      { cause },
    );
    return { status: 'unknown', error, safeToRepeat: false };
  }
}
