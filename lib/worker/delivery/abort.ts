import { JobTimeoutException, LeaseLostException, type QueuedJob } from '../../contract/index.js';
import { describeJob } from '../report/log.js';

/** The signal of one delivery, and why it aborted. */
export class AbortState {
  /** Null unless the worker is forced to stop. */
  stopReason: Error | null = null;
  /** Called at a forced stop. The signal cannot report that after a timeout has aborted it. */
  onStop: (() => void) | undefined;
  readonly #job: QueuedJob;
  #onAbort: ((reason: Error) => void) | undefined;
  /** Created on first use, because it is expensive and most handlers never read it. */
  #controller: AbortController | null = null;
  #reason: Error | null = null;
  /** The backend's signal for a closed channel. All deliveries of the channel share it. */
  #lost: AbortSignal | null;

  constructor(job: QueuedJob) {
    this.#job = job;
    this.#lost = job.lost;
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#noteLoss();
      this.#controller = new AbortController();
      if (this.#reason !== null) this.#controller.abort(this.#reason);
      // Not for every delivery, because adding a listener scans all the others.
      else this.#lost?.addEventListener('abort', this);
    }
    return this.#controller.signal;
  }

  get isSignalAborted(): boolean {
    return this.#reason !== null && this.#isObserved;
  }

  /** For a handler whose signal is in another process. Unlike a signal, it reports every reason, and not only the first. */
  observe(onAbort: (reason: Error) => void): void {
    this.#onAbort = onAbort;
    this.#lost?.addEventListener('abort', this);
  }

  get #isObserved(): boolean {
    return this.#controller !== null || this.#onAbort !== undefined;
  }

  get reason(): Error | null {
    this.#noteLoss();
    return this.#reason;
  }

  /** The reason, if the delivery has lost its lease. */
  get loss(): Error | null {
    const { reason } = this;
    return reason instanceof LeaseLostException ? reason : null;
  }

  /** Why the worker asked the handler to end, if that is not the job's fault. */
  get interruption(): 'forced-stop' | 'lease-lost' | null {
    const { loss, stopReason } = this;
    if (stopReason !== null) return 'forced-stop';
    return loss === null ? null : 'lease-lost';
  }

  /** Only the first reason counts. */
  abort(reason: Error): void {
    this.#noteLoss();
    this.#reason ??= reason;
    this.#controller?.abort(this.#reason);
    this.#onAbort?.(reason);
  }

  stop(reason: Error): void {
    this.stopReason ??= reason;
    this.abort(reason);
    this.onStop?.();
  }

  /** The job has a new receipt. Call it only if nothing has seen the signal abort. */
  forgetLoss(job: QueuedJob): void {
    this.stopListening();
    if (this.#reason instanceof LeaseLostException) this.#reason = this.stopReason;
    this.#lost = job.lost;
    if (this.#isObserved) this.#lost?.addEventListener('abort', this);
  }

  /** Call when the delivery has ended, because the channel's signal outlives it. */
  stopListening(): void {
    this.#noteLoss();
    if (this.#isObserved) this.#lost?.removeEventListener('abort', this);
    this.#lost = null;
  }

  /** Makes this object the listener of the channel's signal, which saves a function for each delivery. */
  handleEvent(): void {
    this.#noteLoss();
  }

  #noteLoss(): void {
    if (this.#lost?.aborted !== true) return;
    const cause: unknown = this.#lost.reason;
    this.#lost = null;
    const detail = cause instanceof Error ? ` (${cause.message})` : '';
    const message = `${describeJob(this.#job)} lost its delivery${detail}. Another worker may run it, so stop the handler.`;
    this.abort(new LeaseLostException(message, { cause }));
  }
}

/** The timeout of a job with its middleware, and the grace period after it. The watchdog drives it through `check()`. */
export class TimeLimit {
  /** The end of the timeout, then the end of the grace period, then Infinity. */
  dueAt: number;
  /** Null until the job has timed out. */
  error: JobTimeoutException | null = null;
  readonly #job: QueuedJob;
  readonly #seconds: number;
  readonly #graceSeconds: number;
  #onGraceOver: (() => void) | undefined;
  #heldAt: number | null = null;

  constructor(job: QueuedJob, seconds: number, graceSeconds: number) {
    this.#job = job;
    this.#seconds = seconds;
    this.#graceSeconds = graceSeconds;
    this.dueAt = performance.now() + seconds * 1_000;
  }

  /** Returns whether the grace period ends before the attempt does. The end of the attempt cancels the limit. */
  endsBefore(attempt: Promise<unknown>): Promise<boolean> {
    return new Promise((resolve) => {
      this.#onGraceOver = () => resolve(true);
      void attempt.then(() => {
        this.dueAt = Infinity;
        resolve(false);
      });
    });
  }

  /** Stops the clock until `restart()`, unless the job has timed out. */
  pause(): void {
    if (this.error === null) this.dueAt = Infinity;
  }

  restart(): void {
    if (this.error === null) this.dueAt = performance.now() + this.#seconds * 1_000;
  }

  get isHeld(): boolean {
    return this.#heldAt !== null;
  }

  /** Unlike `pause()`, it continues with the time that was left. It never holds the grace period. */
  hold(isHeld: boolean): void {
    const now = performance.now();
    this.dueAt += now - (this.#heldAt ?? now);
    this.#heldAt = isHeld && this.error === null ? now : null;
  }

  check(now: number): void {
    if (now < this.dueAt || this.isHeld) return;
    if (this.error !== null) {
      this.dueAt = Infinity;
      this.#onGraceOver?.();
      return;
    }
    this.dueAt = now + this.#graceSeconds * 1_000;
    this.error = new JobTimeoutException(
      `${describeJob(this.#job)} timed out after ${this.#seconds} s, including middleware. Raise timeoutSeconds, or ` +
        'make the job faster. To end it promptly, pass delivery.signal to the calls that it awaits.',
    );
  }
}
