import { type Consumption, QueuedJob, QueueServerException } from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { unlessAborted } from '../../internal/time.js';
import type { ReserveAnswer } from '../../queue/index.js';
import type { FetchContext } from './poller.js';

interface Arrival {
  readonly answer: ReserveAnswer;
  readonly arrivedAt: number;
}

/**
 * Receives the deliveries that a broker pushes for one queue. The prefetch equals the concurrency.
 *
 * The broker sends the next job as soon as one is settled, but that job's slot may be free only later, when its scope is
 * disposed or its timed-out handler ends. So arrivals wait here for a slot. A smaller prefetch would not help, because it
 * is fixed for the life of a consumer.
 *
 * The broker must not send more jobs than the run may still take. So the consumer stops when no more than the prefetch
 * remain, and polls fetch the rest. A run with `once` never opens a consumer.
 */
export class Consumer {
  readonly #context: FetchContext;
  readonly #queue: string;
  readonly #onResponse: () => void;
  readonly #arrivals: Arrival[] = [];
  #consumption: Consumption | null = null;
  #stopping: Promise<void> | null = null;
  #failure: Error | null = null;
  /** What happens to arrivals after `close()`. */
  #afterClose: 'start' | 'requeue' | null = null;
  #waitsForSlot = false;
  #wake: (() => void) | undefined;

  constructor(context: FetchContext, queue: string, onResponse: () => void) {
    this.#context = context;
    this.#queue = queue;
    this.#onResponse = onResponse;
    // At once, so that the broker does not respond to later settlements with more jobs.
    context.signal.addEventListener('abort', () => {
      void this.#stop();
      this.#wake?.();
    });
  }

  /** Polls fetch the rest of the run. */
  get isFinished(): boolean {
    const isIdle = this.#consumption === null && this.#failure === null && this.#arrivals.length === 0;
    return isIdle && this.#isNearLimit;
  }

  /** Opens or stops the consumer as needed, starts waiting jobs, and waits until there is more to do. */
  async next(): Promise<void> {
    const { signal } = this.#context;
    // The worker may have stopped while the loop yielded.
    if (signal.aborted) return;
    // The deliveries of a consumer that has ended stay valid unless their channel is lost. They need no new consumer.
    this.#startWaiting();
    if (this.#failure !== null) await this.#rethrow(this.#failure);
    if (this.#isNearLimit) await this.#stop();
    else if (this.#consumption === null) await this.#open();
    this.#startWaiting();
    const expectsMore = this.#consumption !== null || this.#arrivals.length > 0;
    if (expectsMore && this.#failure === null && !signal.aborted) await this.#wait();
  }

  /**
   * Resolves when nothing more will arrive. With `start`, arrivals that find a slot still run. The others are requeued at
   * once, because another worker may be idle. Rejects with an internal error.
   */
  async close(arrivals: 'start' | 'requeue'): Promise<void> {
    this.#afterClose = arrivals;
    for (const arrival of this.#arrivals.splice(0)) this.#receive(arrival);
    await this.#stop();
    // A consumer that was still being opened may deliver yet.
    this.#afterClose = 'requeue';
    if (this.#failure !== null && !(this.#failure instanceof QueueServerException)) throw this.#failure;
  }

  get #isNearLimit(): boolean {
    return this.#context.limits.remaining <= this.#context.options.concurrency;
  }

  get #hasSlot(): boolean {
    return this.#context.slots.size < this.#context.options.concurrency;
  }

  async #open(): Promise<void> {
    const { connection, options, signal } = this.#context;
    const opening = connection.consume(this.#queue, {
      prefetch: options.concurrency,
      take: (answer, arrivedAt) => this.#receive({ answer, arrivedAt }),
      ended: (error) => {
        this.#failure = error;
        this.#wake?.();
      },
    });
    try {
      this.#consumption = await unlessAborted(opening, signal);
    } catch (error) {
      // `ended` may have received the same error, which must be reported only once.
      this.#failure = null;
      throw error;
    }
    if (this.#consumption === null) opening.then((late) => late.stop()).catch(() => undefined);
    else if (this.#failure === null) this.#onResponse();
  }

  async #rethrow(failure: Error): Promise<never> {
    await this.#stop();
    this.#failure = null;
    throw failure;
  }

  /** Never rejects. */
  #stop(): Promise<void> {
    if (this.#consumption === null) return Promise.resolve();
    return (this.#stopping ??= this.#consumption
      .stop()
      .catch((error: Error) => void (this.#failure ??= error))
      .then(() => {
        this.#consumption = null;
        this.#stopping = null;
      }));
  }

  #receive(arrival: Arrival): void {
    const context = this.#context;
    const { answer, arrivedAt } = arrival;
    if (this.#afterClose === null) {
      this.#arrivals.push(arrival);
      // A job that has a slot starts at once. The loop is woken only for waiting jobs and for the end of the run.
      const isOpen = this.#consumption !== null && this.#failure === null;
      if (isOpen && !context.signal.aborted && context.limits.reached() === null) this.#startWaiting();
      if (this.#arrivals.length > 0 || this.#isNearLimit) this.#wake?.();
    } else if (!isLost(answer)) {
      const mayStart = this.#afterClose === 'start' && this.#hasSlot;
      if (answer instanceof QueuedJob && !mayStart) context.requeue(answer, arrivedAt);
      else context.start(answer, arrivedAt);
    }
  }

  /** Starts the waiting arrivals in order, while there are slots. */
  #startWaiting(): void {
    const context = this.#context;
    for (let next = this.#arrivals[0]; next !== undefined; next = this.#arrivals[0]) {
      const { answer, arrivedAt } = next;
      if (answer instanceof QueuedJob && !isLost(answer)) {
        const mayStillArrive = this.#consumption === null ? 0 : context.options.concurrency;
        if (!this.#hasSlot || context.limits.remaining <= mayStillArrive) return;
      }
      this.#arrivals.shift();
      if (!isLost(answer)) context.start(answer, arrivedAt);
    }
  }

  /** Also ends after the poll timeout, so that the loop checks its limits and the worker stays live. */
  #wait(): Promise<void> {
    const { slots, limits } = this.#context;
    if (this.#arrivals.length > 0 && !this.#waitsForSlot) {
      this.#waitsForSlot = true;
      void slots.changed().then(() => {
        this.#waitsForSlot = false;
        this.#wake?.();
      });
    }
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, Math.min(limits.pollMs, LONGEST_TIMER_MS));
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

/** The broker redelivers a job whose channel has closed, so there is nothing to run or to settle. */
function isLost(answer: ReserveAnswer): boolean {
  return answer instanceof QueuedJob && answer.lost?.aborted === true;
}
