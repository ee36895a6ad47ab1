import type { Consumption } from '../../contract/index.js';
import type { ConsumerOptions, QueueConnection } from '../../queue/index.js';
import type { Lane } from './lanes.js';

/** The broker may still be about to deliver for this long after a job of the queue has arrived or ended. */
const ACTIVE_MS = 250;
/** The pace of a queue is judged by this many jobs. */
const SAMPLE_SIZE = 10;

/** One of several queues on a broker that pushes: its consumer if it has one, and what is known about its jobs. */
export class WatchedQueue {
  /** The prefetch window with which the consumer was opened. */
  window = 0;
  /** When a queue with a lane is next polled, after it was empty. */
  restsUntil = 0;
  #consumption: Promise<Consumption> | null = null;
  #stopping: Promise<void> | null = null;
  #activeAt = -Infinity;
  #sampled = 0;
  #slowestMs = 0;

  /**
   * `concurrency` is how many of its jobs the worker runs at a time. `lane` grants the permits of limits that all workers
   * share. Such a queue never has a consumer, because each job needs its permit first.
   */
  constructor(
    readonly name: string,
    readonly concurrency: number,
    readonly lane: Lane | undefined,
  ) {}

  get hasConsumer(): boolean {
    return this.#consumption !== null;
  }

  needsPoll(now: number): boolean {
    return !this.hasConsumer && now >= this.restsUntil && this.lane?.isBlocked !== true;
  }

  isActive(now: number): boolean {
    return now - this.#activeAt < ACTIVE_MS;
  }

  readonly markActive = (): void => {
    this.#activeAt = performance.now();
  };

  markEmpty(): void {
    this.#activeAt = -Infinity;
  }

  /** Records how long a polled job took. */
  sample(durationMs: number): void {
    this.#sampled += 1;
    this.#slowestMs = Math.max(this.#slowestMs, durationMs);
  }

  /** Whether a full sample of jobs stayed under the duration. A full sample is used only once. */
  takeSample(limitMs: number): boolean {
    if (this.#sampled < SAMPLE_SIZE) return false;
    const isQuick = this.#slowestMs < limitMs;
    this.#sampled = this.#slowestMs = 0;
    return isQuick;
  }

  async open(connection: QueueConnection, options: ConsumerOptions): Promise<void> {
    this.#sampled = this.#slowestMs = 0;
    this.#consumption = connection.consume(this.name, options);
    await this.#consumption;
  }

  /** Resolves when nothing more will arrive. The jobs that have arrived stay valid unless their channel is lost. */
  async stop(): Promise<void> {
    const stop = (consumption: Consumption): Promise<void> => consumption.stop();
    // `open()` reports a consumer that could not be opened.
    this.#stopping = this.#consumption?.then(stop, () => undefined) ?? this.#stopping;
    this.#consumption = null;
    await this.#stopping;
  }
}
