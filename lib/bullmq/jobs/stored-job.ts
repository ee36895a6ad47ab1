// How a BullMQ job is stored: as a `defineJob()` job of the same name and data, with its BullMQ options in its metadata.
import { createHash } from 'node:crypto';
import {
  InvalidQueueArgumentException,
  isName,
  MAX_METADATA_BYTES,
  type StoredBackoff,
  type WireObject,
} from '../../contract/index.js';
import { NO_KEYS, openArguments } from '../../encryption/index.js';
import { BULLMQ_PREFIX } from '../../features/schedules/index.js';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { taggedCodec } from '../../jobs/arguments/tagged-codec.js';
import { type DefinedJobClass, defineJob } from '../../jobs/define-job.js';
import type { DefinedJob } from '../../jobs/index.js';
import { type PushOptions, RUN_AT } from '../../queue/index.js';
import {
  assertFits,
  checkedOptions,
  type JobsOptions,
  keepOf,
  type RepeatOptions,
  unsupported,
  USE_FLOWS,
} from './job-options.js';
import { assertNotMissing } from './missing-data.js';
import { type StoredOptions, withFittingContext, withStoredContext } from './stored-context.js';

export interface SourceJob {
  readonly name: string;
  readonly data: unknown;
  readonly opts?: JobsOptions | undefined;
  /** When the job was added. Defaults to the time of its push. */
  readonly timestamp?: number | undefined;
  /** These three are for a job that BullMQ has stored. It keeps its id, which becomes its unique key. */
  readonly id?: string | undefined;
  readonly attemptsMade?: number | undefined;
  readonly scheduler?: Label['scheduler'];
  readonly flow?: Label['flow'];
}

/** What the metadata says about a job. */
export interface Label {
  readonly opts: StoredOptions;
  readonly timestamp?: number | undefined;
  /** Without it, the job shows its native id. */
  readonly id?: string | undefined;
  /** Version 0.3.0 set it only if it could not be that of a class. The dashboard needs it to show the data. */
  readonly name?: string | undefined;
  readonly attemptsMade?: number | undefined;
  /** The data is stored as a string of JSON, because a native job could not have it. */
  readonly isText?: true | undefined;
  /** The job got notes before its first delivery. */
  readonly hasNotes?: true;
  /** Orders the jobs of one producer that finish in the same millisecond. */
  readonly serial?: number | undefined;
  /** `jobId` is that of a repeatable job. Inside `repeat`, it would make the next upsert look like a change. */
  readonly scheduler?:
    | { readonly id: string; readonly repeat: RepeatOptions; readonly jobId?: string | undefined }
    | undefined;
  readonly flow?:
    | { queueName: string; prefix: string; isParent: boolean; failsWithChild: boolean }
    | undefined;
}

export interface StoredForm {
  readonly name: string;
  readonly job: DefinedJob;
  readonly options: PushOptions;
  readonly label: Label;
  /** The length of the data as JSON. */
  readonly size: number;
}

const DISTINCT_PRIORITIES = 90;
/** The largest priority of each shared level but the last. */
const SHARED_LEVELS = [100, 300, 1_000, 3_000, 10_000, 30_000, 100_000, 300_000, 1_000_000];
/** A tag can double the levels of an object, and an argument may have 32. */
const MAX_LEVELS = 15;
const MAX_CLASSES = 1_000;
const DATA = taggedCodec([]);
const classes = new BoundedCache<string, DefinedJobClass<unknown>>(MAX_CLASSES);
let serial = 0;

export function digestOf(text: string): string {
  return createHash('sha256').update(text, 'utf16le').digest('hex').slice(0, 32);
}

/**
 * Returns the native name of a BullMQ queue. `mail` stays as it is, `{mail}` becomes `_mail_`, and the prefix `shop` makes
 * `shop--mail`. A name with other characters gets a hash, so that it stays distinct.
 */
export function queueNameOf(name: string, prefix = 'bull'): string {
  const full = prefix === 'bull' ? name : `${prefix}--${name}`;
  const plain: unknown = full.replace(/[{}]/g, '_');
  return isName(plain) ? plain : `${full.replace(/[^\w-]/g, '_').slice(0, 71)}-${digestOf(full).slice(0, 8)}`;
}

export function priorityOf(priority: number | undefined): number {
  if (!priority) return 0;
  if (priority <= DISTINCT_PRIORITIES) return -priority;
  return -DISTINCT_PRIORITIES - 1 - SHARED_LEVELS.filter((largest) => priority > largest).length;
}

/** The unique key of a job with its own id. */
export function keyOf(id: string): string {
  return id.length <= 255 ? id : digestOf(id);
}

/** `queue` is a native name, here and below. */
export function scheduleNameOf(queue: string, id: string): string {
  return `${BULLMQ_PREFIX}${queue}/${/^[ -~]{0,100}$/.test(id) ? id : digestOf(id)}`;
}

export function labelOf(metadata: Readonly<Record<string, string>> | null | undefined): Label | null {
  const label = orUndefined(() => JSON.parse(metadata?.['bullmq'] ?? 'null') as Label | null);
  return label?.opts ? label : null;
}

/**
 * Returns the arguments of `queue.push()`, or throws for an option that cannot be honoured. With `mayBePlain`, a job that
 * leaves nothing behind is not tracked. That needs a backend that can browse its jobs.
 */
export function storedJobOf(
  queue: string,
  source: SourceJob,
  mayBePlain = false,
  call = 'add()',
): StoredForm {
  const { name, data = {}, attemptsMade = 0 } = source;
  const opts = checkedOptions(call, source.opts ?? {});
  if (opts.parent && !source.flow) throw unsupported(`${call}: the option parent`, USE_FLOWS);
  assertNotMissing(data);
  const text = JSON.stringify(data) ?? '{}';
  if (opts.sizeLimit && Buffer.byteLength(text) > opts.sizeLimit)
    throw new InvalidQueueArgumentException(
      `The size of job ${name} exceeds the limit ${opts.sizeLimit} bytes`,
    );
  if (opts.deduplication?.keepLastIfActive) assertFits(`${call} with keepLastIfActive`, text);
  const copy: unknown = JSON.parse(text);
  const id = source.id ?? (opts.jobId || undefined);
  const isClassName = typeof name === 'string' && name !== '' && name.isWellFormed();
  const isPlain = mayBePlain && leavesNothing(opts, id);
  const label = withFittingContext<Label>({
    opts: withStoredContext(opts),
    timestamp: source.timestamp,
    id,
    name: isClassName && name.length > 100 ? undefined : String(name ?? ''),
    attemptsMade: attemptsMade || undefined,
    scheduler: source.scheduler,
    flow: source.flow,
    isText: text.includes('\\ud') || isDeeper(copy, MAX_LEVELS) || undefined,
    serial: isPlain ? undefined : (serial += 1),
  });
  const backoff = backoffOf(opts, attemptsMade);
  const delayMs = opts.delay ? opts.delay + (opts.timestamp ? opts.timestamp - Date.now() : 0) : 0;
  const options: PushOptions = {
    queue,
    delaySeconds: Math.max(delayMs, 0) / 1_000,
    maxAttempts: Math.max(Math.ceil(opts.attempts ?? 0) - attemptsMade, 1),
    priority: priorityOf(opts.priority),
    metadata: metadataOf(call, label),
    track: !isPlain,
    ...(backoff !== undefined && { backoff }),
    ...(id !== undefined && { uniqueKey: keyOf(id) }),
  };
  const job = new (classOf(isClassName ? name : 'unnamed'))(label.isText ? text : copy);
  if (mayBePlain && opts.delay)
    RUN_AT.set(job, Math.ceil((opts.timestamp || source.timestamp || Date.now()) + opts.delay));
  return { name, job, options, label, size: text.length };
}

function metadataOf(call: string, label: Label): { bullmq: string } {
  const bullmq = JSON.stringify(label);
  if (Buffer.byteLength(`bullmq${bullmq}`) <= MAX_METADATA_BYTES) return { bullmq };
  throw new InvalidQueueArgumentException(
    `${call}: the job's options have more than ${MAX_METADATA_BYTES} bytes, with its jobId counted twice. Use a hash in place of a long id.`,
  );
}

export function dataOf(args: WireObject | undefined, label: Label): unknown {
  const stored = args?.['data'];
  if (stored === undefined) return args && openArguments(NO_KEYS, args);
  return label.isText ? JSON.parse(stored as string) : DATA.decode(stored, []);
}

/** Returns undefined for a custom strategy, which only a `Worker` knows. */
export function backoffOf({ backoff }: JobsOptions, attemptsMade = 0): StoredBackoff | undefined {
  if (typeof backoff !== 'object' || (backoff?.type !== 'fixed' && backoff?.type !== 'exponential'))
    return undefined;
  const factor = backoff.type === 'fixed' ? 1 : 2;
  const base = ((backoff.delay ?? 0) / 1_000) * factor ** Math.min(attemptsMade, 64);
  return { base, factor, jitter: backoff.jitter ?? 0 };
}

/** A delayed job is tracked so that its id finds it without a scan, and a failed job is found by its key only if tracked. */
function leavesNothing(opts: JobsOptions, id: string | undefined): boolean {
  if (keepOf(opts.removeOnComplete).count !== 0 || opts.delay || opts.deduplication) return false;
  return id === undefined || keepOf(opts.removeOnFail).count === 0;
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((each) => isDeeper(each, levels - 1));
}

/** Some applications put an id in each name, so the cache is bounded. */
export function classOf(name: string): DefinedJobClass<unknown> {
  const found = classes.get(name);
  if (found !== undefined) return found;
  const defined = defineJob<unknown>(name, { backoff: 0, track: { args: true } });
  classes.set(name, defined);
  return defined;
}
