import type { ConnectionOptions as TlsOptions } from 'node:tls';
import * as v from 'valibot';
import {
  checkMissingServer,
  type FailedJobsOption,
  failedJobsOption,
  backendOptions,
  type OwnEntriesOf,
  type FeatureOptions,
  parseBackendOptions,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { integer, must, oneOf } from '../../internal/options.js';
import { BROKER_ADDRESSES } from './address.js';

/**
 * Where delayed jobs wait. `ladder` uses up to 22 queues that all delays of a queue share. `hold` uses one self-expiring
 * queue for each distinct delay.
 */
export type DelayStrategy = 'ladder' | 'hold';

/** The type of the RabbitMQ queues. `quorum` queues are replicated and count crashes, but have no priorities. */
export type QueueType = 'classic' | 'quorum';

/**
 * The names and arguments of the RabbitMQ queues. Processes that share a queue must use the same values, because RabbitMQ
 * rejects a declaration that differs from the existing queue.
 *
 * @publicApi
 */
export interface TopologyOptions {
  /** The start of every queue name, with up to 80 letters, digits, "_" or "-". Defaults to no prefix. */
  readonly queuePrefix?: string;
  /** The type of the queues. Defaults to `classic`. */
  readonly queueType?: QueueType;
  /** Where delayed jobs wait. Defaults to `ladder`. */
  readonly delays?: DelayStrategy;
  /**
   * The number of priority levels of a classic queue, from 3 to 255. Deferred jobs get one more level above them. 0 turns
   * priorities off. Defaults to 10.
   */
  readonly maxPriority?: number;
  /**
   * How many milliseconds a job may be ready before RabbitMQ moves it to the failed jobs, from 1 to 4,294,967,295.
   * Defaults to no limit.
   */
  readonly messageTtl?: number;
  /** With `hold`, delays are rounded up to a multiple of this many milliseconds, at least 100. Defaults to 1,000. */
  readonly holdGranularityMs?: number;
}

/**
 * The options of `rabbitmq()`.
 *
 * @publicApi
 */
export interface RabbitMqOptions extends TopologyOptions, FeatureOptions {
  /**
   * `amqp://user:password@host:port/vhost`, or `amqps://` for TLS. For a cluster, pass an array or separate the hosts with
   * commas, and they are tried in order. Defaults to `amqp://127.0.0.1:5672`.
   */
  readonly url?: string | readonly string[];
  /** Node's TLS options, such as `ca`, `cert`, `key` and `servername`. They require an `amqps://` URL. */
  readonly tls?: TlsOptions;
  /** How many milliseconds to wait for a connection to each host. Defaults to 5,000. */
  readonly connectTimeoutMs?: number;
  /** How many milliseconds to wait for the confirmation of a publish, or for any other response. Defaults to 5,000. */
  readonly confirmTimeoutMs?: number;
  /**
   * The heartbeat interval in seconds. A connection counts as lost after about two silent intervals. Defaults to the
   * URL's `heartbeat` parameter, or 20.
   */
  readonly heartbeatSeconds?: number;
  /** The name of the connection in RabbitMQ's management UI. Defaults to `kinetis <connection>`. */
  readonly connectionName?: string;
  /**
   * Whether jobs that fail permanently are kept in a dead-letter queue, or how long and how many. Defaults to true. Unlike
   * on other backends, both limits default to `Infinity`.
   */
  readonly failedJobs?: true | FailedJobsOption;
}

/** The longest `x-message-ttl` and `x-expires` that every RabbitMQ version accepts, about 49.7 days. */
export const MAX_TTL_MS = 4_294_967_295;
/** The longest TTL of a hold queue, which expires after twice its TTL. */
export const MAX_HOLD_MS = Math.floor(MAX_TTL_MS / 2);

const TLS = must(
  "an object with Node's TLS options",
  v.custom<TlsOptions>((value) => typeof value === 'object' && value !== null),
  { secret: true },
);

const QUEUE_PREFIX = must(
  'up to 80 letters, digits, "_" or "-"',
  v.pipe(v.string(), v.regex(/^[A-Za-z0-9_-]{0,80}$/)),
  { advice: 'Dots are reserved for the names of delay queues and dead-letter queues.' },
);

const MAX_PRIORITY = must(
  '0 or an integer from 3 to 255',
  v.pipe(v.number(), v.integer(), v.minValue(0), v.notValues([1, 2]), v.maxValue(255)),
  { advice: 'It takes 3 levels to separate the priorities -100, 0 and 100, and 0 turns priorities off.' },
);

/** Like the option of other backends, but it also accepts `true`, and has no limits by default. */
const DEAD_LETTERS = v.pipe(
  v.unknown(),
  v.transform((input): unknown => (input === true ? {} : input)),
  failedJobsOption(Infinity, Infinity),
);

export const RABBITMQ_OPTIONS = backendOptions({
  url: v.nullish(BROKER_ADDRESSES, 'amqp://127.0.0.1:5672'),
  tls: v.optional(TLS),
  connectTimeoutMs: v.nullish(integer(1, LONGEST_TIMER_MS), 5_000),
  confirmTimeoutMs: v.nullish(integer(1, LONGEST_TIMER_MS), 5_000),
  // AMQP stores the interval in two bytes.
  heartbeatSeconds: v.optional(integer(1, 65_535)),
  connectionName: v.optional(
    must('a string of 1 to 200 characters', v.pipe(v.string(), v.nonEmpty(), v.maxLength(200))),
  ),
  failedJobs: v.optional(DEAD_LETTERS, true),
  queuePrefix: v.nullish(QUEUE_PREFIX, ''),
  queueType: v.nullish(oneOf('classic', 'quorum'), 'classic'),
  delays: v.nullish(oneOf('ladder', 'hold'), 'ladder'),
  maxPriority: v.nullish(MAX_PRIORITY),
  // With a TTL of 0, a worker that polls would never find a job.
  messageTtl: v.nullish(integer(1, MAX_TTL_MS), null),
  // A push must be confirmed before its hold queue can expire. With less time, healthy pushes would fail.
  holdGranularityMs: v.nullish(integer(100, MAX_HOLD_MS), 1_000),
} satisfies OwnEntriesOf<RabbitMqOptions>);

const SETTINGS = v.pipe(
  RABBITMQ_OPTIONS,
  // amqplib would ignore the TLS options and send the password unencrypted.
  v.forward(
    v.check(
      ({ url, tls }) => tls === undefined || url.every(({ protocol }) => protocol === 'amqps'),
      'is set, but a URL starts with amqp://. Change it to amqps://, or remove the tls option.',
    ),
    ['tls'],
  ),
  v.forward(
    v.check(
      ({ queueType, maxPriority }) => queueType === 'classic' || !maxPriority,
      "is set, but quorum queues have no priority levels. Remove it, or set `queueType: 'classic'`.",
    ),
    ['maxPriority'],
  ),
  v.transform(({ url, maxPriority, ...others }) => ({
    ...others,
    addresses: url,
    /** It is null if the queues have no priority levels. */
    maxPriority: others.queueType === 'quorum' || maxPriority === 0 ? null : (maxPriority ?? 10),
  })),
);

export type RabbitMqSettings = Readonly<v.InferOutput<typeof SETTINGS>>;

export function rabbitMqSettings(options: RabbitMqOptions): RabbitMqSettings {
  return parseBackendOptions('rabbitmq()', SETTINGS, options);
}

/** Returns a warning for each option and each URL parameter that is ignored, and for a URL that is missing by mistake. */
export function rabbitMqWarnings(options: RabbitMqOptions, settings: RabbitMqSettings): string[] {
  const ignored = settings.addresses.flatMap(({ parameters, heartbeatSeconds }) => {
    const isHeartbeatApplied = heartbeatSeconds !== undefined && settings.heartbeatSeconds === undefined;
    return parameters.filter((name) => name !== 'heartbeat' || !isHeartbeatApplied);
  });
  const warnings = [...new Set(ignored)].map((name) => {
    const advice =
      name === 'heartbeat'
        ? 'It applies only if it is a whole number of seconds and the heartbeatSeconds option is not set.'
        : 'Only "heartbeat" is read from the URL. Use the options of rabbitmq() for TLS and timeouts.';
    return `rabbitmq(): the URL parameter "${name}" is ignored. ${advice}`;
  });
  if ('url' in options && (options.url ?? null) === null) {
    warnings.push(checkMissingServer(`rabbitmq(): url is ${options.url}`, "url: 'amqp://127.0.0.1:5672'"));
  }
  return warnings;
}
