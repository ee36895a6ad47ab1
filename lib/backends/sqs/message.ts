// The released format of a job's message, and the limits of SQS that apply to it.
//
// The body escapes U+FFFE and U+FFFF. The attributes are `v`, which is omitted when it is 1, `leaseSeconds`, `maxAttempts` and
// `metadata`. A message that replaces another one has `earlierAttempts`, which is added to its receive count.
// docs/reference/storage.md lists the attributes that a dead-letter copy adds.
import type { Message, MessageAttributeValue } from '@aws-sdk/client-sqs';
import {
  type Failure,
  ENVELOPE_VERSION,
  type NewJob,
  type RawHeader,
  withDueTime,
} from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';

/** The most entries in a batch, and the most messages from one receive. */
export const BATCH_ENTRIES = 10;
/** The limit for a message with its attributes, and for a whole batch. It was 262,144 until August 2025. */
export const BATCH_BYTES = 1_048_576;
/** A message is hidden for at most 12 hours after its receive, however often its visibility is changed. */
export const MAX_VISIBILITY_SECONDS = 43_200;
export const MAX_NAME_LENGTH = 80;
const MAX_ATTRIBUTES = 10;

type MessageAttributes = Readonly<Record<string, MessageAttributeValue>>;

export interface MessageContent {
  readonly body: string;
  readonly attributes: MessageAttributes;
}

export interface OutgoingMessage extends MessageContent {
  readonly delaySeconds: number;
  readonly bytes: number;
}

/** The characters that SQS rejects in a body or a string attribute, from the API reference of SendMessage. */
const FORBIDDEN = /[^\t\n\r\u0020-\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]/gu;

/** The value stays the same, because JSON can contain such characters only inside strings. */
export function escapeForbidden(json: string): string {
  return json.replace(
    FORBIDDEN,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

export function text(value: string): MessageAttributeValue {
  return { DataType: 'String', StringValue: value };
}

export function number(value: number): MessageAttributeValue {
  return { DataType: 'Number', StringValue: String(value) };
}

/** SQS counts the body and the name, type and value of each attribute, in UTF-8. */
export function bytesOf(body: string, attributes: MessageAttributes): number {
  let bytes = Buffer.byteLength(body);
  for (const [name, { DataType = '', StringValue = '', BinaryValue }] of Object.entries(attributes)) {
    bytes += Buffer.byteLength(name + DataType + StringValue) + (BinaryValue?.byteLength ?? 0);
  }
  return bytes;
}

export function messageOf({ header, body: json, delaySeconds, keepsAttempts }: NewJob): OutgoingMessage {
  const body = escapeForbidden(json);
  // Defaults are left out, because SQS hashes every attribute and the SDK parses it at every receive.
  const attributes = {
    ...(header.v === ENVELOPE_VERSION ? {} : { v: number(header.v) }),
    ...(header.leaseSeconds === null ? {} : { leaseSeconds: number(header.leaseSeconds) }),
    ...(keepsAttempts && header.attempts > 0 ? { earlierAttempts: number(header.attempts) } : {}),
    ...attributesForOtherReaders(json),
  };
  return { body, attributes, delaySeconds: Math.ceil(delaySeconds), bytes: bytesOf(body, attributes) };
}

/**
 * Copies two fields of the body for the console, filters and Lambda functions. This package never reads the copies.
 * `metadata` is one JSON string, because SQS allows only ten attributes.
 */
function attributesForOtherReaders(json: string): MessageAttributes {
  const { maxAttempts, metadata } = fieldsOf(json);
  const hasMetadata = typeof metadata === 'object' && metadata !== null && Object.keys(metadata).length > 0;
  return {
    ...(typeof maxAttempts === 'number' ? { maxAttempts: number(maxAttempts) } : {}),
    ...(hasMetadata ? { metadata: text(escapeForbidden(JSON.stringify(metadata))) } : {}),
  };
}

export function fieldsOf(json: string): Readonly<Record<string, unknown>> {
  return Object(orUndefined(() => JSON.parse(json)));
}

/** The attributes that `headerOf()` reads. */
export const HEADER_ATTRIBUTES = ['v', 'leaseSeconds', 'earlierAttempts'];

/** A message on SQS cannot be changed, so the counters come from its receive count. Without that, it is malformed. */
export function headerOf({ Attributes, MessageAttributes = {} }: Message): RawHeader {
  const receives = Attributes?.ApproximateReceiveCount;
  if (receives === undefined) return null;
  const { v, leaseSeconds, earlierAttempts } = MessageAttributes;
  const deliveries = Number(receives) + Number(earlierAttempts?.StringValue ?? 0);
  return {
    v: v === undefined ? ENVELOPE_VERSION : valueOf(v),
    serial: deliveries,
    attempts: deliveries - 1,
    deferrals: 0,
    graceRounds: 0,
    leaseSeconds: leaseSeconds === undefined ? null : valueOf(leaseSeconds),
    priority: 0,
    rank: 0,
    uniqueKey: null,
  };
}

function valueOf({ DataType = '', StringValue, BinaryValue }: MessageAttributeValue): unknown {
  return DataType.startsWith('Number') ? Number(StringValue) : (StringValue ?? BinaryValue);
}

export function nameInArn(arn: string): string {
  return arn.slice(arn.lastIndexOf(':') + 1);
}

/** The attributes that `deadLetterCopy()` adds, and the attempts, which a retry resets. */
const DROPPED_BY_RETRY = ['failedQueue', 'failedSource', 'failedAt', 'failure', 'earlierAttempts'];

/** Returns a dead letter as a new message for its queue. */
export function retryCopy({ Body = '', MessageAttributes = {} }: Message): OutgoingMessage {
  const body = unexpiring(Body);
  const attributes = Object.fromEntries(
    Object.entries(MessageAttributes).filter(([name]) => !DROPPED_BY_RETRY.includes(name)),
  );
  return { body, attributes, delaySeconds: 0, bytes: bytesOf(body, attributes) };
}

/** A retry resets the receive count, and must not make the job expire again. */
function unexpiring(body: string): string {
  const changed = withDueTime(body, null);
  return changed === undefined ? body : escapeForbidden(changed);
}

/** Returns the received body with as many details of the failure as fit into `maxBytes`. */
export function deadLetterCopy(
  { queue, message }: { readonly queue: string; readonly message: MessageContent },
  failure: Failure,
  maxBytes: number,
  queuePrefix = '',
): OutgoingMessage {
  const { attributes: received } = message;
  const body = unexpiring(message.body);
  const origin = {
    failedQueue: text(queue),
    // Applications with different prefixes can share a dead-letter queue.
    failedSource: text(queuePrefix + queue),
    failedAt: text(new Date().toISOString()),
  };
  const withoutStack = { ...failure, stack: null };
  const details = [failure, withoutStack, { ...withoutStack, message: failure.message.slice(0, 200) }];
  const largestFirst = [
    ...details.map((kept) =>
      merged(received, { ...origin, failure: text(escapeForbidden(JSON.stringify(kept))) }),
    ),
    merged(received, origin),
    received,
  ];
  const attributes = largestFirst.find((choice) => bytesOf(body, choice) <= maxBytes) ?? {};
  return { body, attributes, delaySeconds: 0, bytes: bytesOf(body, attributes) };
}

/** Returns all of `added`, and as many received attributes as SQS still allows. */
function merged(received: MessageAttributes, added: MessageAttributes): MessageAttributes {
  const others = Object.entries(received).filter(([name]) => !Object.hasOwn(added, name));
  return { ...Object.fromEntries(others.slice(0, MAX_ATTRIBUTES - Object.keys(added).length)), ...added };
}
