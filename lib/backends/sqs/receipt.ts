import type { Receipt } from '../../contract/index.js';
import type { RequestFailed } from './errors.js';
import { MAX_VISIBILITY_SECONDS, type MessageContent } from './message.js';

/** The time that a request is given to reach SQS. */
const TRANSIT_MS = 500;
/** Stays clear of the 12-hour limit, because a request takes time and SQS counts in whole seconds. */
const MARGIN_SECONDS = 5;

/** One delivery of a message. All times are in milliseconds on the backend's monotonic clock. */
export class SqsReceipt {
  /** The earliest time at which SQS may deliver the message again. */
  hiddenUntilMs = 0;
  /** The dead-letter queue has confirmed a copy, so a repeated fail only deletes the message. */
  isDeadLettered = false;
  /** The failure of a delete that may have been applied. */
  unconfirmedDelete: RequestFailed | null = null;
  /** The failure of a release that may have been applied, and that was reported as safe to repeat. */
  unconfirmedRelease: RequestFailed | null = null;
  readonly #lost = new AbortController();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    readonly queue: string,
    readonly receiptHandle: string,
    /** When the receive was sent, which is the earliest start of the 12 hours. */
    readonly requestedAtMs: number,
    readonly message: MessageContent,
  ) {}

  /** Aborts when the message has been hidden for 12 hours. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Whether a request that is sent now arrives before the message can be delivered again. */
  isHiddenAt(nowMs: number): boolean {
    return nowMs + TRANSIT_MS < this.hiddenUntilMs;
  }

  /** Fits a visibility timeout into what is left of the 12 hours. Returns null if they are over. */
  visibility(
    wantedSeconds: number,
    nowMs: number,
  ): { seconds: number; leftMs: number; isCapped: boolean } | null {
    const leftMs = MAX_VISIBILITY_SECONDS * 1_000 - (nowMs - this.requestedAtMs);
    if (leftMs <= 0) return null;
    const wanted = Math.ceil(wantedSeconds);
    const most = Math.max(0, Math.floor(leftMs / 1_000 - MARGIN_SECONDS));
    return { seconds: Math.min(wanted, most), leftMs, isCapped: wanted > most };
  }

  /** Aborts `lost` after the delay. SQS counts a blocked event loop too, so this is a plain timer. */
  endsIn(delayMs: number): void {
    clearTimeout(this.#timer);
    const reason = new Error(
      'The job has run for 12 hours, which is the limit of SQS. It is delivered again.',
    );
    this.#timer = setTimeout(() => this.#lost.abort(reason), delayMs).unref();
  }

  settled(): void {
    clearTimeout(this.#timer);
  }
}

export function asSqsReceipt(receipt: Receipt): SqsReceipt {
  if (receipt instanceof SqsReceipt) return receipt;
  throw new TypeError('settle(): the receipt is not from SQS. Settle a job on the backend that reserved it.');
}
