import {
  JobCancelledException,
  JobFailedException,
  type SignalOptions,
  type StepTimeline,
  UnknownJobException,
  UnserializableResultException,
} from '../../contract/index.js';
import { exactResultOf } from '../../queue/index.js';
import type { ResultOptions, WatchOptions } from '../../state/index.js';
import { cancelTracked } from './cancellation.js';
import { type JobDetails, readDetails } from './job-details.js';
import { isFinished, type JobRecord, type JobStatus, stateIn, statusOf } from './job-record.js';
import type { JobRecords } from './job-records.js';
import { delayOf, type RescheduleOptions, rescheduleTracked } from './reschedule.js';
import type { Tracker } from './tracker.js';

/**
 * A tracked job, from `queue.job(id)`. It works in any process that has the job's connection.
 *
 * @publicApi
 */
export class TrackedJob<Result = unknown> {
  readonly id: string;
  readonly #tracker: Tracker;
  readonly #records: JobRecords;

  /** @internal */
  constructor(tracker: Tracker, id: string) {
    this.id = id;
    this.#tracker = tracker;
    this.#records = tracker.records;
    tracker.connection.state('job()');
  }

  /** Returns null if the job is unknown: it was not tracked, or its retention has ended. */
  status(): Promise<JobStatus<Result> | null> {
    return this.#tracker.status(this.id);
  }

  /** Like `status()`, with the job's log, its attempts and any arguments that were kept. */
  async details(): Promise<JobDetails<Result> | null> {
    return readDetails(this.#records, this.id, await this.#records.find(this.id));
  }

  /**
   * Waits until the job has finished, and returns what its `handle()` returned, with its dates, bigints, buffers and
   * secrets. It keeps waiting through retries and through an outage of the state store. If the signal aborts, it rejects
   * with the signal's reason.
   *
   * @throws JobFailedException, JobCancelledException, UnknownJobException, ResultTimeoutException or
   *   UnserializableResultException
   */
  async result(options: ResultOptions = {}): Promise<Result> {
    const view = await this.#records.poll.result(this.id, 'result()', options, (each) =>
      isFinished(stateIn(each) ?? 'failed'),
    );
    const { name, state, error } = known(statusOf(this.id, view));
    const job = `Job ${name} (${this.id})`;
    if (state === 'cancelled') throw new JobCancelledException(`${job} was cancelled, so it has no result.`);
    if (state === 'failed')
      throw new JobFailedException(`${job} failed permanently: ${error?.name}: ${error?.message}`);
    if (error !== null) throw new UnserializableResultException(error.message);
    // Other callers in this process have the same view.
    return exactResultOf(name, structuredClone(view.value as JobRecord)) as Result;
  }

  /**
   * Yields the status now and after each change, and ends after a finished one or when the signal aborts. Changes that
   * follow each other quickly may be combined.
   *
   * @throws UnknownJobException
   */
  async *watch(options: WatchOptions = {}): AsyncGenerator<JobStatus<Result>, void, undefined> {
    const statuses = this.#records.poll.changes(this.id, options, (view) => statusOf<Result>(this.id, view));
    for await (const found of statuses) {
      const status = structuredClone(known(found));
      yield status;
      if (isFinished(status.state)) return;
    }
  }

  /** Returns the durable steps of the job and what it waits for, or null if the job is unknown or has no steps. */
  steps(): Promise<StepTimeline | null> {
    return this.#tracker.steps.timeline(this.id);
  }

  /**
   * Sends a signal with up to 4 KiB of data to a job with steps. It is kept until a `steps.waitFor()` takes it. Returns false
   * if the job has finished.
   *
   * @throws UnknownJobException, or InvalidQueueArgumentException if the job has no steps or has 100 unread signals
   */
  signal(name: string, data?: unknown, options: SignalOptions = {}): Promise<boolean> {
    return this.#tracker.steps.signal(this.id, name, data, options);
  }

  /**
   * Cancels the job, and the rest of its chain. A waiting job never runs. The signal of a running job aborts, its outcome
   * is ignored, and it is not retried. Returns false if the job is unknown, had already finished, or has committed
   * `delivery.complete()`.
   */
  cancel(): Promise<boolean> {
    return cancelTracked(this.#tracker, this.id);
  }

  /**
   * Gives a waiting job a new due time, earlier or later. It keeps its id, its arguments and its attempts. Returns false if
   * the job is unknown, is running or has finished.
   *
   * @throws QueueNotAdministrableException if the job waits where it cannot be moved. The message says what to do instead.
   */
  async reschedule(options: RescheduleOptions): Promise<boolean> {
    return rescheduleTracked(this.#tracker, this.id, delayOf(options));
  }
}

function known<Status>(status: Status | null): Status {
  if (status !== null) return status;
  throw new UnknownJobException(
    'No tracked job has this id. Check that the job was pushed with `track` on this connection, and that its ' +
      'retention has not ended.',
  );
}
