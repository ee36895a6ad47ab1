import {
  InvalidQueueArgumentException,
  JobCancelledException,
  LeaseLostException,
} from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { randomText } from '../../internal/random.js';
import type { Ticker } from '../../internal/time.js';
import {
  type HeldDelivery,
  PROGRESS_AT,
  type RunningStep,
  storedPiece,
  type Verdict,
} from '../../queue/index.js';
import { claimOf, isStaleDelivery, type Outages, SHORT_RETRY_MS, type Tracker } from '../tracking/index.js';
import { secretsMarkOf } from './display.js';
import { type NumberedPage, type Pages, purposeOf, type Segment } from './pages.js';
import { QUICK_POLLS_MS } from './reader.js';

const MAX_OUTPUT_BYTES = 16 * 1_024 * 1_024;
/** With the largest piece on top, and encrypted, a page still fits a record. */
const BUFFER_BYTES = 256 * 1_024;
/** The most that a segment adds to a page, besides its pieces. */
const SEGMENT_BYTES = 300;

interface Parts {
  readonly pages: Pages;
  readonly tracker: Tracker;
  readonly outages: Outages;
  readonly ticks: Ticker;
  begin(id: string, step: string, retentionSeconds: number): Promise<{ attempt: number; isFirst: boolean }>;
}

/** One attempt of the job, or of a step. */
interface Run {
  attempt: number;
  readonly step: RunningStep | undefined;
}

/** Buffers the pieces of one delivery, and stores them as pages, one at a time. */
export class OutputWriter {
  readonly #parts: Parts;
  readonly #delivery: HeldDelivery;
  readonly #id = randomText(6, 'base64url');
  readonly #runs = new Map<RunningStep | undefined, Run>();
  #buffer: { readonly run: Run; readonly pieces: Segment['pieces'] }[] = [];
  /** The sizes of the buffered pieces, and of those that are being stored. */
  #bytes = { buffered: 0, inFlight: 0 };
  #newest: NumberedPage | null = null;
  /** The last call of `write()`. Each waits for the one before, so that calls which nothing awaits keep their order. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  /** Resolves when all buffered pieces are stored, or lost. */
  #storing: Promise<unknown> = Promise.resolve();
  /** Stores the buffer without waiting for the next tick. */
  #hurry: (() => void) | undefined;
  #storedAt = -Infinity;
  /** Why pieces are missing through no fault of the job. The job must then not succeed. */
  #loss: unknown;
  /** No further page may be written. */
  #isStopped = false;
  #isClosed = false;

  constructor(parts: Parts, delivery: HeldDelivery) {
    this.#parts = parts;
    this.#delivery = delivery;
  }

  write(data: unknown): Promise<void> {
    const delivery = this.#delivery;
    const step = delivery.runningStep?.('write()');
    const { abortReason } = delivery;
    // The handler may not await this call. A cancelled job must still store its step, which may need an undo.
    if (abortReason !== null && !(abortReason instanceof JobCancelledException)) this.#loss ??= abortReason;
    if (abortReason !== null) throw abortReason;
    if (delivery.hasEnded || step?.hasEnded)
      throw new InvalidQueueArgumentException('write(): the job or its step has ended. Await this call.');
    const text = storedPiece(data);
    if (step) step.beforeEnd ??= () => this.flush();
    PROGRESS_AT.set(delivery, Date.now());
    const writing = this.#lastWrite.then(() => this.#add(step, text));
    this.#lastWrite = writing.catch(() => undefined);
    return writing;
  }

  /** Stores all pieces now. It rejects if any is missing. */
  async flush(): Promise<void> {
    await this.#lastWrite;
    await this.#emptyBuffer();
  }

  /** Returns another verdict if the job would succeed without its whole output. */
  async close(verdict: Verdict): Promise<Verdict | undefined> {
    if (this.#isClosed) return undefined;
    this.#isClosed = true;
    const flushing = this.flush().catch(() => undefined);
    // The job starts over after any other verdict, so its pieces are not worth a long wait.
    await ('delaySeconds' in verdict ? endsWithin(SHORT_RETRY_MS, flushing) : flushing);
    this.#isStopped = true;
    if (this.#loss === undefined || verdict.action !== 'succeed' || this.#delivery.isCompleted)
      return undefined;
    return this.#delivery.interruption ?? { action: 'requeue', error: this.#loss, delaySeconds: 0 };
  }

  async #add(step: RunningStep | undefined, text: string): Promise<void> {
    const run = this.#runs.get(step) ?? (await this.#begin(step));
    if (this.#bytes.buffered + this.#buffer.length * SEGMENT_BYTES >= BUFFER_BYTES) await this.#emptyBuffer();
    if (this.#isStopped) throw this.#loss ?? new InvalidQueueArgumentException('write(): the job has ended.');
    const bytes = Buffer.byteLength(text);
    const { buffered, inFlight } = this.#bytes;
    if ((this.#newest?.bytes ?? 0) + inFlight + buffered + bytes > MAX_OUTPUT_BYTES) {
      throw new InvalidQueueArgumentException(
        `write(): the output of a job can have ${MAX_OUTPUT_BYTES} bytes, including that of its earlier attempts. Store ` +
          'large data elsewhere, and write a reference.',
      );
    }
    if (this.#buffer.length === 0) this.#scheduleStoring();
    if (this.#buffer.at(-1)?.run !== run) this.#buffer.push({ run, pieces: [] });
    this.#buffer.at(-1)?.pieces.push(JSON.parse(text) as Segment['pieces'][number]);
    this.#bytes.buffered += bytes;
  }

  async #begin(step: RunningStep | undefined): Promise<Run> {
    const { job } = this.#delivery;
    const { begin, tracker } = this.#parts;
    const retentionSeconds = tracker.records.retentionOf(job);
    const { attempt, isFirst } = await this.#request(() => begin(job.id, step?.name ?? '', retentionSeconds));
    const run = { attempt, step };
    this.#runs.set(step, run);
    if (!isFirst && this.#runs.size === 1) await this.#findEnd();
    return run;
  }

  async #emptyBuffer(): Promise<void> {
    this.#hurry?.();
    await this.#storing;
    if (this.#loss !== undefined) throw this.#loss;
  }

  #scheduleStoring(): void {
    const hurried = new Promise<void>((resolve) => (this.#hurry = resolve));
    this.#storing = this.#storing
      .then(() => Promise.race([hurried, this.#parts.ticks.next()]))
      .then(() => this.#storePage())
      .catch((error: unknown) => (this.#loss ??= error));
  }

  async #storePage(): Promise<void> {
    const { pages, tracker } = this.#parts;
    const { id } = this.#delivery.job;
    const taken = this.#buffer.splice(0);
    this.#bytes = { buffered: 0, inFlight: this.#bytes.buffered };
    for (;;) {
      const { origin = this.#id, number = -1, bytes = 0 } = this.#newest ?? {};
      const segments = taken.map(({ run: { attempt, step }, pieces }): Segment => {
        return { attempt, step: step?.name, secrets: secretsMarkOf(this.#delivery, step), pieces };
      });
      const page = {
        number: number + 1,
        origin,
        writer: this.#id,
        bytes: bytes + this.#bytes.inFlight,
        attempt: segments.at(-1)?.attempt ?? 0,
        segments: tracker.connection.keyring.encrypt(purposeOf(id, number + 1), segments),
      };
      const notifies = performance.now() - this.#storedAt >= QUICK_POLLS_MS / 2;
      if (await this.#request(() => pages.create(id, page, notifies))) {
        [this.#newest, this.#bytes.inFlight, this.#storedAt] = [page, 0, performance.now()];
        return;
      }
      await this.#findEnd();
    }
  }

  /**
   * Continues after the pages of earlier deliveries. The claim is read last. Otherwise a worker that freezes between the two reads
   * could continue after the pages of its successor.
   */
  #findEnd(): Promise<void> {
    const { pages, tracker } = this.#parts;
    const delivery = this.#delivery;
    return this.#request(async () => {
      const newest = await pages.newest(delivery.job.id);
      if (!claimOf(delivery)?.owns((await tracker.records.read(delivery.job.id)).value)) {
        delivery.abort(new LeaseLostException('Another worker has continued the output of this job.'));
        throw delivery.abortReason;
      }
      this.#newest = newest;
      // A job that was moved to another connection has a new head there.
      const run = this.#runs.get(undefined);
      if (run && newest && newest.writer !== this.#id)
        run.attempt = Math.max(run.attempt, newest.attempt + 1);
    });
  }

  /** Sends a request only while the delivery has its lease. After an error, nothing more is stored. */
  async #request<T>(send: () => Promise<T>): Promise<T> {
    const delivery = this.#delivery;
    try {
      return await this.#parts.outages.retryOrInterrupt(delivery, async () => {
        // After a stall, the worker soon renews the lease or reports its loss.
        while (
          isStaleDelivery(delivery) &&
          delivery.abortReason === null &&
          !delivery.isCompleted &&
          !this.#isStopped
        )
          await this.#parts.ticks.next();
        const { abortReason } = delivery;
        if (abortReason instanceof LeaseLostException || (abortReason && isStaleDelivery(delivery)))
          throw abortReason;
        if (this.#isStopped)
          throw this.#loss ?? new InvalidQueueArgumentException('write(): the job has ended.');
        return send();
      });
    } catch (error) {
      this.#loss ??= error;
      this.#isStopped = true;
      throw error;
    }
  }
}
