import type { GroupName, StoredBackoff } from '../contract/index.js';
import type { Eventually, JobResult, PushableJob } from './job-definition.js';

/** What the function of a step gets. */
export interface StepContext {
  /** The number of this attempt of the step, starting at 1. */
  readonly attempt: number;
  /** It is the same for every attempt of this step, also after a crash. Pass it to the service that the step calls. */
  readonly idempotencyKey: string;
  /** Aborts when the job loses its lease, times out or is cancelled, or when the worker is forced to stop. */
  readonly signal: AbortSignal;
  /** The last value that an earlier run of this step passed to `checkpoint()`, or undefined. */
  readonly cursor: unknown;
  /** Stores a cursor of at most 1 KiB. It throws if the step must stop, as in a shutdown. Do not catch that error. */
  checkpoint(this: void, cursor: unknown): Promise<void>;
}

/** An option of every step. */
export interface AddedOption {
  /**
   * Set it if a deploy adds this step before one with an undo. When an older job is undone, this
   * step is skipped and **returns undefined**, so that the replay still finds the later undos.
   */
  readonly added?: boolean;
}

/** The options of `steps.sleep()`. */
export type SleepOptions = ({ readonly seconds: number } | { readonly until: Date }) & AddedOption;

/** The options of `steps.run()`. */
export interface StepOptions<Value = unknown> extends AddedOption {
  /** Shows the value as `[redacted]`, and removes its strings and numbers from the job's later values, errors and log lines. */
  readonly sensitive?: boolean;
  /** Defaults to the max attempts of the job. */
  readonly maxAttempts?: number;
  /** The delay between attempts, in seconds. Defaults to the backoff of the job. */
  readonly backoff?: StoredBackoff;
  /** Runs if this step has succeeded and the job then fails permanently, is cancelled or misses its deadline. */
  readonly undo?: (value: Value, step: StepContext) => unknown;
}

/** The options of `steps.waitFor()`. */
export interface WaitForOptions extends AddedOption {
  /** The names of the signals that end the wait. Defaults to the step's name. */
  readonly signals?: readonly string[];
  /** After this long, the wait returns null. By default it lasts until the job's deadline. */
  readonly timeoutSeconds?: number;
  /** Removes the strings and numbers of the signal's data from the job's later values, errors and log lines. */
  readonly sensitive?: boolean;
}

/** What `steps.waitFor()` returns. The type of `data` is not checked. */
export interface ReceivedSignal<Data = unknown> {
  readonly name: string;
  readonly data: Data;
}

/** The options of `steps.job()`. They mean the same as for a push. */
export interface ChildOptions extends AddedOption {
  readonly queue?: string;
  readonly priority?: number;
  readonly maxAttempts?: number;
  readonly backoff?: StoredBackoff;
  readonly group?: GroupName;
  readonly metadata?: Readonly<Record<string, string>>;
}

/**
 * The steps of a job that has `steps: true`. Inject it into `handle()`, or read `delivery.steps`. After a wait or a crash
 * the handler starts again, and each finished step returns its stored value. Every step of a job needs its own name.
 *
 * @publicApi
 */
export abstract class JobSteps {
  /**
   * Runs `work` until it succeeds, and returns a copy of its value: up to 256 KiB of JSON data, dates, bigints and buffers.
   * An instance of a class becomes a plain object with its data fields, and has no methods.
   * If `work` returns an Observable, the step subscribes to it and takes its last value.
   *
   * @throws StepFailedException after the last attempt, or after a `FailJobException`
   */
  abstract run<Value>(
    name: string,
    work: (step: StepContext) => Eventually<Value>,
    options?: StepOptions<Value>,
  ): Promise<Value>;

  /** Waits without a worker, for some seconds or until a time. */
  abstract sleep(name: string, options: SleepOptions): Promise<void>;

  /** Waits without a worker for `queue.job(id).signal()`, and takes the oldest matching signal. Returns null on a timeout. */
  abstract waitFor<Data = unknown>(
    name: string,
    options?: WaitForOptions & { readonly timeoutSeconds?: never },
  ): Promise<ReceivedSignal<Data>>;
  abstract waitFor<Data = unknown>(
    name: string,
    options: WaitForOptions,
  ): Promise<ReceivedSignal<Data> | null>;

  /**
   * Pushes a child job, waits for it without a worker, and returns its result.
   *
   * @throws StepFailedException if the child fails permanently or is cancelled
   */
  abstract job<J extends PushableJob>(name: string, job: J, options?: ChildOptions): Promise<JobResult<J>>;
}
