import {
  JobCancelledException,
  JobFailedException,
  type SignalOptions,
  type StepTimeline,
  UnknownJobException,
  UnserializableResultException,
  type WireValue,
} from '../../contract/index.js';
import { runningJob } from '../../jobs/index.js';
import { exactResultOf } from '../../queue/index.js';
import type { ResultOptions, WatchOptions } from '../../state/index.js';
import { cancelTracked } from './cancellation.js';
import { type ClassFilter, filtered } from './class-filter.js';
import { type JobDetails, readDetails } from './job-details.js';
import {
  isFinished,
  type JobRecord,
  type JobStatus,
  stateIn,
  statusOf,
  type StatusView,
  withLastError,
} from './job-record.js';
import type { OutputOptions, OutputPiece } from './job-output.js';
import type { JobRecords } from './job-records.js';
import { delayOf, type RescheduleOptions, rescheduleTracked } from './reschedule.js';
import type { Tracker } from './tracker.js';

/**
 * A tracked job, from `queue.job(id)`. It works in any process that has the job's connection. If `queue.job()` got a
 * class, every method treats a job of another class as unknown.
 *
 * @publicApi
 */
export class TrackedJob<Result = unknown> {
  readonly id: string;
  readonly #tracker: Tracker;
  readonly #records: JobRecords;
  readonly #filter: ClassFilter | undefined;

  /** @internal */
  constructor(tracker: Tracker, id: string, filter?: ClassFilter) {
    this.id = id;
    this.#filter = filter;
    this.#tracker = tracker;
    this.#records = tracker.records;
    tracker.connection.state('job()');
  }

  /** Returns null if the job is unknown: it was not tracked, its retention has ended, or it has another class. */
  async status(): Promise<JobStatus<Result> | null> {
    return this.#statusIn(await this.#records.findEarly(this.id));
  }

  /** Like `status()`, with the job's log, its attempts and any arguments that were kept. */
  async details(): Promise<JobDetails<Result> | null> {
    return readDetails(
      this.#records,
      this.id,
      filtered(await this.#records.findEarly(this.id), this.#filter),
    );
  }

  /**
   * Waits until the job has finished, and returns what its `handle()` returned, with its dates, bigints, buffers and
   * secrets. It keeps waiting through retries and through an outage of the state store. If the signal aborts, it rejects
   * with the signal's reason.
   *
   * @throws JobFailedException, JobCancelledException, UnknownJobException, ResultTimeoutException,
   *   UnserializableResultException, MissingEncryptionKeyException or DecryptionFailedException
   */
  async result(options: ResultOptions = {}): Promise<Result> {
    this.#assertCommitted('result()');
    const view = await this.#records.poll.result(this.id, 'result()', options, (each) =>
      isFinished(stateIn(filtered(each, this.#filter)) ?? 'failed'),
    );
    const { name, state, error } = known(this.#statusIn(view));
    const job = `Job ${name} (${this.id})`;
    if (state === 'cancelled')
      throw new JobCancelledException(withLastError(`${job} was cancelled, so it has no result.`, error));
    if (state === 'failed') {
      const reason = error ? `: ${error.name}: ${error.message}` : ', and was then deleted with its error.';
      throw new JobFailedException(`${job} failed permanently${reason}`);
    }
    if (error !== null) throw new UnserializableResultException(error.message);
    // Other callers in this process have the same view.
    const stored = structuredClone(view.value as JobRecord);
    return exactResultOf(name, stored, this.#records.keyring, runningJob()?.secrets) as Result;
  }

  /**
   * Yields the status now and after each change, and ends after a finished one or when the signal aborts. Changes that
   * follow each other quickly may be combined.
   *
   * @throws UnknownJobException
   */
  async *watch(options: WatchOptions = {}): AsyncGenerator<JobStatus<Result>, void, undefined> {
    this.#assertCommitted('watch()');
    const { poll, watchRequest } = this.#records;
    const statuses = poll.changes(this.id, options, (view) => this.#statusIn(view), watchRequest.renew);
    for await (const found of statuses) {
      const status = structuredClone(known(found));
      yield status;
      if (isFinished(status.state)) return;
    }
  }

  /**
   * Yields what the job has passed to `delivery.write()`, exactly and in order, and waits for more. It ends when the job has ended
   * and everything was read, or when the signal aborts. Call `result()` to learn how the job has ended. The type argument is not checked.
   *
   * @throws UnknownJobException, also if the job is deleted meanwhile
   * @throws InvalidQueueArgumentException if `after` is not a position of this job's output
   * @throws MissingEncryptionKeyException or DecryptionFailedException
   */
  async *output<Data = WireValue>(options: OutputOptions = {}): AsyncGenerator<OutputPiece<Data>, void> {
    this.#assertCommitted('output()');
    yield* this.#tracker.outputs.follow(this.id, options, this.#filter) as AsyncGenerator<OutputPiece<Data>>;
  }

  /** Returns the durable steps of the job and what it waits for, or null if the job is unknown or has no steps. */
  steps(): Promise<StepTimeline | null> {
    return this.#tracker.steps.timeline(this.id, this.#filter);
  }

  /**
   * Sends a signal with up to 4 KiB of data to a job with steps. It is kept until a `steps.waitFor()` takes it, and an open
   * wait takes it before its timeout. Returns false, and stores nothing, if the job has finished or is stopping, or if its last
   * wait for this name has timed out or lost a race.
   *
   * @throws UnknownJobException, or InvalidQueueArgumentException if the job has no steps or has 100 unread signals, or
   *   MissingEncryptionKeyException if there is data and this process lacks the key with which the job was pushed
   */
  async signal(name: string, data?: unknown, options: SignalOptions = {}): Promise<boolean> {
    this.#assertCommitted('signal()');
    return this.#tracker.steps.signal(this.id, name, data, options, this.#filter);
  }

  /**
   * Cancels the job, and the rest of its chain. A waiting job never runs. The signal of a running job aborts, its outcome
   * is ignored, and it is not retried. Returns false if the job is unknown, had already finished, or has committed
   * `delivery.complete()`.
   */
  async cancel(): Promise<boolean> {
    this.#assertCommitted('cancel()');
    return cancelTracked(this.#tracker, this.id, undefined, this.#filter);
  }

  /**
   * Gives a waiting job a new due time, earlier or later. It keeps its id, its arguments and its attempts. Returns false if
   * the job is unknown, is running or has finished.
   *
   * @throws QueueNotAdministrableException if the job waits where it cannot be moved. The message says what to do instead.
   */
  async reschedule(options: RescheduleOptions): Promise<boolean> {
    this.#assertCommitted('reschedule()');
    return rescheduleTracked(this.#tracker, this.id, delayOf(options), this.#filter);
  }

  #assertCommitted(call: string): void {
    this.#tracker.connection.transactions?.assertCommitted(call, this.id);
  }

  #statusIn(view: StatusView): JobStatus<Result> | null {
    return statusOf(this.id, filtered(view, this.#filter));
  }
}

export function known<Status>(status: Status | null): Status {
  if (status !== null) return status;
  throw new UnknownJobException(
    'No tracked job has this id. Check that the job was pushed with `track` on this connection, that its ' +
      'retention has not ended, and that it has the class that you passed to job(), if any.',
  );
}
