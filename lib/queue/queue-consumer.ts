import type { QueuedJob } from '../contract/index.js';
import type { QueueConnection } from './queue-connection.js';
import type { Queue } from './queue.js';
import type { ReserveAnswer } from './receiver.js';
import type { DelayOption } from './settler.js';

/**
 * Fetches and settles jobs without a worker, for tests, migrations and tools. Settle every job that you fetch. An
 * unsettled job is redelivered when its lease expires, and settling it after that throws `StaleJobHandleException`.
 *
 * @publicApi
 */
export class QueueConsumer {
  readonly #connection: QueueConnection;

  constructor(queue: Queue) {
    this.#connection = queue.connection;
    this.#connection.assertDelivers();
  }

  /**
   * Returns the next job from the first of `queues` that has one. Waits up to `timeoutSeconds`, or forever if it is 0.
   * Returns null on timeout or when the signal aborts. Throws `MalformedJobSettledException` if an item is not a job.
   */
  pop(
    timeoutSeconds: number,
    queues: readonly string[],
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<QueuedJob | null> {
    return this.#connection.pop(timeoutSeconds, queues, options.signal ?? new AbortController().signal);
  }

  /** Reserves up to `limit` items without waiting. An item that is not a job appears in the result as an exception. */
  reserve(queues: readonly string[], limit: number): Promise<ReserveAnswer[]> {
    return this.#connection.reserve(queues, limit);
  }

  /** Removes a job that succeeded, and stores the next job of its chain. */
  async ack(job: QueuedJob): Promise<void> {
    await this.#connection.tracker.settling(job);
    return this.#connection.settler.ack(job);
  }

  /** Returns the job to its queue, and spends an attempt. */
  release(job: QueuedJob, options: DelayOption = {}): Promise<void> {
    return this.#connection.settler.release(job, options);
  }

  /** Returns the job to its queue, ahead of the others. It spends no attempt if the backend supports that. */
  defer(job: QueuedJob, options: DelayOption = {}): Promise<void> {
    return this.#connection.settler.defer(job, options);
  }

  /** Fails the job permanently. */
  async fail(job: QueuedJob, error: unknown): Promise<void> {
    await this.#connection.tracker.settling(job, { error });
    return this.#connection.settler.fail(job, error);
  }

  /** Makes the lease end `seconds` from now, even if that shortens it. */
  extend(job: QueuedJob, options: { readonly seconds: number }): Promise<void> {
    return this.#connection.settler.extend(job, options);
  }
}
