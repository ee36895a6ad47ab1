import { type Consumption, QueueServerException } from '../../contract/index.js';
import { unlessAborted, Wakeup } from '../../internal/time.js';
import type { ReserveResult } from '../../queue/index.js';
import type { FetchContext } from './poller.js';

/**
 * Receives the deliveries that a broker pushes for one queue. The broker sends as many unsettled jobs as the concurrency and
 * the prefetch window allow. That number is fixed for the life of a consumer, so a large change replaces the consumer.
 *
 * The broker sends the next job as soon as one is settled, but that job's slot may be free only later, when its scope is
 * disposed or its timed-out handler ends. So arrivals may have to wait even without prefetch.
 *
 * The broker must not send more jobs than the run may still take. So the consumer stops when no more than the concurrency
 * remain, and polls fetch the rest. A run with `once` never opens a consumer.
 */
export class Consumer {
  readonly #context: FetchContext;
  readonly #queue: string;
  readonly #onResponse: () => void;
  #consumption: Consumption | null = null;
  /** The prefetch window with which the consumer was opened. */
  #window = 0;
  #isOpening = false;
  #stopping: Promise<void> | null = null;
  #failure: Error | null = null;
  readonly #wakeup = new Wakeup();

  constructor(context: FetchContext, queue: string, onResponse: () => void) {
    this.#context = context;
    this.#queue = queue;
    this.#onResponse = onResponse;
    context.waiting.mayStart = () => this.#mayStart();
    context.slots.onFree = () => {
      if (this.#consumption === null) this.#wakeup.wake();
    };
    // At once, so that the broker does not respond to later settlements with more jobs.
    context.signal.addEventListener('abort', () => {
      void this.#stop();
      this.#wakeup.wake();
    });
  }

  /** Polls fetch the rest of the run. */
  get isFinished(): boolean {
    const isIdle = this.#consumption === null && this.#failure === null && this.#context.waiting.size === 0;
    return isIdle && this.#isNearLimit;
  }

  /** Opens or stops the consumer as needed, and waits until there is more to do. */
  async next(): Promise<void> {
    const { signal, waiting, options, limits } = this.#context;
    // The worker may have stopped while the loop yielded.
    if (signal.aborted) return;
    if (this.#failure !== null) await this.#rethrow(this.#failure);
    if (this.#isNearLimit || this.#needsResizing) await this.#stop();
    // A new consumer knows nothing of the prefetched jobs that are still here.
    const hasRoom = !options.prefetch || waiting.size === 0;
    if (this.#consumption === null && this.#failure === null && hasRoom && !this.#isNearLimit)
      await this.#open();
    const expectsMore = this.#consumption !== null || waiting.size > 0;
    // The wait has a timeout, so that the loop checks its limits and the worker stays live.
    if (expectsMore && this.#failure === null && !signal.aborted && !waiting.isPaused)
      await this.#wakeup.wait(limits.pollMs);
  }

  /** Resolves when no more prefetched jobs can arrive. */
  async endPrefetch(): Promise<void> {
    if (this.#window > 0) await this.#stop();
  }

  /** Resolves when nothing more will arrive. Rejects with an internal error. */
  async close(): Promise<void> {
    await this.#stop();
    // A consumer that was still being opened may deliver yet.
    this.#context.waiting.close('requeue');
    if (this.#failure !== null && !(this.#failure instanceof QueueServerException)) throw this.#failure;
  }

  get #isNearLimit(): boolean {
    return this.#context.limits.remaining <= this.#context.options.concurrency;
  }

  /** Prefetch ends well before the run does, so that few jobs are left to requeue. */
  get #wantedWindow(): number {
    const { waiting, limits, options } = this.#context;
    const { size } = waiting.prefetch;
    return limits.remaining > 2 * (options.concurrency + size) ? size : 0;
  }

  get #needsResizing(): boolean {
    const wanted = this.#wantedWindow;
    if (wanted === this.#window || this.#consumption === null) return false;
    const { prefetch, concurrency } = this.#context.options;
    return wanted === prefetch || wanted >= 2 * this.#window + concurrency || wanted <= this.#window / 2;
  }

  /** Near the limit, a settlement would make an open consumer deliver a job too many. */
  #mayStart(): boolean {
    // A consumer cannot be stopped before it is open.
    if (this.#isOpening) return false;
    const isOpen = this.#consumption !== null;
    if (this.#context.limits.reached() === null && !(isOpen && this.#isNearLimit)) return true;
    this.#wakeup.wake();
    return false;
  }

  async #open(): Promise<void> {
    const { connection, options, signal, waiting } = this.#context;
    if (signal.aborted) return;
    this.#window = this.#wantedWindow;
    this.#isOpening = true;
    const opening = connection.consume(this.#queue, {
      prefetch: options.concurrency + this.#window,
      take: (item, arrivedAt) => this.#receive(item, arrivedAt),
      ended: (error) => {
        this.#failure = error;
        this.#wakeup.wake();
      },
    });
    try {
      this.#consumption = await unlessAborted(opening, signal);
    } catch (error) {
      // `ended` may have received the same error, which must be reported only once.
      this.#failure = null;
      throw error;
    } finally {
      this.#isOpening = false;
      waiting.startWaiting();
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
        // Its deliveries stay valid unless their channel is lost. They need no new consumer.
        this.#context.waiting.startWaiting();
      }));
  }

  /** The loop is woken only if the consumer must change. */
  #receive(item: ReserveResult, arrivedAt: number): void {
    this.#context.start(item, arrivedAt);
    if (this.#isNearLimit || this.#context.waiting.isPaused || this.#needsResizing) this.#wakeup.wake();
  }
}
