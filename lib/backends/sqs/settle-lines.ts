import type { SettleOutcome } from '../../contract/index.js';
import { failedSettlement } from '../../contract/failed-outcomes.js';
import { Batcher } from '../../internal/batcher.js';
import { InFlight } from '../../internal/in-flight.js';
import { attemptBatch, type BatchResults, combined, idOf, retryBatch } from './batch-requests.js';
import { hiddenTime } from './hidden-time.js';
import type { RequestFailed } from './request-failed.js';
import { isEndedDelivery } from './service-codes.js';
import { BATCH_ENTRIES } from './service-limits.js';
import type { SqsBackendParts } from './sqs-backend-parts.js';
import type { SqsReceipt } from './sqs-receipt.js';

/** Requests are billed, so a batch that is not full waits for the one in flight. */
const BATCHING = { maxCount: BATCH_ENTRIES, overlap: 'when-full' } as const;

/** What is asked of one message, and by whom: "ack()". */
interface Removal {
  readonly receipt: SqsReceipt;
  readonly action: string;
}

interface Hiding extends Removal {
  /** How long the message stays hidden from now on. */
  readonly seconds: number;
  /** The job is returned to its queue. Otherwise only its lease changes. */
  readonly releases?: boolean;
}

interface Lines {
  readonly removals: Batcher<Removal, SettleOutcome>;
  readonly hidings: Batcher<Hiding, SettleOutcome>;
  readonly returns: InFlight;
}

/**
 * Removals and changes of visibility that are under way together become batches, those of each queue apart.
 *
 * A removal is always safe to repeat, because its job is finished. A change of visibility is safe to repeat only while
 * the message is certainly hidden. After that, it could shorten the lease of another worker's delivery.
 */
export class SettleLines {
  private readonly byQueue = new Map<string, Lines>();

  constructor(private readonly parts: Pick<SqsBackendParts, 'wire' | 'urls' | 'now'>) {}

  remove(removal: Removal): Promise<SettleOutcome> {
    return this.linesOf(removal.receipt.queue).removals.add(removal);
  }

  hide(hiding: Hiding): Promise<SettleOutcome> {
    const { hidings, returns } = this.linesOf(hiding.receipt.queue);
    return hiding.seconds === 0 ? returns.track(hidings.add(hiding)) : hidings.add(hiding);
  }

  /** Resolves when what is being given back at once has been. Renewals are not waited for: they may never pause. */
  async returned(queues: readonly string[]): Promise<void> {
    for (const queue of queues) await this.byQueue.get(queue)?.returns.ended();
  }

  private linesOf(queue: string): Lines {
    let lines = this.byQueue.get(queue);
    if (lines === undefined) {
      lines = {
        removals: new Batcher({ ...BATCHING, send: (entries) => this.sendRemovals(queue, entries) }),
        hidings: new Batcher({ ...BATCHING, send: (entries) => this.sendHidings(queue, entries) }),
        returns: new InFlight(),
      };
      this.byQueue.set(queue, lines);
    }
    return lines;
  }

  private async sendRemovals(queue: string, entries: readonly Removal[]): Promise<readonly SettleOutcome[]> {
    const attempt = (batch: readonly Removal[]): Promise<BatchResults> => this.attemptRemovals(queue, batch);
    const results = await retryBatch(this.parts.wire.retries(), entries, attempt, () => true);
    return entries.map((entry, place) => {
      const failure = results[place] ?? null;
      const { receipt } = entry;
      if (!isEndedDelivery(failure?.answer) || receipt.unconfirmedDelete === null) {
        return this.outcomeOf(entry, failure, true);
      }
      // While the message is hidden, only the earlier attempt can have deleted it.
      return this.outcomeOf(entry, this.isHidden(entry) ? null : receipt.unconfirmedDelete, false);
    });
  }

  private async attemptRemovals(queue: string, entries: readonly Removal[]): Promise<BatchResults> {
    const { urls, wire } = this.parts;
    const Entries = entries.map(({ receipt }, place) => ({
      Id: idOf(place),
      ReceiptHandle: receipt.receiptHandle,
    }));
    const results = await attemptBatch(urls, queue, entries, (url) =>
      wire.send('DeleteMessageBatch', { QueueUrl: url, Entries }),
    );
    for (const [place, { receipt }] of entries.entries()) {
      if (results[place]?.mayBeApplied === true) receipt.unconfirmedDelete = results[place];
    }
    return results;
  }

  private async sendHidings(queue: string, entries: readonly Hiding[]): Promise<readonly SettleOutcome[]> {
    // A repeat that was safe when the caller was told so may be too late by now.
    const timely = entries.filter(
      (entry) => entry.releases !== true || entry.receipt.unconfirmedRelease === null || this.isHidden(entry),
    );
    const results = await retryBatch(
      this.parts.wire.retries(),
      timely,
      (batch) => this.attemptHidings(queue, batch),
      (entry) => this.isHidden(entry),
    );
    return entries.map((entry) => {
      const { receipt } = entry;
      const place = timely.indexOf(entry);
      const earlier = entry.releases === true ? receipt.unconfirmedRelease : null;
      const failure = place < 0 ? earlier : combined(earlier, results[place] ?? null);
      const safeToRepeat = this.isHidden(entry);
      if (failure === null || !safeToRepeat) receipt.unconfirmedRelease = null;
      else if (entry.releases === true && failure.mayBeApplied) receipt.unconfirmedRelease = failure;
      return this.outcomeOf(entry, failure, safeToRepeat);
    });
  }

  private async attemptHidings(queue: string, entries: readonly Hiding[]): Promise<BatchResults> {
    const { urls, wire, now } = this.parts;
    const sentAtMs = now();
    const Entries = entries.map(({ receipt, seconds }, place) => ({
      Id: idOf(place),
      ReceiptHandle: receipt.receiptHandle,
      // Less of the 12 hours is left at each attempt.
      VisibilityTimeout: hiddenTime(seconds, receipt.askedAtMs, sentAtMs)?.seconds ?? 0,
    }));
    const results = await attemptBatch(urls, queue, entries, (url) =>
      wire.send('ChangeMessageVisibilityBatch', { QueueUrl: url, Entries }),
    );
    for (const [place, { receipt }] of entries.entries()) {
      const untilMs = sentAtMs + (Entries[place]?.VisibilityTimeout ?? 0) * 1_000;
      const failure = results[place];
      if (failure === null) receipt.hiddenUntilMs = untilMs;
      else if (failure?.mayBeApplied === true)
        receipt.hiddenUntilMs = Math.min(receipt.hiddenUntilMs, untilMs);
    }
    return results;
  }

  private isHidden({ receipt }: Removal): boolean {
    return receipt.isHiddenAt(this.parts.now());
  }

  private outcomeOf(
    { receipt, action }: Removal,
    failure: RequestFailed | null,
    safeToRepeat: boolean,
  ): SettleOutcome {
    if (failure === null) return { status: 'applied' };
    if (isEndedDelivery(failure.answer)) return { status: 'stale' };
    return unsettled(this.parts.urls.translate(failure, action, receipt.queue), safeToRepeat);
  }
}

/** Returns the outcome of a settlement that failed. Throws an error that is not the server's. */
export function unsettled(error: Error, safeToRepeat: boolean): SettleOutcome {
  return failedSettlement(error).status === 'refused'
    ? { status: 'refused', error }
    : { status: 'unknown', error, safeToRepeat };
}
