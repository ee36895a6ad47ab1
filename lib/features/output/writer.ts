import {
  InvalidQueueArgumentException,
  JobCancelledException,
  LeaseLostException,
} from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import type { ObservedCalls } from '../../internal/observed-promise.js';
import { randomText } from '../../internal/random.js';
import {
  type HeldDelivery,
  PROGRESS_AT,
  type RunningStep,
  storedPiece,
  type Verdict,
} from '../../queue/index.js';
import { claimOf, isStaleDelivery, type Outages, SHORT_RETRY_MS } from '../tracking/index.js';
import { secretsMarkOf } from './display.js';
import { type OutputStore, type Page, QUICK_POLLS_MS, type Segment } from './output-store.js';

const MAX_OUTPUT_BYTES = 16 * 1_024 * 1_024;
/** With the largest piece on top, and encrypted, a page still fits a record. */
const BUFFER_BYTES = 256 * 1_024;
/** The most that a segment adds to a page, besides its pieces. */
const SEGMENT_BYTES = 300;

/** Buffers the pieces of one delivery, and stores them as pages, one at a time. */
export class OutputWriter {
  readonly #id = randomText(6, 'base64url');
  readonly #attempts = new Map<RunningStep | undefined, number>();
  readonly #buffer: Segment[] = [];
  /** The size of the whole output, and of the part that is in the buffer. */
  readonly #bytes = { all: 0, buffered: 0 };
  #newest: Omit<Page, 'segments'> | null = null;
  /** Each call of `write()` waits for the one before, so that calls which nothing awaits keep their order. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  /** Resolves when all buffered pieces are stored, or lost. `#hurry` stores them without waiting for the next tick. */
  #storing: Promise<unknown> = Promise.resolve();
  #hurry: (() => void) | undefined;
  #storedAt = -Infinity;
  /** Why pieces are missing that the handler may not know of. The job must then not succeed. */
  #loss: unknown;
  /** Why no further page may be written. */
  #end: unknown;

  constructor(
    private readonly store: OutputStore,
    private readonly outages: Outages,
    private readonly delivery: HeldDelivery,
    /** The process of an isolated job checks its own calls. */
    private readonly calls?: ObservedCalls,
  ) {}

  write(data: unknown): Promise<void> {
    const { delivery } = this;
    const { track, class: name } = delivery.job.body;
    if (track === undefined || track.isTemporary) {
      throw new InvalidQueueArgumentException(
        `write(): job ${name} is not tracked, so nothing could read its output. Add \`track: true\` to the job.`,
      );
    }
    const step = delivery.runningStep?.('write()');
    if (step) step.beforeEnd ??= () => this.flush();
    // The handler may catch the error and return.
    this.#noteLoss(delivery.abortReason);
    delivery.assertRunning('write()', step);
    const text = storedPiece(data);
    PROGRESS_AT.set(delivery, Date.now());
    const writing = this.#lastWrite.then(() => this.#add(step, text));
    this.#lastWrite = writing.catch(() => undefined);
    return writing;
  }

  /** Stores all pieces now. It rejects if any is missing. */
  async flush(): Promise<void> {
    await this.#lastWrite;
    await this.calls?.assertNoneIgnored().catch((error: unknown) => this.#noteLoss(error));
    await this.#emptyBuffer();
  }

  /** A cancelled job must still store its step, which may need an undo. */
  #noteLoss(error: unknown): void {
    if (!(error instanceof JobCancelledException)) this.#loss ??= error;
  }

  /** Returns another verdict if the job would succeed without its whole output. */
  async close(verdict: Verdict): Promise<Verdict | undefined> {
    const flushing = this.flush().catch(() => undefined);
    // A job that is delivered again starts over, so its pieces are not worth a long wait.
    await ('delaySeconds' in verdict ? endsWithin(SHORT_RETRY_MS, flushing) : flushing);
    this.#end ??= new InvalidQueueArgumentException('write(): the job has ended.');
    if (!this.#loss || verdict.action !== 'succeed') return undefined;
    return this.delivery.interruption ?? this.delivery.verdictOn(this.#loss);
  }

  async #add(step: RunningStep | undefined, text: string): Promise<void> {
    const attempt = this.#attempts.get(step) ?? (await this.#begin(step));
    const buffer = this.#buffer;
    if (this.#bytes.buffered + buffer.length * SEGMENT_BYTES >= BUFFER_BYTES) await this.#emptyBuffer();
    if (this.#end) throw this.#end;
    const bytes = Buffer.byteLength(text);
    if (this.#bytes.all + bytes > MAX_OUTPUT_BYTES) {
      throw new InvalidQueueArgumentException(
        `write(): the output of a job can have ${MAX_OUTPUT_BYTES} bytes, including that of its earlier attempts. Store ` +
          'large data elsewhere, and write a reference.',
      );
    }
    if (buffer.length === 0) this.#scheduleStoring();
    const secrets = secretsMarkOf(this.delivery, step);
    const segment = { attempt, step: step?.name || undefined, secrets, pieces: [] };
    const last = buffer.at(-1);
    if (last?.attempt !== attempt || last.step !== segment.step || last.secrets !== secrets)
      buffer.push(segment);
    buffer.at(-1)?.pieces.push(JSON.parse(text) as Segment['pieces'][number]);
    this.#bytes.all += bytes;
    this.#bytes.buffered += bytes;
  }

  async #begin(step: RunningStep | undefined): Promise<number> {
    const { attempt, isFirst } = await this.#request(() => this.store.begin(this.delivery.job, step?.name));
    if (!isFirst && this.#attempts.size === 0) await this.#request(() => this.#findEnd());
    this.#attempts.set(step, attempt);
    return attempt;
  }

  async #emptyBuffer(): Promise<void> {
    this.#hurry?.();
    await this.#storing;
    if (this.#loss) throw this.#loss;
  }

  #scheduleStoring(): void {
    const hurried = new Promise<void>((resolve) => (this.#hurry = resolve));
    this.#storing = this.#storing
      .then(() => Promise.race([hurried, this.store.ticks.write.next()]))
      .then(() => this.#storeBuffer())
      .catch(() => undefined);
  }

  async #storeBuffer(): Promise<void> {
    const content = { writer: this.#id, segments: this.#buffer.splice(0), bytes: this.#bytes.all };
    this.#bytes.buffered = 0;
    const notifies = performance.now() - this.#storedAt >= QUICK_POLLS_MS / 2;
    for (;;) {
      const { origin = this.#id, number = -1 } = this.#newest ?? {};
      const page = { ...content, origin, number: number + 1 };
      if (await this.#request(() => this.store.create(this.delivery.job.id, page, notifies))) {
        this.#newest = page;
        this.#storedAt = performance.now();
        return;
      }
      await this.#request(() => this.#findEnd());
    }
  }

  /** The claim is read last. Otherwise a worker that freezes between the two reads could continue after the pages of its successor. */
  async #findEnd(): Promise<void> {
    const { store, delivery } = this;
    this.#newest = await store.newest(delivery.job.id);
    this.#bytes.all = Math.max(this.#bytes.all, this.#newest?.bytes ?? 0);
    if (claimOf(delivery)?.owns((await store.tracker.records.read(delivery.job.id)).value)) return;
    delivery.abort(new LeaseLostException('Another worker has continued the output of this job.'));
    throw delivery.signal.reason;
  }

  /** Sends a request only while the delivery has its lease. After an error, nothing more is stored. */
  #request<T>(send: () => Promise<T>): Promise<T> {
    const { delivery } = this;
    const sending = this.outages.retryOrInterrupt(delivery, async () => {
      // After a stall, the worker soon renews the lease or reports its loss.
      while (isStaleDelivery(delivery) && !delivery.abortReason && !this.#end)
        await this.store.ticks.write.next();
      if (this.#end) throw this.#end;
      if (isStaleDelivery(delivery) || delivery.abortReason instanceof LeaseLostException)
        throw delivery.signal.reason;
      return send();
    });
    return sending.catch((error: unknown) => Promise.reject((this.#loss = this.#end = error)));
  }
}
