import * as v from 'valibot';
import type { JobBody, NewJob, QueuedJob, Tracking } from '../../contract/index.js';
import type { OnDuplicate } from '../../queue/index.js';
import {
  type JobTemplate,
  type RecordType,
  type RecordView,
  type Storage,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { type FinishedJobState, keptFor, UNFINISHED_SECONDS } from '../tracking/index.js';

export const KEY_PREFIX = timerPrefix('key');
export const INTENT_PREFIX = timerPrefix('key-intent');
export const KEY_PREFIXES = [KEY_PREFIX, INTENT_PREFIX];

/** How long a producer that crashed between separate requests holds up the other pushes with its rule. */
export const RESERVED_MS = 10_000;

/** When a push was made: the store's time, and then the producer's finer clock for pushes in the same millisecond. */
export type PushOrder = readonly [storeMs: number, producerMs: number];

/** The job that gets the key next. It is always tracked. Times are milliseconds since 1970 on the store's clock. */
export interface NextJob {
  readonly template: JobTemplate;
  readonly dueAt: number;
  /** It cancels a holder that is not running. Otherwise it waits for the holder to end. */
  readonly replaces: boolean;
  /** Set from the moment at which the job may be in its queue. Until this time, one process is pushing it. */
  readonly sendingUntil?: number | undefined;
}

/** A job that was sent to a backend without unique keys. */
export interface SentJob {
  readonly id: string;
  /** When it was sent, or the later time to which it was rescheduled. */
  readonly dueAt: number;
  /** It was rescheduled after it was sent, so it must not start before `dueAt`. */
  readonly isPostponed?: true | undefined;
  /** The deadline of a job with steps. The record must outlive that. */
  readonly stepsSeconds?: number | undefined;
  /** The status has this only from the first delivery on. */
  readonly batch?: JobBody['batch'];
  /** Its message has an expiry, which cannot be moved. */
  readonly expires?: true | undefined;
  readonly startsBy?: number | null;
}

export interface LastJob {
  readonly id: string;
  /** By the producer's clock. */
  readonly pushedAt?: number;
  /** How long the job may wait before it is pushed. */
  readonly heldSeconds?: number;
  /** Set once the job has ended. The record then lasts as long as the job's status. */
  readonly end?: { readonly state: FinishedJobState; readonly keepSeconds: number };
}

/**
 * The stored form of one unique key of one queue. A backend with unique keys knows their holders itself, so there the record
 * exists only for tracked jobs.
 */
export interface KeyState {
  /** The latest job with the key that the application tracks. */
  readonly last?: LastJob | undefined;
  readonly next: NextJob | null;
  /** Jobs that were `next` until another replaced them, without their arguments. Their statuses may not say so yet. */
  readonly replaced: readonly NextJob[];
  /** When a worker looks at `next` and `replaced` again. */
  readonly checkAt: number;
  /** The jobs that may not have ended. There are several only after the key has expired, or around a replacement. */
  readonly sent: readonly SentJob[];
  /** A push with a rule is storing its job. */
  readonly reservedUntil?: number | undefined;
  /** The latest replacement. A transaction may commit an earlier one after it. */
  readonly replacement?: { readonly id: string; readonly order: PushOrder } | undefined;
}

export type KeyView = RecordView<KeyState>;

export const UNUSED_KEY: KeyState = { next: null, replaced: [], checkAt: 0, sent: [] };

/** A push in a transaction, which can only create records. It becomes `next` of its key after the commit. */
export interface Intent extends Pick<NextJob, 'template' | 'replaces'> {
  readonly key: string;
  readonly producerMs: number;
  /** It is cancelled if another job has taken the key by then. */
  readonly drops?: boolean;
}

/** A key's record is named by its queue and its hash. */
export function keyIdOf(queue: string, hash: string): string {
  return `${queue}:${hash}`;
}

export function partsOf(key: string): readonly [queue: string, hash: string] {
  return key.split(':') as [string, string];
}

/** Returns the id of the record of a job's key, or null if the job has no key. */
export function keyOf({ queue, header, body }: NewJob | QueuedJob): string | null {
  const hash = header.uniqueKey ?? (typeof body === 'string' ? null : body.key);
  return hash == null ? null : keyIdOf(queue, hash);
}

export function idOf(next: Pick<NextJob, 'template'> | null | undefined): string | undefined {
  return next?.template.body.id;
}

/** Whether the application asked for this tracking. */
export function isWanted(track: Pick<Tracking, 'isTemporary'> | null | undefined): boolean {
  return Boolean(track) && !track?.isTemporary;
}

export function withLast(state: KeyState, { id, track, pushedAt }: JobBody): KeyState {
  return isWanted(track)
    ? { ...state, last: { id, pushedAt: Date.parse(pushedAt) }, reservedUntil: undefined }
    : state;
}

export function withEnd(state: KeyState, id: string, end: NonNullable<LastJob['end']>): KeyState {
  const sent = state.sent.filter((each) => each.id !== id);
  return { ...state, sent, last: state.last?.id === id ? { ...state.last, end } : state.last };
}

/** A job that asks for a key. */
export interface Offer {
  readonly key: string;
  readonly template: JobTemplate;
  readonly onDuplicate: OnDuplicate;
  /** Set if the job was pushed earlier, in a transaction. */
  readonly order?: PushOrder;
}

export function knows({ next, replacement, sent }: KeyState, id: string): boolean {
  return idOf(next) === id || replacement?.id === id || sent.some((each) => each.id === id);
}

/** Whether a later replacement came first. A time that is ahead of the store's clock was written while that was wrong. */
export function isOvertaken({ replacement }: KeyState, { order }: Offer, now: number): boolean {
  if (order === undefined || replacement === undefined || replacement.order[0] > now) return false;
  return (order[0] - replacement.order[0] || order[1] - replacement.order[1]) < 0;
}

/** Makes a job the next one, in place of any other. */
export function withNext(
  state: KeyState,
  { template, onDuplicate }: Offer,
  order: PushOrder,
  now: number,
): KeyState {
  const replaces = onDuplicate === 'replace';
  return {
    ...withLast(withoutNext(state), template.body),
    next: { template, dueAt: order[0] + Math.ceil((template.delaySeconds ?? 0) * 1_000), replaces },
    checkAt: now + TIMER_LEASE_MS,
    replacement: replaces ? { id: template.body.id, order } : state.replacement,
  };
}

/** The next job will not run, and stays in `replaced` until its status says so. */
export function withoutNext(state: KeyState): KeyState {
  if (state.next === null) return state;
  const { template } = state.next;
  const job = {
    ...state.next,
    template: { ...template, body: { ...template.body, args: {}, metadata: {} } },
  };
  return { ...state, next: null, replaced: [...state.replaced, job] };
}

/**
 * Notes that a job is in its queue. If the state store holds its key, the record does not list a job that an operator has
 * retried or whose key has expired. That job joins the others, so that they never run at the same time.
 */
export function arrived(
  stored: KeyState | null,
  { id, body, header }: Pick<QueuedJob, 'id' | 'body' | 'header'>,
  now: number,
): KeyState | undefined {
  const before = stored ?? UNUSED_KEY;
  const state = idOf(before.next) === id ? { ...before, next: null } : before;
  const isLast = state.last?.id === id && state.last.end === undefined;
  const noted =
    state.next !== null || (state.sent.length > 0 && body.key !== undefined) || isLast
      ? state
      : withLast(state, body);
  if (body.key === undefined) return noted === before ? undefined : noted;
  const stepsSeconds = body.steps?.deadlineSeconds;
  const own = state.sent.find((each) => each.id === id);
  if (own === undefined) return { ...noted, sent: [{ id, dueAt: now, stepsSeconds }, ...state.sent] };
  // The write for a retried job defeats that of a push which has seen the job as failed.
  if (state === before && own.stepsSeconds === stepsSeconds && header.serial <= 1) return undefined;
  return { ...state, sent: state.sent.map((each) => (each === own ? { ...each, stepsSeconds } : each)) };
}

export function retried(stored: KeyState | null, body: JobBody, now: number): KeyState {
  const state = withLast(stored ?? UNUSED_KEY, body);
  return { ...state, sent: [...state.sent.filter(({ id }) => id !== body.id), { id: body.id, dueAt: now }] };
}

export function batchOf(job: Pick<JobBody, 'batch'> | null | undefined): string | undefined {
  return job?.batch?.index === undefined ? undefined : job.batch.id;
}

/** The groups in which the keys of a queue are listed: with a `next` job, with only `sent` jobs, or by their last job's end. */
export function groupOf(queue: string, stage: 'waiting' | 'sent' | FinishedJobState): string {
  return `keys:${stage}:${queue}`;
}

const NEXT = v.object({ template: TEMPLATE, dueAt: v.number() });
const SCHEMA = v.object({
  last: v.optional(v.object({ id: v.string() })),
  next: v.nullable(NEXT),
  replaced: v.array(NEXT),
  checkAt: v.number(),
  sent: v.array(v.object({ id: v.string(), dueAt: v.number() })),
});

/** A job never expires before it is pushed, however long the workers are down. */
export function keyRecordType(kind: string, keyExpirySeconds: number): RecordType<KeyState> {
  const storage = (
    { next, replaced, checkAt, sent, last, reservedUntil }: KeyState,
    key: string,
  ): Storage | null => {
    const listed = (stage: Parameters<typeof groupOf>[1], position = 0) => ({
      listed: { group: groupOf(partsOf(key)[0], stage), position },
    });
    if (next !== null) return { due: { at: checkAt }, ...listed('waiting') };
    if (replaced.length > 0) return { due: { at: checkAt } };
    if (sent.length > 0) {
      const delaySeconds =
        Math.max(
          0,
          ...sent.map(({ dueAt, stepsSeconds = 0 }) => Math.max(dueAt - Date.now(), stepsSeconds * 1_000)),
        ) / 1_000;
      return { expires: keptFor(UNFINISHED_SECONDS + delaySeconds + keyExpirySeconds), ...listed('sent') };
    }
    if (last === undefined) return reservedUntil ? { expires: { inMs: RESERVED_MS } } : null;
    if (last.end === undefined) return { expires: keptFor(UNFINISHED_SECONDS + (last.heldSeconds ?? 0)) };
    return { expires: keptFor(last.end.keepSeconds), ...listed(last.end.state, -Date.now()) };
  };
  return { kind, prefix: KEY_PREFIX, schema: SCHEMA, storage };
}

/** An intent is named by its job's id, and listed under its key. */
export function intentRecordType(kind: string): RecordType<Intent> {
  return {
    kind,
    prefix: INTENT_PREFIX,
    schema: v.object({ key: v.string(), template: TEMPLATE, producerMs: v.number() }),
    storage: ({ key, producerMs }) => ({
      due: { inMs: 0 },
      listed: { group: key, position: Math.floor(producerMs * 1_000) },
    }),
  };
}
