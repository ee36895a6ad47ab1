// The released format of a job's message. The `message-id` is the job id, a dot and a publish id. The headers are optional:
//
// - `id` is set when a job is republished, and `leaseSeconds` when it has its own.
// - `v` defaults to 1. `serial`, `attempts`, `deferrals`, `graceRounds` and `priority` default to 0. A quorum queue's delivery
//   count is added to `attempts`.
// - `crashes` counts the deliveries without an outcome on a classic queue. An invalid value counts as 0. A failure removes it.
import type { Message } from 'amqplib';
import {
  DEFERRED_RANK,
  ENVELOPE_VERSION,
  graceRoundsOf,
  type HeaderChanges,
  type JobHeader,
  marksOf,
  MAX_PRIORITY,
  MIN_PRIORITY,
  type RawHeader,
} from '../../contract/index.js';
import type { QueueType } from './rabbitmq.options.js';

export type MessageHeaders = Readonly<Record<string, unknown>>;

export interface MessageContent {
  readonly content: Buffer;
  /** It is null if a received message had none. */
  readonly contentType: string | null;
  readonly headers: MessageHeaders | undefined;
}

export type PublishProperties = ReturnType<typeof publishProperties>;

export function publishProperties(
  messageId: string,
  { headers, contentType }: Omit<MessageContent, 'content'>,
  level?: number,
) {
  return {
    // The broker confirms the message once it is on disk.
    persistent: true,
    // The broker returns an unroutable message instead of dropping it.
    mandatory: true,
    // Unique for each publish, so that a returned message can be matched with its publish.
    messageId,
    headers,
    ...(contentType === null ? {} : { contentType }),
    ...(level === undefined ? {} : { priority: level }),
  };
}

/**
 * The `message-id` of a push starts with the job's id, so most pushes need no headers. Headers cost amqplib and the broker
 * more than any other property.
 */
export function messageIdOf(publishId: string, jobId: string | undefined): string {
  return jobId === undefined ? publishId : `${jobId}.${publishId}`;
}

/** Copies the job's id from the `message-id` to a header, because the next publish gets another `message-id`. */
export function headersWithId(
  headers: MessageHeaders | undefined,
  messageId: unknown,
): MessageHeaders | undefined {
  const id = typeof messageId === 'string' ? /^([0-9a-f]{32})\./.exec(messageId)?.[1] : undefined;
  return id === undefined ? headers : { id, ...headers };
}

/** Returns the parts of a received message that are needed to publish it again. */
export function receivedContent({ content, properties }: Message): MessageContent {
  return {
    content,
    contentType: typeof properties.contentType === 'string' ? properties.contentType : null,
    headers: headersWithId(properties.headers, properties.messageId),
  };
}

/**
 * Spreads the priorities evenly over the levels below `maxPriority`, and gives that level to deferred jobs. Returns
 * undefined if the queue has no levels, because a quorum queue of RabbitMQ 4 would interpret a priority in its own way.
 */
export function levelOf(
  { rank, priority }: { readonly rank?: unknown; readonly priority?: unknown },
  maxPriority: number | null,
): number | undefined {
  if (maxPriority === null) return undefined;
  if (rank === DEFERRED_RANK) return maxPriority;
  const number = typeof priority === 'number' && !Number.isNaN(priority) ? priority : 0;
  // Newer code may allow a wider range.
  const clamped = Math.min(MAX_PRIORITY, Math.max(MIN_PRIORITY, number));
  return Math.round(((clamped - MIN_PRIORITY) / (MAX_PRIORITY - MIN_PRIORITY)) * (maxPriority - 1));
}

/**
 * Returns the level for a copy that stands in for a redelivery. A copy joins the back of a level, so the next level is the
 * closest to the front of the job's own. A deferred job stays above all levels.
 */
export function levelAhead({ properties }: Message, maxPriority: number | null): number | undefined {
  const level = levelOf({ priority: properties.headers?.['priority'] }, maxPriority);
  if (level === undefined || maxPriority === null) return undefined;
  return properties.priority === maxPriority ? maxPriority : level + 1;
}

const ZERO_BY_DEFAULT = ['serial', 'attempts', 'deferrals', 'graceRounds', 'priority'] as const;

/**
 * Returns the headers of a new job, leaving out default values. The rank is stored as the message's priority, so it lasts
 * for one delivery. Unique keys are rejected earlier.
 */
export function newHeaders(header: JobHeader): MessageHeaders | undefined {
  let headers: MessageHeaders | undefined;
  if (header.v !== ENVELOPE_VERSION) headers = { v: header.v };
  for (const name of ZERO_BY_DEFAULT) if (header[name] !== 0) headers = { ...headers, [name]: header[name] };
  if (header.leaseSeconds !== null) headers = { ...headers, leaseSeconds: header.leaseSeconds };
  return headers;
}

/** Fills in the defaults. An invalid value is passed on, so that the decoder can reject it. */
export function readHeader(headers: unknown, queueType: QueueType): NonNullable<RawHeader> | null {
  if (headers !== undefined && (typeof headers !== 'object' || headers === null)) return null;
  const fields = (headers ?? {}) as MessageHeaders;
  const read = (name: keyof JobHeader, missing: unknown): unknown =>
    Object.hasOwn(fields, name) && fields[name] !== undefined ? fields[name] : missing;
  const priority = read('priority', 0);
  const attempts = read('attempts', 0);
  return {
    v: read('v', ENVELOPE_VERSION),
    serial: read('serial', 0),
    // On a classic queue, a delivery count is a leftover from another queue.
    attempts: queueType === 'quorum' && isCount(attempts) ? attempts + deliveryCount(fields) : attempts,
    deferrals: read('deferrals', 0),
    graceRounds: read('graceRounds', 0),
    leaseSeconds: read('leaseSeconds', null),
    priority,
    rank: priority,
    uniqueKey: null,
  };
}

/**
 * Returns the unsettled deliveries that a quorum queue counted. From RabbitMQ 4.3, only `x-acquired-count` includes those
 * that ended with a consumer timeout or a requeue.
 */
function deliveryCount(headers: MessageHeaders): number {
  return Math.max(0, ...[headers['x-delivery-count'], headers['x-acquired-count']].filter(isCount));
}

/** An invalid count is ignored, because another program may use a header of this name. */
export function readCrashes(headers: MessageHeaders | undefined): number | undefined {
  const crashes = headers?.['crashes'];
  return isCount(crashes) && crashes > 0 ? crashes : undefined;
}

/** Writes what the delivery shows about a job's past into its headers, so that every copy of the message has it. */
export function recordHistory(message: Message, queueType: QueueType): void {
  const { fields, properties } = message;
  // A shovel keeps the delivery count of the dead-letter queue, which rises each time that queue is read.
  const wasDead = properties.headers?.['deathReason'] !== undefined;
  if (!fields.redelivered && wasDead) properties.headers = carriedHeaders(properties.headers);
  // Only a shovel is a retry.
  if (wasDead || fields.redelivered) markStarted(message, { isRetry: wasDead });
  if (fields.redelivered && queueType === 'classic')
    properties.headers = { ...properties.headers, crashes: (readCrashes(properties.headers) ?? 0) + 1 };
}

/** A job that may have started must not expire. A retry also removes the mark of a wake-up. */
export function markStarted({ properties }: Message, { isRetry }: { readonly isRetry: boolean }): void {
  const { postponedRounds, isUnstarted, isWakeUp } = marksOf(properties.headers as RawHeader);
  if (isUnstarted || (isWakeUp && isRetry))
    properties.headers = { ...properties.headers, graceRounds: graceRoundsOf({ postponedRounds }) };
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

/**
 * Returns the headers of a job that goes back to its queue, with the changes, the next serial and every counter written
 * out. The broker's count joins `attempts`.
 */
export function returnedHeaders(
  received: unknown,
  queueType: QueueType,
  changes: Omit<HeaderChanges, 'rank'>,
): MessageHeaders {
  const carried = carriedHeaders(received);
  const { v, serial, attempts, deferrals, graceRounds, priority } = readHeader(carried, queueType) ?? {};
  const counted = readHeader(received, queueType)?.attempts;
  return {
    ...carried,
    v,
    serial: isCount(serial) ? serial + 1 : serial,
    attempts: changes.attempts ?? (isCount(counted) ? counted : attempts),
    deferrals: changes.deferrals ?? deferrals,
    graceRounds: changes.graceRounds ?? graceRounds,
    priority,
  };
}

/** All headers must fit into one frame, which amqplib limits to 64 KiB. This leaves room for a failure's headers. */
const MAX_CARRIED_BYTES = 16_384;

/** A copied `x-death` would make RabbitMQ drop a message that passes a queue twice. `CC` and `BCC` would duplicate it. */
const BROKER_HEADER = /^(x-|b?cc$)/i;

/** The headers of a failure are not listed, because each failure writes them again. */
const OWN_HEADERS: ReadonlySet<string> = new Set(['id', 'v', ...ZERO_BY_DEFAULT, 'leaseSeconds', 'crashes']);

/** Keeps unknown headers too, because newer code may have written them. If they do not all fit, ours come first. */
export function carriedHeaders(received: unknown): MessageHeaders {
  if (typeof received !== 'object' || received === null) return {};
  const entries = Object.entries(received).filter(([name]) => !BROKER_HEADER.test(name));
  const ownFirst = [
    ...entries.filter(([name]) => OWN_HEADERS.has(name)),
    ...entries.filter(([name]) => !OWN_HEADERS.has(name)),
  ];
  let leftBytes = MAX_CARRIED_BYTES;
  const carried = ownFirst.filter((entry) => {
    const json = JSON.stringify(entry, (_, value: unknown) =>
      typeof value === 'bigint' ? String(value) : value,
    );
    const bytes = Buffer.byteLength(json);
    if (bytes > leftBytes) return false;
    leftBytes -= bytes;
    return true;
  });
  return Object.fromEntries(carried);
}
