import { createHash } from 'node:crypto';
import {
  type ChainStep,
  encodeBody,
  encodeEnvelope,
  hasEncryptedArguments,
  hasGroups,
  InvalidQueueArgumentException,
  type JobBody,
  JobDeclarationException,
  lazyDigitsOf,
  MAX_BODY_BYTES,
  MAX_DELAY_SECONDS,
  type Membership,
  newHeader,
  type NewJob,
  nowOn,
  type PushSpan,
  type QueueBackend,
  QueueConfigurationException,
  readyAfter,
  settingOf,
  type StoredArguments,
  type Tracking,
  type TrackOption,
  UnserializableJobException,
  withoutLazyDigit,
} from '../contract/index.js';
import { encodeEncryptedEnvelope, encryptArguments, type Keyring } from '../encryption/index.js';
import { flatText } from '../internal/flat-text.js';
import { randomIdDigits } from '../internal/random.js';
import {
  assertNoLostField,
  assertStableName,
  BudgetExceeded,
  encodeArguments,
  encodeInstance,
  groupOf,
  type JobDefinition,
  type JobRegistry,
  jobDefinitionOf,
  jobTooLarge,
  mayHaveSecrets,
  type PushableJob,
  SizeBudget,
  uniqueKeyOf,
  secretGroupWarning,
} from '../jobs/index.js';
import { type JobTemplate, MAX_TEMPLATE_BYTES } from '../state/index.js';
import { withCaptured } from './captured-metadata.js';
import { copiedSecrets } from './copied-secrets.js';
import {
  hasOptions,
  hasTransaction,
  parseEntryOptions,
  type PushEntry,
  type PushOptions,
} from './push-options.js';
import { carrierOf } from './telemetry.js';
import type { Join } from './visible-transactions.js';

type Metadata = Readonly<Record<string, string>>;

function outboxAdvice(backend: QueueBackend): string {
  return `set ${settingOf(backend, 'outbox', '<name of a SQL connection>')}.`;
}

/** The stored form of a chain's link is never shorter than this, without its arguments and metadata. */
const LINK_BYTES = 150;
/** Each job of a chain is stored with all later ones. This limits the sum of those copies. */
const MAX_CARRIED_BYTES = 64 * 1_024 * 1_024;
/** Every replay reads all that the steps of its job have stored. */
const MAX_STEPS_BYTES = 32 * 1_024 * 1_024;

/** Each read of a lazy job's status transfers its message, so a job with larger arguments gets a record. */
const MAX_LAZY_BYTES = 8 * 1_024;

/** The `NewJob.runAt` of delayed jobs without a group. No public option sets it. */
export const RUN_AT = new WeakMap<PushableJob, number>();

/** A job to push, with its validated options. */
export interface PushRequest {
  readonly job: PushableJob;
  readonly definition: JobDefinition;
  readonly options: PushOptions;
  /** Begins an error message, such as "pushMany()[3]". */
  readonly call: string;
  /** Set if the application makes this push in an open transaction, without the option `transaction`. */
  readonly join?: Join | undefined;
}

/** What a push needs of its `QueueConnection`. */
export interface PushTarget {
  readonly backend: QueueBackend;
  readonly keyring: Keyring;
  readonly registry?: (() => JobRegistry) | undefined;
  warnOnce(message: string): void;
}

/** What the pushes of one call share. */
export interface PushCall {
  /** The metadata that the application has captured for the call. */
  readonly captured?: Metadata | undefined;
  readonly takesLazyJobs?: boolean;
}

/** A push that has its defaults and that the backend supports. */
export interface CheckedPush extends PushRequest {
  readonly target: PushTarget;
  readonly id: string;
  readonly pushedAt: string;
  readonly queue: string;
  readonly delaySeconds: number;
  /** The delay is longer than the backend supports, so it needs an outbox. */
  readonly hasLongDelay: boolean;
  readonly maxAttempts: number | null;
  /** Both are undefined unless the job expires. `dueAt` counts from this push, so a job that is stored later needs a new one. */
  readonly expiresInSeconds: number | undefined;
  readonly dueAt: number | undefined;
  readonly priority: number;
  /** The hash of the key. */
  readonly uniqueKey: string | null;
  readonly isKeyInStateStore: boolean;
  readonly metadata: Metadata;
  readonly track: Tracking | undefined;
  /** It needs no record, unless its arguments turn out to be large. */
  readonly mayBeLazy: boolean;
  readonly group: string | undefined;
  /** The arguments of a copy, which are stored as they are. Encoding them from `job` could apply a schema twice. */
  readonly stored?: StoredArguments;
}

/** Throws `InvalidQueueArgumentException` if the value is not a job. */
export function definitionOfPushed(job: unknown, call: string): JobDefinition {
  try {
    return jobDefinitionOf(job);
  } catch (error) {
    if (!(error instanceof JobDeclarationException)) throw error;
    throw new InvalidQueueArgumentException(`${call}: ${error.message}`, { cause: error });
  }
}

/** Validates one entry of a list. `defaults` are valid already. */
export function requestOf(call: string, entry: PushEntry, defaults: PushOptions): PushRequest {
  const job = hasOptions(entry) ? entry.job : entry;
  const definition = definitionOfPushed(job, call);
  const options = hasOptions(entry) ? parseEntryOptions(call, entry, defaults) : defaults;
  return { job, definition, options, call };
}

/** The `runAt` of a chain is its start, so the later links do not inherit it. */
export function requestsOfChain(call: string, links: readonly PushEntry[], defaults: PushOptions) {
  const { runAt: _, ...later } = defaults;
  return Array.from(links, (link, index) =>
    requestOf(`${call}[${index}]`, link, index > 0 ? later : defaults),
  );
}

/**
 * Applies the defaults and makes the remaining checks, before any telemetry, serialization or I/O. `previous` is the push
 * before it in the same call, with which it may share its metadata.
 */
export function checkPush(
  request: PushRequest,
  target: PushTarget,
  { captured, takesLazyJobs = false }: PushCall = {},
  previous?: CheckedPush,
): CheckedPush {
  const { job, definition, options, call } = request;
  const { backend } = target;
  // A debounced push removes the option before it gets here.
  if (options.debounce !== undefined) {
    throw new InvalidQueueArgumentException(
      `${call}: only push() accepts the option debounce. Call push() for each job. Calls at the same time share their requests.`,
    );
  }
  // So does a push that joins or replaces.
  if (options.onDuplicate !== undefined && options.onDuplicate !== 'drop') {
    throw new InvalidQueueArgumentException(
      `${call}: only push() and pushMany() accept onDuplicate: '${options.onDuplicate}'. Push this job on its own.`,
    );
  }
  assertStableName(definition);
  // This comes before uniqueKey() and the group function, which may cache their results in fields.
  assertNoLostField(call, definition, job);
  const key = options.uniqueKey ?? uniqueKeyOf(job);
  const isKeyInStateStore = key !== null && keepsKeysInStateStore(backend);
  const delaySeconds =
    options.runAt === undefined ? (options.delaySeconds ?? 0) : secondsUntil(options.runAt);
  const { expiresInSeconds = definition.expiresInSeconds ?? null } = options;
  const queue = options.queue ?? definition.queue;
  const metadata = metadataOf(request, captured, previous);
  const track =
    trackingOf(options, definition, backend) ?? (isKeyInStateStore ? { isTemporary: true } : undefined);
  const group = (options.group === undefined ? groupOf(definition, job) : options.group)?.toString();
  const mayBeLazy =
    takesLazyJobs && track !== undefined && key === null && !needsRecord(definition, track, metadata, group);
  const push: CheckedPush = {
    job,
    definition,
    options,
    call,
    join: request.join,
    target,
    id: mayBeLazy ? newLazyId(queue) : newId(),
    pushedAt: now().iso,
    queue,
    delaySeconds,
    hasLongDelay: delaySeconds > backend.capabilities.maxPushDelaySeconds,
    maxAttempts: options.maxAttempts === undefined ? definition.maxAttempts : options.maxAttempts,
    expiresInSeconds: expiresInSeconds ?? undefined,
    dueAt: expiresInSeconds === null ? undefined : Math.ceil(nowOn(backend) + delaySeconds * 1_000),
    priority: options.priority ?? definition.priority,
    uniqueKey: key === null ? null : hashUniqueKey(key),
    isKeyInStateStore,
    metadata,
    track,
    mayBeLazy,
    group,
  };
  assertSupported(push, backend);
  if (definition.steps !== undefined) assertStepsWork(push, backend);
  return push;
}

/** The pushes of one call usually share their metadata. */
function metadataOf({ call, options }: PushRequest, captured?: Metadata, previous?: CheckedPush): Metadata {
  return previous !== undefined && previous.options.metadata === options.metadata
    ? previous.metadata
    : withCaptured(call, captured, options.metadata);
}

/** A reader may lack the job's class, and then cannot redact the metadata and the group of a message. */
function needsRecord(job: JobDefinition, track: Tracking, metadata: Metadata, group: string | undefined) {
  if (job.steps !== undefined || track.retentionSeconds !== undefined) return true;
  return mayHaveSecrets(job.args) && (group !== undefined || Object.keys(metadata).length > 0);
}

/** Whether the backend has no unique keys, so that the connection's state store holds them. */
export function keepsKeysInStateStore({ capabilities, featureOptions }: QueueBackend): boolean {
  return capabilities.delivers && !capabilities.unique && Boolean(featureOptions?.stateStore);
}

/** A backend that runs the job inside the push has no status to keep. */
function trackingOf(options: PushOptions, job: JobDefinition, backend: QueueBackend): Tracking | undefined {
  // Steps and schedules track even a job that has opted out. The connection must not keep its arguments then.
  const hasOptedOut = job.track === false || options.track === false;
  const inherited = hasOptedOut ? undefined : backend.featureOptions?.track;
  const isTracked = Boolean(options.track ?? job.track ?? inherited) || job.steps !== undefined;
  if (!isTracked || !backend.capabilities.delivers) return undefined;
  return { ...settingsIn(inherited), ...settingsIn(job.track), ...settingsIn(options.track) };
}

function settingsIn(track: TrackOption | undefined): Tracking | undefined {
  if (typeof track !== 'object') return undefined;
  return Object.fromEntries(Object.entries(track).filter(([, value]) => value !== undefined));
}

export function secondsUntil(time: Date): number {
  return Math.min(Math.max(0, time.getTime() - Date.now()) / 1_000, MAX_DELAY_SECONDS);
}

function assertSupported(push: CheckedPush, backend: QueueBackend): void {
  const { driver, capabilities, whyNot } = backend;
  const hasOutbox = backend.featureOptions?.outbox !== undefined;
  const unsupported = (option: string, reason?: string): Error =>
    new InvalidQueueArgumentException(
      `${push.call}: the backend "${driver}" does not support the ${option} option. ` +
        `${reason === undefined ? '' : `${reason} `}Remove the option, or use a connection that supports it.`,
    );
  if (hasTransaction(push.options) && !capabilities.transactionalPush && !hasOutbox) {
    if (!capabilities.delivers) throw unsupported('transaction');
    throw new InvalidQueueArgumentException(
      `${push.call}: the backend "${driver}" does not support the transaction option by itself. Remove it, or ${outboxAdvice(backend)}`,
    );
  }
  // A backend that runs the job inside the push has nothing to delay, to order or to deduplicate.
  if (!capabilities.delivers) return;
  if (push.hasLongDelay && !hasOutbox && !push.isKeyInStateStore) {
    const option = push.options.runAt === undefined ? 'delaySeconds' : 'the seconds until runAt';
    throw new InvalidQueueArgumentException(
      `${push.call}: ${option} must be at most ${capabilities.maxPushDelaySeconds} on the backend "${driver}", ` +
        `but got ${push.delaySeconds}. For a longer delay, ${outboxAdvice(backend)}`,
    );
  }
  if (push.priority !== 0 && capabilities.priorityLevels === 'none')
    throw unsupported('priority', whyNot?.priority);
  if (push.uniqueKey !== null && !capabilities.unique && !push.isKeyInStateStore) {
    throw new InvalidQueueArgumentException(
      `${push.call}: the backend "${driver}" does not support the uniqueKey option by itself. Remove it, or set ` +
        `${settingOf(backend, 'stateStore', '<name of a SQL or Redis connection>')}.`,
    );
  }
  if (push.group !== undefined && !hasGroups(backend))
    throw unsupported('group', 'The SQL, Redis and memory backends have groups.');
}

function assertStepsWork({ call, definition, queue, group }: CheckedPush, backend: QueueBackend): void {
  const subject = `${call}: job ${definition.name} has steps`;
  if (!backend.capabilities.delivers) {
    throw new QueueConfigurationException(
      `${subject}, which cannot wait inside a push. Use memory({ stateStore: true }) with a worker instead.`,
    );
  }
  if (group !== undefined && backend.featureOptions?.limits?.[queue]?.perGroup?.ordered) {
    throw new InvalidQueueArgumentException(
      `${subject}, so later jobs of its ordered group would overtake it while it waits. Use a chain, or another queue.`,
    );
  }
}

/** Serializes a push, with the later links of its chain. Throws `UnserializableJobException`. */
export function encodePush(
  push: CheckedPush,
  span: PushSpan | null,
  later: readonly CheckedPush[] = [],
  batch?: Membership,
): NewJob {
  const { definition, id, queue, delaySeconds, group } = push;
  const budget = new SizeBudget(MAX_BODY_BYTES);
  const { args, undefinedArgs } = argumentsOf(push, budget);
  const chain = later.length === 0 ? [] : encodeLinks(push, later, budget, batch);
  const isLazy = push.mayBeLazy && MAX_BODY_BYTES - budget.left <= MAX_LAZY_BYTES;
  const { header, body } = envelopeOf(
    {
      id: push.id,
      pushedAt: push.pushedAt,
      class: definition.name,
      args,
      undefinedArgs,
      maxAttempts: push.maxAttempts,
      metadata: span === null ? push.metadata : { ...carrierOf(span), ...push.metadata },
      chain,
      track: isLazy ? { lazy: true, args: push.track?.args } : push.track,
      batch,
      group: push.group,
      steps: stepsOf(push),
      key:
        push.isKeyInStateStore || definition.steps !== undefined ? (push.uniqueKey ?? undefined) : undefined,
      relatives: push.uniqueKey === null ? undefined : definition.relatives,
      backoff: push.options.backoff,
      expiresInSeconds: push.expiresInSeconds,
      dueAt: push.dueAt,
      readyAt: readyAfter(push.delaySeconds),
    },
    { leaseSeconds: definition.leaseSeconds, priority: push.priority, uniqueKey: push.uniqueKey },
  );
  // A worker would treat a larger body as malformed. A character has at most three bytes.
  if (
    body.length * 3 > MAX_BODY_BYTES &&
    (body.length > MAX_BODY_BYTES || Buffer.byteLength(body) > MAX_BODY_BYTES)
  )
    throw jobTooLarge(definition);
  if (definition.steps !== undefined || chain.some(hasSteps))
    assertFitsRecord(push, { body }, 'for a job or a chain with steps');
  const job: NewJob = { id, queue, delaySeconds, header, body, group, isLazy: isLazy || undefined };
  return delaySeconds > 0 && RUN_AT.has(push.job) ? { ...job, runAt: RUN_AT.get(push.job) } : job;
}

function argumentsOf(push: CheckedPush, budget: SizeBudget): StoredArguments {
  if (push.stored !== undefined) return push.stored;
  const { definition, job, target, group } = push;
  const stored = encodeArguments(definition, job, budget);
  const warning = secretGroupWarning(definition, stored.args, group);
  if (warning !== undefined) target.warnOnce(warning);
  if (!target.keyring.encrypts) return stored;
  const args = encryptArguments(target.keyring, definition, stored.args, copiedSecrets(push, stored.args));
  return args === stored.args ? stored : { ...stored, args };
}

/** The number of fields that every push sets in its body. */
const REQUIRED_FIELDS = 7;

/** Most pushes set no optional field. JSON.stringify() would spend time on each one that is undefined. */
const envelopeOf: typeof encodeEnvelope = (body, fields) => {
  if (hasEncryptedArguments(body)) return encodeEncryptedEnvelope(body, fields);
  let count = 0;
  for (const field in body) if (body[field as keyof JobBody] !== undefined) count += 1;
  const { id, pushedAt, args, maxAttempts, metadata, chain } = body;
  if (count !== REQUIRED_FIELDS || chain.length > 0) return encodeEnvelope(body, fields);
  const plain = { id, pushedAt, class: body.class, args, maxAttempts, metadata, chain };
  return { header: newHeader(fields), body: encodeBody(plain) };
};

/** Serializes a job that will wait in the state store. It throws now if the backend would certainly reject the job later. */
export function templateOf(
  push: CheckedPush,
  backend: QueueBackend,
  job = encodePush(push, null),
): JobTemplate {
  const { queue, header, body } = job;
  assertFitsRecord(push, job, 'for a job that waits in the state store');
  const rejection = backend.checkJobs?.([job]);
  if (rejection) throw rejection;
  return { queue, header, body: JSON.parse(body) as JobBody };
}

/** `where` completes "the limit". A character has at most three bytes. */
export function assertFitsRecord(
  { call, definition }: Pick<CheckedPush, 'call' | 'definition'>,
  { body }: Pick<NewJob, 'body'>,
  where: string,
): void {
  if (body.length * 3 <= MAX_TEMPLATE_BYTES || Buffer.byteLength(body) <= MAX_TEMPLATE_BYTES) return;
  throw new UnserializableJobException(
    `${call}: job ${definition.name} has ${Buffer.byteLength(body)} bytes, but the limit ${where} is ` +
      `${MAX_TEMPLATE_BYTES}. Store large data elsewhere and pass a reference.`,
  );
}

function stepsOf({ definition: { steps } }: CheckedPush): JobBody['steps'] {
  return steps && { ...steps, maxBytes: MAX_STEPS_BYTES };
}

function carriesTooMuch({ call }: CheckedPush): Error {
  return new UnserializableJobException(
    `${call}: each job of a chain is stored with all later ones, and these copies would exceed ${MAX_CARRIED_BYTES} bytes. ` +
      'Use a flow, which stores each job once, or store large arguments elsewhere and pass a reference.',
  );
}

function hasSteps({ steps }: ChainStep): boolean {
  return steps !== undefined;
}

function encodeLinks(
  first: CheckedPush,
  later: readonly CheckedPush[],
  budget: SizeBudget,
  batch?: Membership,
): ChainStep[] {
  let isMeasured = false;
  let carriedBytes = 0;
  return later.map((push, index) => {
    const { definition, options } = push;
    const before = budget.left;
    const args = argumentsOf(push, budget);
    const bytes = LINK_BYTES + metadataLength(options.metadata);
    if (bytes > budget.left) throw jobTooLarge(first.definition);
    budget.spend(bytes);
    carriedBytes += (before - budget.left) * (index + 1);
    if (carriedBytes > MAX_CARRIED_BYTES) throw carriesTooMuch(first);
    if (!isMeasured && (before - budget.left) * (later.length - index - 1) > budget.left) {
      isMeasured = true;
      if (!mayFit(later.slice(index + 1), budget.left)) throw jobTooLarge(first.definition);
    }
    return {
      id: push.id,
      queue: push.queue,
      class: definition.name,
      ...args,
      maxAttempts: push.maxAttempts,
      priority: push.priority,
      leaseSeconds: definition.leaseSeconds,
      delaySeconds: push.delaySeconds,
      // A link inherits the captured metadata from the job before it.
      metadata: { ...options.metadata },
      longDelay: push.hasLongDelay || undefined,
      track: push.track,
      group: push.group,
      batch,
      backoff: options.backoff,
      steps: stepsOf(push),
      expiresInSeconds: push.expiresInSeconds,
    };
  });
}

/**
 * Measures jobs without keeping their copies. It is quick if they share a large value, which it reads once. Call it when
 * jobs of the last one's size would not fit, so that other calls read each job only once.
 */
export function mayFit(pushes: readonly CheckedPush[], maxBytes: number): boolean {
  const budget = new SizeBudget(maxBytes, true);
  try {
    for (const { definition, job, options } of pushes) {
      encodeInstance(definition, job, budget, []);
      budget.spend(LINK_BYTES + metadataLength(options.metadata));
    }
    return true;
  } catch (error) {
    if (error instanceof BudgetExceeded) return false;
    throw error;
  }
}

/** The lengths of the keys and values, which is less than their size in JSON. */
function metadataLength(metadata: Metadata | undefined): number {
  if (metadata === undefined) return 0;
  return Object.entries(metadata).reduce((sum, [key, value]) => sum + key.length + value.length, 0);
}

/** Only the hash of a unique key is stored, because it has a fixed length and reveals no application data. */
export function hashUniqueKey(key: string): string {
  const hash = createHash('sha256');
  // UTF-8 would turn every lone surrogate into the same character. It never has the byte 0xff.
  if (key.isWellFormed()) hash.update(key);
  else hash.update(Uint8Array.of(0xff)).update(key, 'utf16le');
  return hash.digest('hex');
}

/**
 * Returns 32 hexadecimal digits: 12 for the milliseconds since 1970, then random ones. Jobs that are pushed together
 * are neighbours in a database index, so inserts touch few pages however many jobs are waiting.
 */
export function newId(): string {
  return flatText(now().hex, withoutLazyDigit(randomIdDigits()));
}

/** It still has 68 random bits. */
function newLazyId(queue: string): string {
  return flatText(now().hex, lazyDigitsOf(queue), randomIdDigits().slice(3));
}

let latest = { ms: NaN, iso: '', hex: '' };

/** Formatting the time is a large part of a push, so pushes in the same millisecond share the result. */
function now(): typeof latest {
  const ms = Date.now();
  if (ms === latest.ms) return latest;
  // Within a second only the last digits change, and replacing them is much faster than formatting a date.
  const isSameSecond = Math.floor(ms / 1_000) === Math.floor(latest.ms / 1_000);
  const iso = isSameSecond
    ? `${latest.iso.slice(0, -4)}${String(ms % 1_000).padStart(3, '0')}Z`
    : new Date(ms).toISOString();
  return (latest = { ms, iso, hex: ms.toString(16).padStart(12, '0') });
}
