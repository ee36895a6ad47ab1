import { isDate } from 'node:util/types';
import * as v from 'valibot';
import {
  DELAY_SECONDS,
  GROUP,
  type GroupName,
  InvalidQueueArgumentException,
  MAX_ATTEMPTS,
  METADATA,
  NAME,
  parseArgument,
  POSITIVE_SECONDS,
  PRIORITY,
  type StoredBackoff,
  TRACK,
  type TrackOption,
  UNIQUE_KEY,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { type EntriesOf, must, oneOf, strictOptions } from '../internal/options.js';
import { adviceFor, isJob, type JobInstance, type PushableJob, STORED_BACKOFF } from '../jobs/index.js';

/**
 * The options of one push. They take precedence over the options of `@Job()`.
 *
 * @publicApi
 */
export interface PushOptions {
  /** Defaults to the job's queue. */
  readonly queue?: string;
  /** How many seconds to wait before the job may run. It is rounded up to the backend's precision. Defaults to 0. */
  readonly delaySeconds?: number;
  /** The earliest time at which the job may run, by the producer's clock. A past time means now. It excludes `delaySeconds`. */
  readonly runAt?: Date;
  /** 0 and 1 both mean no retries. Null selects the worker's default, even if the job sets its own. */
  readonly maxAttempts?: number | null;
  /** The delay between attempts: seconds, a list of them, or an exponential rule. Defaults to the job's `backoff`. */
  readonly backoff?: StoredBackoff;
  /** The job fails without running if it has not started this long after its due time. Null means never. Defaults to the job's. */
  readonly expiresInSeconds?: number | null;
  /** An integer from −100 to 100. Higher priorities run first. Defaults to the job's priority. */
  readonly priority?: number;
  /** 1 to 255 characters. One job of a queue has this key at a time, and `queue.find()` returns that job. */
  readonly uniqueKey?: string;
  /** What the push does if another job has its unique key. Defaults to `drop`. */
  readonly onDuplicate?: OnDuplicate;
  /** String keys and values that are stored with the job, up to 4 KB in total. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Keeps the job's status, progress and result for `queue.job(id)`. Defaults to the job's `track`. */
  readonly track?: TrackOption;
  /** Combines a burst of pushes into one job with the last arguments. Only `push()` accepts it, and it needs a state store. */
  readonly debounce?: DebounceOptions;
  /** The job's group, such as its tenant. Null means none. Defaults to the result of the job's `group` function. */
  readonly group?: GroupName;
  /**
   * An open database transaction. The job is stored only if it commits. The backend must support transactions. Defaults to the
   * current transaction of MikroORM or nestjs-cls on the queue's database. Null stores the job outside any transaction.
   */
  readonly transaction?: unknown;
}

/**
 * What a push does if another job has its unique key.
 * - `drop` stores nothing and returns null.
 * - `join` stores nothing and returns the id of that job.
 * - `replace` cancels that job, or runs after it if it is running. It tracks the new job, so it needs a state store.
 *
 * @publicApi
 */
export type OnDuplicate = 'drop' | 'join' | 'replace';

/**
 * The option `debounce` of a push.
 *
 * @publicApi
 */
export interface DebounceOptions {
  /** 1 to 255 characters. Pushes to one queue with the same key are combined, whatever their class. */
  readonly key: string;
  /** The job runs when its key has had no push for this many seconds. */
  readonly seconds: number;
  /** The job runs at the latest this many seconds after the first push, even if pushes go on. There is no limit by default. */
  readonly maxWaitSeconds?: number;
}

/**
 * The second argument of `pushMany` and `chain`: defaults for every entry. An entry's own option takes precedence, and
 * its `metadata` is merged key by key. A unique key identifies one job, so only an entry can have one.
 *
 * @publicApi
 */
export type PushManyOptions = Omit<PushOptions, 'uniqueKey' | 'debounce'>;

/** A job with its own options, for `pushMany` or `chain`. */
export interface JobEntry<J extends PushableJob = PushableJob> extends Omit<PushOptions, 'debounce'> {
  readonly job: J;
}

/** One entry of `pushMany` or `chain`. */
export type PushEntry<J extends PushableJob = PushableJob> = BareJob<J> | JobEntry<J>;

/** A job that is an entry by itself. An entry with invalid options must not pass as a job without `handle()`. */
export type BareJob<J> = J extends JobInstance ? J : J & { readonly job?: never; readonly chain?: never };

/** The job's id. It can be null only if the push has a unique key, and so can be dropped as a duplicate. */
export type PushResult<J, O> = J extends { uniqueKey(): string }
  ? KeyedResult<NoInfer<O>>
  : 'uniqueKey' extends keyof O
    ? KeyedResult<NoInfer<O>>
    : string;

type KeyedResult<O> = O extends { readonly onDuplicate: 'join' | 'replace' } ? string : string | null;

const ENTRIES = {
  queue: v.optional(NAME),
  delaySeconds: v.optional(DELAY_SECONDS),
  // `instanceof` would reject a date from another realm, as in Jest.
  runAt: v.optional(
    must(
      'a valid Date',
      v.custom<Date>((value) => isDate(value) && !Number.isNaN(value.getTime())),
    ),
  ),
  maxAttempts: v.optional(MAX_ATTEMPTS),
  backoff: v.optional(STORED_BACKOFF),
  expiresInSeconds: v.nullish(POSITIVE_SECONDS),
  priority: v.optional(PRIORITY),
  uniqueKey: v.optional(UNIQUE_KEY),
  onDuplicate: v.optional(oneOf('drop', 'join', 'replace')),
  metadata: v.optional(
    v.pipe(
      METADATA,
      // The entries of a `Map` or of `Headers` are not properties, so they would be lost.
      v.check(
        (metadata) => !(Symbol.iterator in metadata),
        ({ input }) =>
          `must be a plain object, but got ${describe(input)}. Convert it with Object.fromEntries().`,
      ),
    ),
  ),
  transaction: v.optional(v.unknown()),
  track: v.optional(TRACK),
  debounce: v.optional(
    v.pipe(
      strictOptions({
        key: UNIQUE_KEY,
        seconds: POSITIVE_SECONDS,
        maxWaitSeconds: v.optional(POSITIVE_SECONDS),
      } satisfies EntriesOf<DebounceOptions>),
      v.check(
        ({ seconds, maxWaitSeconds = seconds }) => maxWaitSeconds >= seconds,
        'must have a maxWaitSeconds that is at least its seconds.',
      ),
    ),
  ),
  group: v.optional(GROUP),
} satisfies EntriesOf<PushOptions>;

export const OPTION_NAMES = Object.keys(ENTRIES);
/** These options belong to a single job. Elsewhere, they are rejected with an error of their own. */
export const SINGLE_JOB_OPTIONS = ['uniqueKey', 'debounce'];

const OF_PUSH = strictOptions(ENTRIES, { adviceFor });
const OF_DEFAULTS = strictOptions(ENTRIES, { adviceFor, unlisted: SINGLE_JOB_OPTIONS });
const OF_ENTRY = strictOptions(ENTRIES, { adviceFor, unlisted: ['job', 'debounce'] });

/** Stands for omitted options, which need no validation. */
export const NO_OPTIONS: PushOptions = Object.freeze({});

/** Validates what does not depend on the backend. `call` begins the error message, such as "pushMany()[3]". */
export function parsePushOptions(call: string, options: PushOptions, schema = OF_PUSH): PushOptions {
  if (options === NO_OPTIONS) return options;
  const parsed = parseArgument(call, schema, options) as PushOptions;
  if (parsed.runAt === undefined || parsed.delaySeconds === undefined) return parsed;
  throw new InvalidQueueArgumentException(
    `${call}: runAt and delaySeconds are both set. Remove one of them.`,
  );
}

/** Validates the second argument of `pushMany` or `chain`. */
export function parseDefaults(call: string, options: PushManyOptions): PushOptions {
  const defaults = parsePushOptions(call, options, OF_DEFAULTS);
  if (defaults.uniqueKey === undefined) return defaults;
  throw new InvalidQueueArgumentException(
    `${call}: uniqueKey cannot be a default, because every entry after the first would be a duplicate. ` +
      'Give each entry of pushMany() its own key, as in { job, uniqueKey }.',
  );
}

/** Validates the options of an entry, and takes the omitted ones from the validated `defaults`. */
export function parseEntryOptions(call: string, entry: JobEntry, defaults: PushOptions): PushOptions {
  const own = parsePushOptions(call, entry, OF_ENTRY);
  const options: Record<string, unknown> = { ...defaults };
  // Either option replaces the other's default.
  if (own.runAt !== undefined) delete options['delaySeconds'];
  if (own.delaySeconds !== undefined) delete options['runAt'];
  for (const [key, value] of Object.entries(own)) if (value !== undefined) options[key] = value;
  // The two may be too large only together.
  if (own.metadata !== undefined)
    options['metadata'] = parseArgument(`${call}: metadata`, METADATA, {
      ...defaults.metadata,
      ...own.metadata,
    });
  if (defaults.transaction !== undefined) assertSameTransaction(call, options, defaults.transaction);
  return options;
}

export function hasTransaction({ transaction }: Pick<PushOptions, 'transaction'>): boolean {
  return transaction !== undefined && transaction !== null;
}

/** One call is one write to the backend, so it cannot be inside a transaction for only some of its jobs. */
export function assertSameTransaction(call: string, options: PushOptions, transaction: unknown): void {
  if (options.transaction === transaction) return;
  throw new InvalidQueueArgumentException(
    `${call}: all jobs of one call must use the same transaction, or none. Nothing was stored. ` +
      'Pass the option `transaction` only in the second argument, or make separate calls.',
  );
}

/** A job may have a property named `job` too. */
export function hasOptions(entry: PushEntry): entry is JobEntry {
  return (
    typeof entry === 'object' &&
    entry !== null &&
    'job' in entry &&
    typeof (entry as { handle?: unknown }).handle !== 'function' &&
    !isJob(entry)
  );
}
