import {
  InvalidQueueArgumentException,
  InvalidStepException,
  parseArgument,
  type QueuedJob,
  SECONDS_OPTION,
} from '../contract/index.js';
import { mayBeIgnored, ObservedCalls } from '../internal/observed-promise.js';
import { finite, knownOptions } from '../internal/options.js';
import type { JobSteps } from './job-steps.js';

/**
 * Options of `JobDelivery.complete()`.
 *
 * @publicApi
 */
export interface CompleteOptions {
  /** An open transaction on the queue's database, as for a push. */
  readonly transaction: unknown;
  /** The result of a tracked job or of a job in a flow, which commits with the transaction. It replaces what `handle()` returns. */
  readonly result?: unknown;
}

const COMPLETE_OPTIONS = knownOptions(['transaction', 'result'] satisfies (keyof CompleteOptions)[]);
const AMOUNT = finite('a finite number of 0 or more', 0, Number.MAX_SAFE_INTEGER);
const RESOLVED = Promise.resolve();

/**
 * An amount that `JobDelivery.spend()` has taken.
 *
 * @publicApi
 */
export interface Spent {
  /**
   * Replaces the estimate with what the job has really used, and returns or takes the difference. It never waits for the budget,
   * and an error of the state store is only logged.
   *
   * @throws InvalidQueueArgumentException if `actual` is negative or not finite
   */
  correct(this: void, actual: number): Promise<void>;
}

export type Correction = Spent['correct'];

/** The log event of an error that the handler does not get. */
export type DeliveryWarning = 'job.progress-dropped' | 'job.call-failed';

/** The argument of `JobDelivery`'s constructor. */
export interface JobDeliveryFields {
  readonly job: QueuedJob;
  readonly connection: string;
  /** The first that is set on the push, the job or the worker. */
  readonly maxAttempts: number;
  readonly signal: AbortSignal;
  readonly steps?: JobSteps | undefined;
  /** When the job was pushed by the clock of a test, if that has moved since. */
  readonly agedPushTime?: number | undefined;
  extend(seconds: number): Promise<void>;
  /** Without it, `complete()` does nothing. */
  complete?(options: CompleteOptions): Promise<void>;
  /** Stores the progress of a tracked job. It returns a promise if there is a write to wait for. */
  readonly onProgress?: ((value: unknown) => Promise<void> | undefined) | undefined;
  /** Adds a line to the log of a tracked job. */
  onLog?(line: string): void;
  /** Reads the results of the dependencies of a job in a flow. */
  readonly readResults?: (() => Promise<object>) | undefined;
  /** Pauses a group of the job's queue, or the whole queue if `group` is null. `call` begins an error message. */
  pauseFor?(call: string, group: string | null, seconds: number): Promise<void>;
  /** Without these two, `spend()` never waits, and `write()` does nothing. */
  spend?(amount: number): Promise<Correction>;
  write?(data: unknown, calls: ObservedCalls): Promise<void>;
  /** Logs an error of the method `call`. */
  warn?(event: DeliveryWarning, call: string, error: unknown): void;
  /** Logs that nothing subscribed to a returned Observable. */
  warnOfObservable?(warning: string): void;
}

/**
 * Describes the current delivery of a job. Inject it into `handle()` or into a request-scoped provider, where it is also
 * Nest's `REQUEST`. If a method fails and nothing awaits it, the worker logs a warning instead of an unhandled rejection.
 *
 * @publicApi
 */
export class JobDelivery {
  readonly id: string;
  /** The job's name. */
  readonly name: string;
  readonly queue: string;
  readonly connection: string;
  /** The number of this attempt, starting at 1. */
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly deferrals: number;
  readonly metadata: Readonly<Record<string, string>>;
  /** The same as `metadata`, for context strategies that were written for HTTP requests. */
  readonly headers: Readonly<Record<string, string>>;
  readonly #fields: JobDeliveryFields;
  #pushedAt: Date | null = null;
  #writes: ObservedCalls | null = null;
  /** The methods that have logged a warning. Each does so once in a delivery. */
  #warned: Set<string> | null = null;

  constructor(fields: JobDeliveryFields) {
    const { job } = fields;
    this.id = job.id;
    this.name = job.class;
    this.queue = job.queue;
    this.connection = fields.connection;
    this.attempts = job.attempts;
    this.maxAttempts = fields.maxAttempts;
    this.deferrals = job.deferrals;
    this.metadata = job.metadata;
    this.headers = job.metadata;
    this.#fields = fields;
  }

  /** @internal */
  static warnOfObservable(delivery: JobDelivery, warning: string): void {
    delivery.#fields.warnOfObservable?.(warning);
  }

  /** When the job was pushed, by the producer's clock. */
  get pushedAt(): Date {
    const { job, agedPushTime = Infinity } = this.#fields;
    // A test may have moved `Date` too, which must not count twice.
    return (this.#pushedAt ??= new Date(Math.min(Number(job.pushedAt), agedPushTime)));
  }

  /** The job's group, or null. */
  get group(): string | null {
    return this.#fields.job.body.group ?? null;
  }

  /** The name of the schedule that pushed the job, or null. */
  get schedule(): string | null {
    return this.#fields.job.body.schedule?.name ?? null;
  }

  /** The due time for which a schedule pushed the job, even if the job runs late. It is null for other jobs. */
  get scheduledAt(): Date | null {
    const { schedule } = this.#fields.job.body;
    return schedule === undefined ? null : new Date(schedule.at);
  }

  /** The id of the batch or flow of which the job is a member or a callback, or null. */
  get batchId(): string | null {
    return this.#fields.job.body.batch?.id ?? null;
  }

  /**
   * In a flow, returns what the jobs in this job's `after` returned, by name. A job that did not succeed or that returned
   * nothing has no entry. Outside a flow, the object is empty. The type argument is not checked. If a result could not be
   * stored, reading its property throws `UnserializableResultException`.
   */
  results<Results extends object = Record<string, unknown>>(): Promise<Results> {
    return this.#call('results()', async () => ((await this.#fields.readResults?.()) ?? {}) as Results);
  }

  /** Aborts when the job loses its lease, times out or is cancelled, or when the worker is forced to stop. */
  get signal(): AbortSignal {
    // The worker creates a signal only when a handler reads it.
    return this.#fields.signal;
  }

  /**
   * The job's durable steps.
   *
   * @throws InvalidStepException unless the job has `steps: true`
   */
  get steps(): JobSteps {
    if (this.#fields.steps !== undefined) return this.#fields.steps;
    throw new InvalidStepException(
      `Job ${this.name} has no steps here. Add \`steps: true\` to its options, and use them only in its handler.`,
    );
  }

  /** True if the job will not be retried when this attempt fails. */
  get lastAttempt(): boolean {
    return this.attempts >= this.maxAttempts;
  }

  /**
   * Makes the lease end `seconds` from now. It does nothing on a backend without leases. Automatic renewal never shortens
   * a longer lease, and renews a shorter one when a third of it has passed.
   *
   * @throws StaleJobHandleException if the delivery is already settled, or another worker has the job
   * @throws InvalidQueueArgumentException if `seconds` is invalid
   */
  extend(options: { readonly seconds: number }): Promise<void> {
    return this.#call('extend()', async () => {
      const { seconds } = parseArgument('extend()', SECONDS_OPTION, options);
      await this.#fields.extend(seconds);
    });
  }

  /**
   * Completes the job in your transaction, on a SQL connection. If the transaction commits, the job has succeeded and its
   * handler never runs again, even after an error or a crash. Otherwise the attempt fails. Let every error of this method
   * roll the transaction back.
   *
   * @throws LeaseLostException if another worker may have the job, or if the job was already completed
   * @throws the reason of `signal`, if it has aborted
   * @throws InvalidQueueArgumentException if `transaction` is not an open transaction on the queue's database
   * @throws UnserializableResultException if `result` is not serializable or has more than 256 KiB
   * @throws QueueConfigurationException if the connection's backend is not SQL
   */
  complete(options: CompleteOptions): Promise<void> {
    return this.#call('complete()', async () => {
      parseArgument('complete()', COMPLETE_OPTIONS, options);
      await this.#fields.complete?.(options);
    });
  }

  /**
   * Stops all workers from starting jobs of this job's group for `seconds`, as after a 429 response. It never shortens an
   * earlier pause. This job keeps running, so throw `DeferJobException` to run it again after the pause.
   *
   * @throws InvalidQueueArgumentException if the job has no group, or `seconds` is invalid
   */
  pauseGroup(options: { readonly seconds: number }): Promise<void> {
    return this.#call('pauseGroup()', async () => {
      if (this.group === null) {
        throw new InvalidQueueArgumentException(
          `pauseGroup(): this ${this.name} job has no group. Give it one with @Job({ group }), or use pauseQueue().`,
        );
      }
      const { seconds } = parseArgument('pauseGroup()', SECONDS_OPTION, options);
      await this.#fields.pauseFor?.('pauseGroup()', this.group, seconds);
    });
  }

  /**
   * Like `pauseGroup()`, for all jobs of the queue.
   *
   * @throws InvalidQueueArgumentException if the connection's `limits` do not list the queue, or `seconds` is invalid
   */
  pauseQueue(options: { readonly seconds: number }): Promise<void> {
    return this.#call('pauseQueue()', async () => {
      const { seconds } = parseArgument('pauseQueue()', SECONDS_OPTION, options);
      await this.#fields.pauseFor?.('pauseQueue()', null, seconds);
    });
  }

  /**
   * Waits until the budgets of the job's group and of its queue cover `amount`, and takes it from them. The wait counts towards
   * no timeout. If the worker stops meanwhile, it rejects, and the job is requeued without using an attempt. In a job with
   * steps, call it inside a step.
   *
   * @throws InvalidQueueArgumentException if the queue has no budget, or `amount` is negative, not finite or above a budget
   * @throws the reason of `signal`, if it aborts
   */
  spend(amount: number): Promise<Spent> {
    return this.#call('spend()', async () => {
      parseArgument('spend(): the amount', AMOUNT, amount);
      const correct = await this.#fields.spend?.(amount);
      return {
        correct: (actual) =>
          this.#call('correct()', async () => {
            parseArgument('correct(): the amount', AMOUNT, actual);
            await correct?.(actual);
          }),
      };
    });
  }

  /**
   * Appends a JSON value of at most 256 KiB to the output of a tracked job, which `queue.job(id).output()` reads. It resolves when
   * the piece is buffered. All pieces are stored before the outcome of the job. In a job with steps, call it inside a step.
   *
   * @throws InvalidQueueArgumentException if the job is not tracked, `data` is invalid, or the output would exceed 16 MiB
   * @throws the reason of `signal`, if it has aborted. An error that nothing awaits fails the attempt.
   */
  write(data: unknown): Promise<void> {
    const writes = (this.#writes ??= new ObservedCalls());
    return writes.add(this.#call('write()', async () => this.#fields.write?.(data, writes)));
  }

  /**
   * Reports the progress of a tracked job, such as a percentage. It must be JSON data of at most 16 KiB, in which a date
   * becomes its ISO string. Writes are throttled, and the last value is always stored. It does nothing if the job is not
   * tracked. It never rejects: an invalid value or an error of the state store is only logged.
   */
  progress(value: unknown): Promise<void> {
    const warn = (error: unknown): void => this.#warn('job.progress-dropped', 'progress()', error);
    try {
      // A busy loop that does not await this would keep each promise with a callback in memory, so most calls make none.
      const storing = this.#fields.onProgress?.(value);
      if (storing !== undefined) return Promise.resolve(storing).catch(warn);
    } catch (error) {
      warn(error);
    }
    return RESOLVED;
  }

  /**
   * Adds a line to the log of a tracked job, which `job show` and the dashboard display. The last 200 lines are kept, up to
   * 16 KiB, with sensitive arguments redacted. It does not wait for the state store, and never throws.
   */
  log(line: string): void {
    try {
      this.#fields.onLog?.(line);
    } catch (error) {
      this.#warn('job.call-failed', 'log()', error);
    }
  }

  #call<T>(call: string, work: () => Promise<T>): Promise<T> {
    return mayBeIgnored(work, (error) => this.#warn('job.call-failed', call, error));
  }

  #warn(event: DeliveryWarning, call: string, error: unknown): void {
    if (this.#warned?.has(call)) return;
    (this.#warned ??= new Set()).add(call);
    this.#fields.warn?.(event, call, error);
  }
}

/**
 * A provider that wraps every delivery, including rebuilding the job and calling `handle()`. List it in
 * `KinetisQueueModule.forRoot({ middleware: [ThatClass] })`. The first in the list is the outermost.
 *
 * @publicApi
 */
export interface JobMiddleware {
  /**
   * Must call `next()` once and await it. `next()` rejects with the error of the job or of an inner middleware. The attempt
   * fails if this method throws or never calls `next()`. If it swallows the job's error, the job succeeds.
   */
  use(delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown>;
}
