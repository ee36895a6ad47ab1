import {
  type ChainStep,
  encodeEnvelope,
  InvalidQueueArgumentException,
  JobDeclarationException,
  MAX_BODY_BYTES,
  METADATA,
  type NewJob,
  parseArgument,
  type PushSpan,
  type QueueBackend,
  UnserializableJobException,
} from '../contract/index.js';
import { encodeArguments, jobDefinitionOf, uniqueKeyOf } from '../jobs/index.js';
import type { JobDefinition, JobInstance } from '../jobs/index.js';
import { carrierOf } from './carrier.js';
import { checkBackendCan, checkPushOptions } from './check-push-options.js';
import { newId } from './new-id.js';
import type { PushOptions } from './push-options.js';
import { isoNow } from './push-time.js';
import { hashUniqueKey } from './unique-key.js';

/** A push after every check: nothing is serialized yet. */
export interface CheckedPush {
  readonly job: JobInstance;
  readonly definition: JobDefinition;
  readonly id: string;
  readonly queue: string;
  readonly delaySeconds: number;
  readonly maxAttempts: number | null;
  readonly priority: number;
  readonly uniqueKey: string | null;
  readonly metadata: Readonly<Record<string, string>>;
}

/** What a push without metadata has: nothing to copy or to check. */
export const NO_METADATA: Readonly<Record<string, string>> = Object.freeze({});

/** The definition of what was handed to a push, or a refusal of what is no job. */
export function definitionOfPushed(job: unknown, what: string): JobDefinition {
  try {
    return jobDefinitionOf(job);
  } catch (error) {
    if (!(error instanceof JobDeclarationException)) throw error;
    throw new InvalidQueueArgumentException(`${what}: ${error.message}`, { cause: error });
  }
}

/** Every check of a push, before telemetry, serialization and I/O. */
export function checkPush(
  job: JobInstance,
  definition: JobDefinition,
  options: PushOptions,
  captured: Readonly<Record<string, string>>,
  backend: QueueBackend,
  what: string,
): CheckedPush {
  checkPushOptions(options, what);
  const key = options.uniqueKey ?? uniqueKeyOf(job);
  const checked: CheckedPush = {
    job,
    definition,
    id: newId(),
    queue: options.queue ?? definition.queue,
    delaySeconds: options.delaySeconds ?? 0,
    maxAttempts: options.maxAttempts === undefined ? definition.maxAttempts : options.maxAttempts,
    priority: options.priority ?? definition.priority,
    uniqueKey: key === null ? null : hashUniqueKey(key),
    metadata: metadataOf(captured, options.metadata, what),
  };
  const demands = {
    delaySeconds: checked.delaySeconds,
    priority: checked.priority,
    unique: key !== null,
    transactional: options.transaction !== undefined,
  };
  checkBackendCan(demands, backend, what);
  return checked;
}

function metadataOf(
  captured: Readonly<Record<string, string>>,
  own: PushOptions['metadata'],
  what: string,
): Readonly<Record<string, string>> {
  if (own === undefined && captured === NO_METADATA) return NO_METADATA;
  const metadata = { ...captured, ...own };
  parseArgument(`${what}: metadata`, METADATA, metadata);
  return metadata;
}

/**
 * Serializes a checked push, with the steps of a chain that come after it. Throws `UnserializableJobException`; nothing
 * was sent by then.
 */
export function encodePush(
  push: CheckedPush,
  span: PushSpan | null,
  chain: readonly ChainStep[] = [],
): NewJob {
  const { definition } = push;
  const { args, undefinedArgs } = encodeArguments(definition, push.job);
  const { header, body } = encodeEnvelope(
    {
      id: push.id,
      pushedAt: isoNow(),
      class: definition.name,
      args,
      undefinedArgs,
      maxAttempts: push.maxAttempts,
      metadata: span === null ? push.metadata : { ...carrierOf(span), ...push.metadata },
      chain,
    },
    { leaseSeconds: definition.leaseSeconds, priority: push.priority, uniqueKey: push.uniqueKey },
  );
  assertBodyFits(body, definition.name);
  return { id: push.id, queue: push.queue, delaySeconds: push.delaySeconds, header, body };
}

/** What the decoder would take for malformed is not stored in the first place. */
function assertBodyFits(body: string, name: string): void {
  // A character is at most three bytes.
  if (body.length * 3 <= MAX_BODY_BYTES) return;
  const bytes = Buffer.byteLength(body);
  if (bytes <= MAX_BODY_BYTES) return;
  throw new UnserializableJobException(
    `Job ${name}: expected at most ${MAX_BODY_BYTES} bytes of arguments, metadata and the rest of the chain, came ` +
      `${bytes}. Store large data elsewhere and pass a reference.`,
  );
}
