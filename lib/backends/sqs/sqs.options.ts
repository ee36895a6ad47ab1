import type { SQSClient, SQSClientConfig } from '@aws-sdk/client-sqs';
import * as v from 'valibot';
import {
  backendOptions,
  type OwnEntriesOf,
  type FeatureOptions,
  parseBackendOptions,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS } from '../../internal/deadline.js';
import { BOOLEAN, integer, must } from '../../internal/options.js';
import { serverUrl } from '../../internal/server-url.js';
import { BATCH_BYTES, MAX_NAME_LENGTH, MAX_VISIBILITY_SECONDS } from './message.js';

/**
 * The options of `sqs()`.
 *
 * @publicApi
 */
export interface SqsOptions extends FeatureOptions {
  /** The AWS region. Defaults to the one that the SDK finds in the environment or the shared config files. */
  readonly region?: string;
  /** The URL of a VPC endpoint or an emulator. Defaults to the endpoint of the region. */
  readonly endpoint?: string;
  /** Credentials, or a provider of the SDK. Defaults to the SDK's provider chain. */
  readonly credentials?: SQSClientConfig['credentials'];
  /** An existing client, instead of `region`, `endpoint` and `credentials`. The queue neither changes nor closes it. */
  readonly client?: SQSClient;
  /** The 12-digit id of the account that owns the queues. Defaults to the account of the credentials. */
  readonly accountId?: string;
  /** The start of every queue name on SQS. Use one for each application and environment. Defaults to no prefix. */
  readonly queuePrefix?: string;
  /**
   * The queue, without the prefix, that gets a copy of each job that fails permanently. `false` deletes such jobs. Defaults
   * to the target of each queue's redrive policy, and a worker does not start on a queue that has none.
   */
  readonly deadLetterQueue?: string | false;
  /**
   * The visibility timeout in whole seconds, up to 43,200. It overrides the setting of the queue, and a job can set its
   * own. Defaults to 90 seconds.
   */
  readonly leaseSeconds?: number;
  /** The long-poll time in whole seconds, from 1 to 5. Graceful shutdown waits for the poll. Defaults to 5 seconds. */
  readonly waitTimeSeconds?: number;
  /**
   * A longer long poll for idle workers, in whole seconds up to 20. It saves requests and delays no job, but graceful
   * shutdown waits for it. Defaults to `waitTimeSeconds`.
   */
  readonly idlePollSeconds?: number;
  /** The largest size in bytes of a message with its attributes, and of a batch. Defaults to 1,048,576. */
  readonly maxMessageBytes?: number;
  /** How many milliseconds to wait for a response, in addition to the long poll. Defaults to 10,000. */
  readonly requestTimeoutMs?: number;
  /**
   * Also retry a push after a timeout, a connection reset or an internal error of SQS. The first attempt may have
   * stored the job, so a retry can create a duplicate. Defaults to false.
   */
  readonly retrySends?: boolean;
}

const MAX_WAIT_SECONDS = 5;
/** The longest long poll that SQS allows. */
const MAX_IDLE_POLL_SECONDS = 20;

const ENDPOINT = serverUrl(/^https?:/i, { example: 'https://sqs.eu-central-1.amazonaws.com' });

/** The SDK's own type would make the declaration files import `@smithy/types`, which pnpm hides from this package. */
const CREDENTIALS = must(
  'a credentials object or a credential provider of the SDK',
  v.custom<object>((value) => Object(value) === value),
  { secret: true },
);

const CLIENT = must(
  'an SQSClient from @aws-sdk/client-sqs',
  v.custom<SQSClient>((value) => typeof Object(value).send === 'function'),
);

function nameOfLength(min: number, max: number) {
  return v.pipe(v.string(), v.regex(/^[\w-]*$/), v.minLength(min), v.maxLength(max));
}

const QUEUE_PREFIX = must(
  `0 to ${MAX_NAME_LENGTH - 1} letters, digits, "_" or "-"`,
  nameOfLength(0, MAX_NAME_LENGTH - 1),
);

const DEAD_LETTER_QUEUE = must(
  `1 to ${MAX_NAME_LENGTH} letters, digits, "_" or "-", or false`,
  v.union([nameOfLength(1, MAX_NAME_LENGTH), v.literal(false)]),
  { advice: 'Use the name of a standard queue, not a FIFO queue.' },
);

export const SQS_OPTIONS = backendOptions({
  region: v.optional(must('a region such as eu-central-1', v.pipe(v.string(), v.nonEmpty()))),
  endpoint: v.optional(ENDPOINT),
  credentials: v.optional(CREDENTIALS),
  client: v.optional(CLIENT),
  accountId: v.optional(must('a string of 12 digits', v.pipe(v.string(), v.regex(/^\d{12}$/)))),
  queuePrefix: v.optional(QUEUE_PREFIX, ''),
  deadLetterQueue: v.optional(DEAD_LETTER_QUEUE),
  leaseSeconds: v.nullish(integer(1, MAX_VISIBILITY_SECONDS), 90),
  waitTimeSeconds: v.nullish(integer(1, MAX_WAIT_SECONDS), MAX_WAIT_SECONDS),
  idlePollSeconds: v.nullish(integer(1, MAX_IDLE_POLL_SECONDS)),
  maxMessageBytes: v.nullish(integer(1), BATCH_BYTES),
  requestTimeoutMs: v.nullish(integer(1, LONGEST_TIMER_MS - MAX_WAIT_SECONDS * 1_000), 10_000),
  retrySends: v.optional(BOOLEAN, false),
} satisfies OwnEntriesOf<SqsOptions>);

const SETTINGS = v.pipe(
  SQS_OPTIONS,
  v.forward(
    v.check(
      ({ client, region, endpoint, credentials }) => !client || !(region ?? endpoint ?? credentials),
      'cannot be combined with region, endpoint or credentials. Set those on the client instead.',
    ),
    ['client'],
  ),
  v.forward(
    v.check(
      ({ queuePrefix, deadLetterQueue }) => (queuePrefix + (deadLetterQueue || '')).length <= MAX_NAME_LENGTH,
      `must have at most ${MAX_NAME_LENGTH} characters including queuePrefix. Shorten one of them.`,
    ),
    ['deadLetterQueue'],
  ),
);

export type SqsSettings = Readonly<v.InferOutput<typeof SETTINGS>>;

export function sqsSettings(options: SqsOptions): SqsSettings {
  return parseBackendOptions('sqs()', SETTINGS, options);
}
