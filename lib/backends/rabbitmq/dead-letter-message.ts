// The released format of a failed job's message. docs/reference/storage.md describes it.
import { createHash } from 'node:crypto';
import type { Message } from 'amqplib';
import { type Failure, type FailureCause, parseJobRun, type StoredFailedJob } from '../../contract/index.js';
import { utf8Text } from '../../internal/utf8.js';
import { type MessageHeaders, readHeader, receivedContent, returnedHeaders } from './message.js';
import type { QueueType } from './rabbitmq.options.js';

const DEATH_HEADERS = [
  'originalQueue',
  'deathReason',
  'error',
  'errorMessage',
  'errorStack',
  'failedAt',
  'failedRun',
];

const CAUSES: Readonly<Record<FailureCause, true>> = {
  exhausted: true,
  fatal: true,
  'unknown-class': true,
  'crash-limit': true,
  undecodable: true,
};

/** Why RabbitMQ itself dead-letters a job, by the reason in its `x-death` header. */
const BROKER_FAILURES = new Map<unknown, Omit<Failure, 'stack'>>(
  Object.entries({
    expired: {
      cause: 'fatal',
      error: 'MessageExpired',
      message: 'No worker fetched the job within messageTtl, so RabbitMQ moved it to the dead-letter queue.',
    },
    delivery_limit: {
      cause: 'crash-limit',
      error: 'DeliveryLimitExceeded',
      message: 'RabbitMQ delivered the job more often than the delivery-limit policy of its queue allows.',
    },
    maxlen: {
      cause: 'fatal',
      error: 'QueueOverflow',
      message: 'RabbitMQ removed the job because its queue reached the limit of a max-length policy.',
    },
  } as const),
);

const UNKNOWN_FAILURE = {
  cause: 'fatal',
  error: 'Unknown',
  message: 'Something other than a worker put this message in the dead-letter queue.',
} as const;

/**
 * Long strings are truncated, because all headers must fit into one frame. The serial rises, so that a job which is shovelled
 * back differs from a redelivery.
 */
export function deadHeaders(
  received: unknown,
  queueType: QueueType,
  death: Pick<StoredFailedJob, 'id' | 'queue' | 'failure' | 'failedAt' | 'run'>,
): MessageHeaders {
  const { cause, error, message, stack } = death.failure;
  return {
    // A shovel would keep the count, and the job would fail again without running.
    ...without(['crashes'], returnedHeaders(received, queueType, {})),
    id: death.id,
    originalQueue: death.queue,
    deathReason: cause,
    error: truncated(error, 255),
    errorMessage: truncated(message, 4_096),
    // `undefined` is not sent, and it replaces the stack of an earlier failure.
    errorStack: stack === null ? undefined : truncated(stack, 16_384),
    failedAt: death.failedAt.toISOString(),
    failedRun: death.run && JSON.stringify(death.run),
  };
}

/** Cuts a string between two characters. */
function truncated(text: string, maxBytes: number): string {
  const bytes = Buffer.alloc(Math.min(maxBytes, Buffer.byteLength(text)));
  return bytes.toString('utf8', 0, bytes.write(text));
}

/** Returns the headers of a failed job that is retried, with its counters reset. */
export function retriedHeaders(received: unknown): MessageHeaders {
  const headers = returnedHeaders(received, 'classic', { attempts: 0, deferrals: 0, graceRounds: 0 });
  return without([...DEATH_HEADERS, 'crashes'], headers);
}

function without(names: readonly string[], headers: MessageHeaders): MessageHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !names.includes(name)));
}

export function failedJobIn(queue: string, workQueue: string, message: Message): StoredFailedJob {
  const { headers } = receivedContent(message);
  const { id, failure, failedAt } = readDeath(headers, workQueue);
  const run = parseJobRun((headers as MessageHeaders | undefined)?.['failedRun']);
  return {
    id: id ?? contentHash(message),
    queue,
    header: readHeader(headers, 'classic'),
    body: utf8Text(message.content) ?? message.content,
    failure,
    failedAt: failedAt ?? new Date(0),
    ...(run && { run }),
  };
}

/** Gives a message without an id the same id at every read. */
function contentHash({ properties, content }: Message): string {
  const hash = createHash('sha256').update(String(properties.messageId ?? ''));
  return hash.update(content).digest('hex').slice(0, 32);
}

/** Reads the headers of a dead letter, which a worker, RabbitMQ or another program may have put there. */
export function readDeath(
  received: unknown,
  workQueue: string,
): { readonly id: string | null; readonly failure: Failure; readonly failedAt: Date | null } {
  const headers = (typeof received === 'object' && received !== null ? received : {}) as MessageHeaders;
  const text = (name: string): string | null => (typeof headers[name] === 'string' ? headers[name] : null);
  const cause = text('deathReason');
  if (cause !== null && Object.hasOwn(CAUSES, cause)) {
    const failure = {
      cause: cause as FailureCause,
      error: text('error') ?? 'Error',
      message: text('errorMessage') ?? '',
      stack: text('errorStack'),
    };
    return { id: text('id'), failure, failedAt: validDate(Date.parse(text('failedAt') ?? '')) };
  }
  const deaths: readonly (MessageHeaders | null)[] = Array.isArray(headers['x-death'])
    ? headers['x-death']
    : [];
  const death = deaths.find(
    (entry) => entry?.['queue'] === workQueue && BROKER_FAILURES.has(entry['reason']),
  );
  const failure = { ...(BROKER_FAILURES.get(death?.['reason']) ?? UNKNOWN_FAILURE), stack: null };
  return { id: text('id'), failure, failedAt: amqpTimestamp(death?.['time']) };
}

/** amqplib wraps the whole seconds in an object. */
function amqpTimestamp(value: unknown): Date | null {
  const seconds = typeof value === 'object' && value !== null && 'value' in value ? value.value : value;
  return typeof seconds === 'number' ? validDate(seconds * 1_000) : null;
}

function validDate(ms: number): Date | null {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? null : date;
}
