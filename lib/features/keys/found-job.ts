import { type SignalOptions, type StepTimeline, UnknownJobException } from '../../contract/index.js';
import { jobIn, jobNameOf } from '../../queue/index.js';
import type { ResultOptions, WatchOptions } from '../../state/index.js';
import {
  delayOf,
  type JobStatus,
  type RescheduleOptions,
  rescheduleStored,
  TrackedJob,
} from '../tracking/index.js';
import type { KeyParts } from './key-entries.js';
import type { Holder } from './ownership.js';

/**
 * The job that `queue.find()` found by its unique key. It stays that job, even if another gets the key later. The properties
 * describe it when it was found, and the methods ask again.
 *
 * @publicApi
 */
export class FoundJob<Result = unknown> {
  readonly id: string;
  /** The job's name. It is null if the stored job cannot be decoded. */
  readonly name: string | null;
  readonly queue: string;
  /** When a delayed job becomes ready. It is null if the job is ready, is running or has finished. */
  readonly runAt: Date | null;
  /** Only a tracked job has progress and a result, and can be cancelled while it runs. */
  readonly isTracked: boolean;
  readonly #parts: KeyParts;
  readonly #tracked: TrackedJob<Result> | null;

  /** @internal */
  constructor(parts: KeyParts, queue: string, { id, job, runAt, isTracked, status }: Holder) {
    this.id = id;
    this.name = job && jobNameOf(job);
    this.queue = queue;
    this.runAt = runAt;
    this.isTracked = isTracked;
    this.#parts = parts;
    // A job that was pushed in a transaction may get its status only from its first delivery.
    this.#tracked =
      status !== null && (status.value !== null || parts.holders.backend === null)
        ? new TrackedJob(parts.tracker, id)
        : null;
  }

  /** Returns null once a job that is not tracked has ended, or once the retention of a tracked job has. */
  async status(): Promise<JobStatus<Result> | null> {
    return this.#tracked?.status() ?? this.#storedStatus();
  }

  /** See `TrackedJob.result()`. It throws `UnknownJobException` if the job is not tracked. */
  async result(options?: ResultOptions): Promise<Result> {
    return this.#trackedFor('result()').result(options);
  }

  /** See `TrackedJob.watch()`. It throws `UnknownJobException` if the job is not tracked. */
  async *watch(options?: WatchOptions): AsyncGenerator<JobStatus<Result>, void, undefined> {
    yield* this.#trackedFor('watch()').watch(options);
  }

  /**
   * Removes a waiting job, which frees its key. A tracked job is also cancelled while it runs. Returns false if the job has
   * ended, or if it is running and is not tracked.
   */
  async cancel(): Promise<boolean> {
    if (this.#tracked === null) return this.#parts.holders.remove(this);
    return (this.isTracked || (await this.status())?.state === 'waiting') && this.#tracked.cancel();
  }

  /** See `TrackedJob.steps()`. */
  async steps(): Promise<StepTimeline | null> {
    return this.#tracked?.steps() ?? null;
  }

  /** See `TrackedJob.signal()`. */
  async signal(name: string, data?: unknown, options?: SignalOptions): Promise<boolean> {
    return this.#trackedFor('signal()').signal(name, data, options);
  }

  /** See `TrackedJob.reschedule()`. */
  async reschedule(options: RescheduleOptions): Promise<boolean> {
    if (this.#tracked !== null) return this.#tracked.reschedule(options);
    return (await rescheduleStored(this.#parts.connection, this, delayOf(options))) ?? false;
  }

  #trackedFor(call: string): TrackedJob<Result> {
    if (this.isTracked) return new TrackedJob(this.#parts.tracker, this.id);
    throw new UnknownJobException(
      `${call}: job ${this.name} (${this.id}) is not tracked, so nothing is kept about its run. Push it with \`track: true\`.`,
    );
  }

  async #storedStatus(): Promise<JobStatus<Result> | null> {
    const { id, queue, name } = this;
    const stored = await this.#parts.holders.backend?.findJob(queue, id);
    if (!stored) return null;
    const job = jobIn(stored);
    const isRunning = stored.state === 'reserved';
    return {
      id,
      name: name ?? '',
      queue,
      state: isRunning ? 'running' : 'waiting',
      attempts: (job?.header.attempts ?? 0) + (isRunning ? 1 : 0),
      progress: null,
      result: undefined,
      error: null,
      pushedAt: job?.pushedAt ?? new Date(0),
      startedAt: null,
      finishedAt: null,
    };
  }
}
