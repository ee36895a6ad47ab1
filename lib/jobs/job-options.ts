import * as v from 'valibot';
import {
  type ExponentialBackoff,
  type GroupName,
  MAX_ATTEMPTS,
  NAME,
  POSITIVE_SECONDS,
  PRIORITY,
  type StoredBackoff,
  TRACK,
  type TrackOption,
} from '../contract/index.js';
import { BOOLEAN, type EntriesOf, finite, integer, must, positive } from '../internal/options.js';
import { jobOptions } from './bullmq-advice.js';

/**
 * The seconds to wait after a failed attempt. It is a number, a list by attempt whose last entry repeats, an exponential
 * rule, or a function of the attempt (starting at 1), the error and the job. If that function returns a promise, the worker
 * waits for up to 10 seconds, and then uses the default backoff.
 *
 * @publicApi
 */
export type Backoff<J = object> =
  | StoredBackoff
  | ((attempt: number, error: unknown, job: J) => number | PromiseLike<number>);

/** Waits up to 1, 4, 16 and 64 seconds, and so on up to an hour. */
export const DEFAULT_BACKOFF: ExponentialBackoff = Object.freeze({
  base: 1,
  factor: 4,
  max: 3_600,
  jitter: 0.2,
});

/**
 * The options of `@Job()`.
 *
 * @publicApi
 */
export interface JobOptions {
  /** The name under which the job is stored. Defaults to the class name, which a rename or a minifier changes. */
  readonly name?: string;
  /** Former names. Jobs that were stored under them still run. */
  readonly aliases?: readonly string[];
  /** The queue for a push that names none: 1 to 80 letters, digits, `_` or `-`. Defaults to `default`. */
  readonly queue?: string | undefined;
  /** The job's connection. Defaults to the connection of the `Queue` that pushes it. */
  readonly connection?: string | undefined;
  /** How many times the job may run. Both 0 and 1 mean once. Defaults to null, which uses the worker's setting. */
  readonly maxAttempts?: number | null | undefined;
  /** The delay between attempts, in seconds. Defaults to `{ base: 1, factor: 4, max: 3600, jitter: 0.2 }`. With 0, a job is retried at once. */
  // oxlint-disable-next-line typescript/no-explicit-any -- the job's class is known only where the decorator is applied
  readonly backoff?: Backoff<any> | undefined;
  /** An integer from -100 to 100. Jobs with a higher priority run first. Defaults to 0. */
  readonly priority?: number | undefined;
  /** The seconds after which the job of an unresponsive worker is redelivered. Defaults to the connection's lease. */
  readonly leaseSeconds?: number | undefined;
  /** How many seconds the job may take, including its middleware. There is no limit by default. */
  readonly timeoutSeconds?: number | undefined;
  /** A job that has not started this many seconds after its due time fails without running. There is no limit by default. */
  readonly expiresInSeconds?: number | undefined;
  /** Keeps the job's status, progress and result for `queue.job(id)`. Defaults to the connection's `track`. */
  readonly track?: TrackOption | undefined;
  /**
   * Returns the group of a job when it is pushed, such as its tenant, or null or undefined for none. The groups of a queue
   * take turns, and `limits.<queue>.perGroup` applies to each. RabbitMQ and SQS do not support groups.
   */
  // oxlint-disable-next-line typescript/no-explicit-any -- the job's class is known only where the decorator is applied
  readonly group?: ((job: any) => GroupName | undefined) | undefined;
  /**
   * Gives the handler durable steps, and tracks the job. It fails if it has not finished `deadlineSeconds` after its start.
   * That defaults to 366 days, which is also the most. The boot fails if a decorator wraps the handler, because a transaction
   * around steps never commits. `allowDecorators` permits that, for decorators that hold nothing open, such as those for tracing.
   */
  readonly steps?:
    | boolean
    | { readonly deadlineSeconds?: number; readonly allowDecorators?: boolean }
    | undefined;
  /**
   * Runs the middleware and the handler in a child process, with the application's providers. A handler that blocks, leaks or
   * crashes there harms no other job. An attempt fails if the resident memory of that whole process exceeds `maxMemoryMb`.
   */
  readonly isolated?: boolean | { readonly maxMemoryMb?: number } | undefined;
  /** The properties that hold the constructor's arguments, in order. By default they are read from its source. */
  readonly args?: readonly string[];
  /** The injection tokens for the parameters of `handle()`, in order. Defaults to the parameters' emitted types. */
  readonly inject?: readonly unknown[] | undefined;
}

/** The options that queued listeners have too. */
export type SharedJobOptions = Omit<JobOptions, 'name' | 'args' | 'inject' | 'steps' | 'isolated'>;

export const STORED_NAME = must(
  'a non-empty string of well-formed Unicode',
  v.custom<string>((value) => typeof value === 'string' && value !== '' && value.isWellFormed()),
);

const SECONDS = finite('a finite number of seconds, 0 or more', 0);

const BACKOFF_LIST = v.pipe(v.array(SECONDS), v.nonEmpty('must list at least one number of seconds.'));

const EXPONENTIAL_BACKOFF = jobOptions({
  base: SECONDS,
  factor: v.optional(finite('a finite number of 1 or more', 1)),
  max: v.optional(SECONDS),
  jitter: v.optional(finite('a number from 0 to 1', 0, 1)),
} satisfies EntriesOf<ExponentialBackoff>);

/** Only a push can meet the error for a function. */
export const STORED_BACKOFF = v.lazy((input) => {
  if (typeof input === 'function')
    return v.never(
      'cannot be a function, because it is stored with the job. Pass seconds, a list of seconds or ' +
        '{ base, factor, max, jitter }, or put the function in @Job({ backoff }).',
    );
  if (Array.isArray(input)) return BACKOFF_LIST;
  return typeof input === 'object' && input !== null ? EXPONENTIAL_BACKOFF : SECONDS;
}) as v.GenericSchema<unknown, StoredBackoff>;

/** The result of a backoff function is checked when it is called. */
const BACKOFF = v.lazy((input) =>
  typeof input === 'function' ? v.function() : STORED_BACKOFF,
) as v.GenericSchema<unknown, Backoff>;

export const SHARED_JOB_OPTIONS = {
  aliases: v.optional(must('an array of former names', v.array(STORED_NAME)), []),
  queue: v.optional(NAME, 'default'),
  connection: v.optional(NAME),
  maxAttempts: v.optional(MAX_ATTEMPTS, null),
  backoff: v.optional(BACKOFF, DEFAULT_BACKOFF),
  priority: v.optional(PRIORITY, 0),
  leaseSeconds: v.optional(POSITIVE_SECONDS),
  timeoutSeconds: v.optional(POSITIVE_SECONDS),
  expiresInSeconds: v.optional(POSITIVE_SECONDS),
  track: v.optional(TRACK),
  group: v.optional(must('a function such as (job) => job.tenantId', v.function(), { secret: true })),
} satisfies EntriesOf<SharedJobOptions>;

export type SharedJobSettings = v.InferOutput<v.ObjectSchema<typeof SHARED_JOB_OPTIONS, undefined>>;

export const INJECT = v.optional(must('an array of injection tokens', v.array(v.unknown())));

/** An option that is true, false or an object of settings. It is undefined while it is off. */
function switchWith<const Entries extends v.ObjectEntries>(settings: Entries) {
  return v.optional(
    v.pipe(
      v.unknown(),
      v.transform(
        (input) => (typeof input === 'boolean' ? (input ? {} : undefined) : input) as object | undefined,
      ),
      v.optional(jobOptions(settings)),
    ),
  );
}

export const LONGEST_STEPS_SECONDS = 366 * 86_400;

export const STEPS = switchWith({
  deadlineSeconds: v.optional(positive('seconds', LONGEST_STEPS_SECONDS), LONGEST_STEPS_SECONDS),
  allowDecorators: v.optional(BOOLEAN),
});

export type StepsSettings = v.InferOutput<typeof STEPS>;

export const ISOLATED = switchWith({ maxMemoryMb: v.optional(integer(1, 1_000_000)) });

export const JOB_OPTIONS = jobOptions({
  name: v.optional(STORED_NAME),
  ...SHARED_JOB_OPTIONS,
  args: v.optional(must('an array of property names', v.array(STORED_NAME))),
  inject: INJECT,
  steps: STEPS,
  isolated: ISOLATED,
} satisfies EntriesOf<JobOptions>);
