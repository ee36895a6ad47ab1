import * as v from 'valibot';
import { BROKER_ADDRESSES } from '../../backends/rabbitmq/address.js';
import { RABBITMQ_OPTIONS as RABBITMQ } from '../../backends/rabbitmq/rabbitmq.options.js';
import { SQS_OPTIONS as SQS } from '../../backends/sqs/sqs.options.js';
import { integer } from '../../internal/options.js';
import { CONNECTION_OPTIONS } from './connection-options.js';
import { matching, numeric, type OptionTable, TRUE_OR_FALSE } from './option.js';

/** The keys are options of `rabbitmq()`. All processes that share a queue must declare it with the same options. */
export const RABBITMQ_OPTIONS = {
  url: {
    schema: v.pipe(
      v.string(),
      v.check(
        (url) => v.is(BROKER_ADDRESSES, url),
        ({ input }) => v.safeParse(BROKER_ADDRESSES, input).issues?.[0].message ?? '',
      ),
    ),
    acceptsUrl: true,
    variable: 'QUEUE_RABBITMQ_<NAME>_URL',
    summary: 'The broker URL. Separate cluster nodes with commas, and percent-encode the credentials.',
    defaultText: 'amqp://127.0.0.1:5672',
  },
  queuePrefix: {
    schema: v.unwrap(RABBITMQ.entries.queuePrefix),
    variable: 'QUEUE_RABBITMQ_<NAME>_QUEUE_PREFIX',
    summary: 'Prefix for queue names.',
    defaultText: '`QUEUE_PREFIX`',
  },
  queueType: {
    schema: v.unwrap(RABBITMQ.entries.queueType),
    variable: 'QUEUE_RABBITMQ_<NAME>_QUEUE_TYPE',
    summary: '`classic` or `quorum`. Quorum queues are replicated, but have no priorities.',
    defaultText: 'classic',
  },
  delays: {
    schema: v.unwrap(RABBITMQ.entries.delays),
    variable: 'QUEUE_RABBITMQ_<NAME>_DELAYS',
    summary: 'The delay strategy: `ladder` or `hold`.',
    defaultText: 'ladder',
  },
  maxPriority: {
    ...numeric(v.unwrap(RABBITMQ.entries.maxPriority)),
    variable: 'QUEUE_RABBITMQ_<NAME>_MAX_PRIORITY',
    summary: 'The number of priority levels of a classic queue: 0, or 3 to 255.',
    defaultText: '10',
  },
  messageTtl: {
    ...numeric(v.unwrap(RABBITMQ.entries.messageTtl)),
    variable: 'QUEUE_RABBITMQ_<NAME>_MESSAGE_TTL',
    summary: 'How many milliseconds a job can wait before the broker dead-letters it.',
    defaultText: 'no limit',
  },
} satisfies OptionTable;

/** The keys are options of `sqs()`. The AWS SDK finds the credentials itself. */
export const SQS_OPTIONS = {
  endpoint: {
    schema: v.unwrap(SQS.entries.endpoint),
    acceptsUrl: true,
    variable: 'QUEUE_SQS_<NAME>_ENDPOINT',
    summary: 'A custom endpoint, such as an emulator or a VPC endpoint.',
    defaultText: 'the regional endpoint',
  },
  region: {
    ...matching(/^[a-z0-9-]+$/, 'a region such as eu-central-1'),
    variable: 'QUEUE_SQS_<NAME>_REGION',
    summary: 'The AWS region.',
    defaultText: '`AWS_REGION` or the profile',
  },
  accountId: {
    schema: v.unwrap(SQS.entries.accountId),
    variable: 'QUEUE_SQS_<NAME>_ACCOUNT_ID',
    summary: 'The account that owns the queues.',
    defaultText: "the caller's account",
  },
  queuePrefix: {
    schema: v.unwrap(SQS.entries.queuePrefix),
    variable: 'QUEUE_SQS_<NAME>_QUEUE_PREFIX',
    summary: 'Prefix for queue names.',
    defaultText: '`QUEUE_PREFIX`',
  },
  deadLetterQueue: {
    parse: (text: string) => (text.toLowerCase() === 'false' ? false : text),
    schema: v.unwrap(SQS.entries.deadLetterQueue),
    variable: 'QUEUE_SQS_<NAME>_DEAD_LETTER_QUEUE',
    summary: 'The queue for failed jobs, without the prefix. `false` deletes them.',
    defaultText: "the target of each queue's redrive policy",
  },
  idlePollSeconds: {
    ...numeric(integer(1, 20)),
    variable: 'QUEUE_SQS_<NAME>_IDLE_POLL_SECONDS',
    summary: 'The long poll of an idle worker, from 1 to 20 seconds.',
    defaultText: '5',
  },
  maxMessageBytes: {
    ...numeric(integer(1_024)),
    variable: 'QUEUE_SQS_<NAME>_MAX_MESSAGE_BYTES',
    summary: 'The maximum message size, at least 1024.',
    defaultText: '1048576',
  },
  retrySends: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_SQS_<NAME>_RETRY_SENDS',
    summary: 'Retry a push that may have been stored. This can create a duplicate.',
    defaultText: 'false',
  },
} satisfies OptionTable;

export const SQS_LEASE = { ...CONNECTION_OPTIONS.leaseSeconds, schema: v.unwrap(SQS.entries.leaseSeconds) };
