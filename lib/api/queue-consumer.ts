import {
  hasEncryptedArguments,
  MissingEncryptionKeyException,
  parseArgument,
  QueuedJob,
} from '../contract/index.js';
import { isLocked, MISSING_KEY_DELAY_SECONDS, whyLocked } from '../encryption/index.js';
import { Secrets } from '../jobs/index.js';
import {
  canReplace,
  type DelayOption,
  type QueueConnection,
  type ReserveResult,
  sendCopy,
} from '../queue/index.js';
import { SIGNAL_OPTION } from '../state/index.js';
import type { Queue } from './queue.js';

/**
 * Fetches and settles jobs without a worker, for tests, migrations and tools. Settle every job that you fetch. An
 * unsettled job is redelivered when its lease expires, and settling it after that throws `StaleJobHandleException`. A job
 * that has committed `delivery.complete()` is acked and not returned.
 *
 * @publicApi
 */
export class QueueConsumer {
  readonly #connection: QueueConnection;

  /** @internal */
  constructor(queue: Queue) {
    this.#connection = queue.connection;
    this.#connection.assertDelivers();
  }

  /**
   * Returns the next job from the first of `queues` that has one. Waits up to `timeoutSeconds`, or forever if it is 0.
   * Returns null on timeout or when the signal aborts. Throws `MalformedJobSettledException` if an item is not a job.
   */
  async pop(
    timeoutSeconds: number,
    queues: readonly string[],
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<QueuedJob | null> {
    const { signal = new AbortController().signal } = parseArgument('pop()', SIGNAL_OPTION, options);
    const start = performance.now();
    for (let seconds = timeoutSeconds; ;) {
      const job = await this.#connection.pop(seconds, queues, signal);
      if (!isWithheld(job)) return job;
      await this.#withhold(job);
      if (timeoutSeconds > 0) seconds = Math.max(timeoutSeconds - (performance.now() - start) / 1_000, 0.001);
    }
  }

  /** Reserves up to `limit` items without waiting. An item that is not a job appears in the result as an exception. */
  async reserve(queues: readonly string[], limit: number): Promise<ReserveResult[]> {
    for (;;) {
      const items = await this.#connection.reserve(queues, limit);
      const others = items.filter((item) => !isWithheld(item));
      // A job whose settlement fails returns after its lease. The caller must still get the others.
      await Promise.allSettled(items.map(async (item) => isWithheld(item) && this.#withhold(item)));
      if (others.length > 0 || items.length === 0) return others;
    }
  }

  /** Removes a job that succeeded, and stores the next job of its chain. */
  async ack(job: QueuedJob): Promise<void> {
    await this.#connection.recordEnd(job, { state: 'succeeded' });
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
    await this.#connection.recordEnd(job, { state: 'failed', error });
    const { settler, registry } = this.#connection;
    // The stored error must not reveal what the stored job hides.
    const secrets = hasEncryptedArguments(job.body)
      ? Secrets.of(registry?.().find(job.class) ?? null, job.args)
      : undefined;
    return settler.fail(job, error, 'fatal', secrets);
  }

  /** Makes the lease end `seconds` from now, even if that shortens it. */
  extend(job: QueuedJob, options: { readonly seconds: number }): Promise<void> {
    return this.#connection.settler.extend(job, options);
  }

  async #withhold(job: QueuedJob): Promise<void> {
    const { keyring, settler, backend } = this.#connection;
    const error = whyLocked(keyring, job.args);
    if (error === null) return this.ack(job);
    if (!(error instanceof MissingEncryptionKeyException)) return this.fail(job, error);
    this.#connection.warnOnce(`A job on queue "${job.queue}" was requeued. ${error.message}`);
    const delaySeconds = Math.min(MISSING_KEY_DELAY_SECONDS, backend.capabilities.maxReleaseDelaySeconds);
    const isResent =
      canReplace({ job, lease: null }, backend.capabilities, delaySeconds) &&
      (await sendCopy(backend, job, delaySeconds));
    return isResent ? settler.ack(job, []) : settler.requeue(job, { delaySeconds });
  }
}

/** The caller gets no job that has already committed `complete()`, and none whose arguments cannot be decrypted. */
function isWithheld(item: ReserveResult | null): item is QueuedJob & { readonly isWithheld: true } {
  return item instanceof QueuedJob && (item.body.completed !== undefined || isLocked(item.args));
}
