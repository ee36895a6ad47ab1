import * as v from 'valibot';
import {
  BOOLEAN,
  type EntriesOf,
  integer,
  must,
  parseOptions,
  type Schema,
  strictOptions,
} from '../internal/options.js';
import { NO_INBOX } from './advice.js';
import type { Capabilities } from './capabilities.js';
import { byQueue, isName, NAME, POSITIVE_SECONDS } from './checks.js';
import { ENCRYPTION, type EncryptionOptions } from './encryption-option.js';
import { QueueConfigurationException } from './exceptions.js';
import { LIMITS, type QueueLimits } from './limits.js';

/**
 * The optional features of a connection. Every backend that stores jobs accepts these options.
 *
 * @publicApi
 */
export interface FeatureOptions {
  /**
   * Where job status, schedules, batches, debounced jobs and a broker's unique keys are kept: `true` for this connection's own server, or the
   * name of another connection. RabbitMQ and SQS must name one. `false` turns those features off, and is the default
   * without `monitoring`.
   */
  readonly stateStore?: boolean | string;
  /**
   * The name of a SQL connection. Jobs that are pushed with a `transaction`, or with a longer delay than this backend
   * supports, are stored there, and this connection's workers relay them. Defaults to no outbox.
   */
  readonly outbox?: string | undefined;
  /**
   * The name under which the state store and the outbox keep this connection's schedules, batches, history and staged jobs.
   * All applications that use the same queues need the same one. Other queues that share the state store or the outbox
   * need another. Defaults to the connection's name.
   */
  readonly storedName?: string | undefined;
  /**
   * Tracks every job of this connection, unless the job or the push sets `track: false`. `{ args: true }` also keeps their
   * arguments, including sensitive ones, for as long as `history` keeps the job. Defaults to false.
   */
  readonly track?: TrackOption;
  /**
   * Workers record themselves and a week of metrics in the state store. Nothing is written per job. On SQL, Redis and memory,
   * it makes `stateStore` default to true. Defaults to false.
   */
  readonly monitoring?: boolean;
  /** The version that the list of workers shows, such as a commit. Defaults to that of package.json in the working directory. */
  readonly appVersion?: string | undefined;
  /** How long the status of a finished job is kept. The first limit that is reached applies. */
  readonly history?: HistoryOptions;
  /** Concurrency limits, rates and budgets by queue name, across all workers. Budgets, RabbitMQ and SQS need a `stateStore`. */
  readonly limits?: Readonly<Record<string, QueueLimits>>;
  /**
   * RabbitMQ and SQS cannot tell a purged job from one that is still queued. There, a job that has been ready for this many
   * seconds without starting loses its unique key. Defaults to one day.
   */
  readonly uniqueKeyExpirySeconds?: number;
  /** Encrypts sensitive values before they are stored. All processes that use the connection need it. Defaults to no encryption. */
  readonly encryption?: EncryptionOptions | undefined;
}

/** The retention of finished tracked jobs. */
export interface HistoryOptions {
  /** Defaults to one day. */
  readonly maxAgeSeconds?: number;
  /**
   * Counted separately for each queue and final state. By default, a state store on SQL has no such limit. One on Redis or in
   * memory keeps 100,000, and also the older jobs that have their own `retentionSeconds`.
   */
  readonly maxCount?: number;
  /** Other limits by queue name. An omitted limit is the one above. */
  readonly queues?: Readonly<Record<string, Omit<HistoryOptions, 'queues'>>>;
}

/** Whether a job is tracked. An object turns tracking on. */
export type TrackOption =
  | boolean
  | {
      /** How many seconds the finished job's status is kept. */
      readonly retentionSeconds?: number;
      /** Keeps the job's arguments with its status, up to 256 KiB. Defaults to the connection's setting, or false. */
      readonly args?: boolean;
    };

/** For a feature that needs the job's status. A job that has opted out of tracking still keeps no arguments. */
export function forcedTracking(given: TrackOption | undefined): TrackOption {
  return given === false ? { args: false } : (given ?? true);
}

const TRACK_SETTINGS = strictOptions({
  retentionSeconds: v.optional(POSITIVE_SECONDS),
  args: v.optional(BOOLEAN),
});
const TRACK_FLAG = must('true, false or an object such as { retentionSeconds: 3600 }', v.boolean());

export const TRACK = v.lazy((input) =>
  typeof input === 'object' && input !== null ? TRACK_SETTINGS : TRACK_FLAG,
) as Schema<TrackOption>;

const HISTORY_COUNT = must(
  'an integer of 1 or more, or Infinity',
  v.union([v.literal(Infinity), integer(1)]),
);

export const FEATURE_OPTIONS = {
  stateStore: v.optional(
    must('true, false or the name of a connection', v.union([v.boolean(), NAME])),
    false,
  ),
  outbox: v.optional(must('the name of a SQL connection', v.custom<string>(isName))),
  storedName: v.optional(NAME),
  track: v.optional(TRACK, false),
  monitoring: v.optional(BOOLEAN, false),
  appVersion: v.optional(must('a string of at most 100 characters', v.pipe(v.string(), v.maxLength(100)))),
  history: v.optional(
    strictOptions({
      maxAgeSeconds: v.optional(POSITIVE_SECONDS, 24 * 3_600),
      maxCount: v.optional(HISTORY_COUNT),
      queues: v.optional(
        byQueue(
          'retention',
          strictOptions({ maxAgeSeconds: v.optional(POSITIVE_SECONDS), maxCount: v.optional(HISTORY_COUNT) }),
        ),
      ),
    } satisfies EntriesOf<HistoryOptions>),
    {},
  ),
  limits: v.optional(LIMITS, {}),
  uniqueKeyExpirySeconds: v.optional(POSITIVE_SECONDS, 24 * 3_600),
  encryption: v.optional(ENCRYPTION),
} satisfies EntriesOf<FeatureOptions>;

export const FEATURE_SETTINGS = strictOptions(FEATURE_OPTIONS);

/** The schema of a backend function's options: its own and those of the features. */
export function backendOptions<const Entries extends v.ObjectEntries>(own: Entries) {
  const adviceFor = (key: string): string | undefined =>
    key === 'inbox' ? NO_INBOX : key === 'connectionString' && 'url' in own ? 'Use url.' : undefined;
  return strictOptions({ ...own, ...FEATURE_OPTIONS }, { adviceFor });
}

/** Use it with `satisfies`, so that `backendOptions()` lacks none of a backend's own options. */
export type OwnEntriesOf<Options> = EntriesOf<Omit<Options, keyof FeatureOptions>>;

/** `FeatureOptions` with their defaults. */
export type FeatureSettings = v.InferOutput<typeof FEATURE_SETTINGS>;

/** Validates the options of a backend function, or the `featureOptions` of a custom backend. */
export function parseBackendOptions<Output>(owner: string, schema: Schema<Output>, options: unknown): Output {
  return parseOptions(owner, schema, options, QueueConfigurationException);
}

/** The options of each backend as the application gave them, without the defaults. */
export const GIVEN_FEATURES = new WeakMap<object, FeatureOptions>();

/** Passes the feature options of a backend function on to its connection. */
export function withFeatures<Backend extends { readonly capabilities: Capabilities }>(
  backend: Backend,
  options: FeatureOptions,
): Backend {
  GIVEN_FEATURES.set(backend, options);
  const featureOptions = v.parse(v.object(FEATURE_OPTIONS), options);
  if (featureOptions.monitoring && options.stateStore === undefined && backend.capabilities.stateStore)
    featureOptions.stateStore = true;
  return Object.assign(backend, { featureOptions });
}
