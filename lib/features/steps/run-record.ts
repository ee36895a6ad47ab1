import * as v from 'valibot';
import { encodeEnvelope, type JobBody, type QueuedJob, type StoredResult } from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import {
  type JobTemplate,
  type RecordType,
  type RecordView,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { expiryAfter, type Extent } from './journal.js';
import type { ShownStep } from './stored-step.js';

export const STEPS_PREFIX = timerPrefix('steps');

/** The record of a job that has ended only serves to recognize its outdated messages and late writes. */
export const ENDED_MS = 24 * 3_600_000;

/** A child or a batch reports its end. If that call crashes, the job notices after this long, or after as long as it has waited. */
const CHECK_MS = 60_000;
/** A job that is still queued after its deadline may have been purged, so it is pushed again this often. */
const RESEND_MS = 24 * 3_600_000;

export interface StoredSignal {
  readonly id: string;
  readonly name: string;
  readonly at: number;
  readonly data: StoredResult;
}

/** What ends the wait of a parked job. */
export interface Waits {
  readonly until: number;
  readonly signals: readonly string[];
  readonly children: readonly string[];
  /** The first of the waiting steps, for a list. */
  readonly steps: readonly ShownStep[];
  /** Why the backend has rejected the job's last wake-up. */
  readonly rejection?: string;
}

/**
 * A job between its deliveries, and its signals. Parking and signalling both write this record, so no wake-up is lost. A job
 * that runs through in one delivery has none. Times are milliseconds since 1970 on the store's clock.
 */
export interface Run {
  /** `queued` includes running. A `waking` job is being pushed. A cancelled job that keeps its journal counts as `failed`. */
  readonly state: 'queued' | 'parked' | 'waking' | 'failed' | 'ended';
  /** Only the message with this token may run. The first message has none. */
  readonly wake?: string | undefined;
  readonly job?: JobTemplate | undefined;
  readonly deadlineAt: number;
  /** When a worker looks at the record again, if it has a job. */
  readonly checkAt: number;
  readonly parkedAt?: number;
  readonly waits?: Waits | undefined;
  readonly signals: readonly StoredSignal[];
  /** The hashes of the keys of all signals so far. */
  readonly keys: readonly string[];
  /** By idempotency key. */
  readonly cursors?: Readonly<Record<string, StoredResult>>;
  /** A cancellation needs a delivery, for undos or for children. */
  readonly hasUndos?: boolean;
  /** The journal has yet to learn of an operator's retry. */
  readonly isRetried?: boolean;
  /** The job's outcome was kept until its message was settled. Version 0.3.0 does not do that. */
  readonly isGuarded?: true;
  /** These pages are being deleted. A retry finishes that, and starts afresh. */
  readonly forgotten?: Extent | undefined;
  /** This record was created over the tombstone of forgotten steps. */
  readonly replacesTombstone?: true;
  /** A hash of what the job had done, and how many attempts came before the one that did the last of it. */
  readonly progress?: { readonly mark: string; readonly attempts: number };
  /** The job knows of its cancellation, which therefore does not wake it again. */
  readonly isUndoing?: boolean;
  /** How long the handler may be busy outside its steps before the job parks. */
  readonly lingerMs?: number;
}

export type RunView = RecordView<Run>;

export function newRun(deadlineAt: number, wake?: string): Run {
  return { state: 'queued', wake, deadlineAt, checkAt: deadlineAt, signals: [], keys: [] };
}

/** Whether the record is a tombstone, or has replaced one. */
export function wasForgotten({ value: run, record }: RunView): boolean {
  return run === null ? record !== null : run.replacesTombstone === true;
}

/** The record that a write starts from. `wake` is the token of the writer's message. */
export function runIn({ value: run, record }: RunView, deadlineAt: number, wake?: string): Run {
  if (run === null) return { ...newRun(deadlineAt, wake), ...(record && { replacesTombstone: true }) };
  // A signal that creates the record does not know the token.
  return run.state === 'queued' && run.wake === undefined && !run.job ? { ...run, wake } : run;
}

/** Gives a job a new message, which outdates all earlier ones. */
export function woken(run: Run, now: number): Run {
  return { ...run, state: 'waking', wake: newToken(), waits: undefined, checkAt: now + TIMER_LEASE_MS };
}

/** Wakes a parked job if its time or one of its signals has come. Otherwise it sets the time of the next check. */
export function wokenIfDue(run: Run, now: number): Run {
  const { state, waits, signals, job, parkedAt = now } = run;
  if (state !== 'parked') return run;
  if (!waits || waits.until <= now || signals.some(({ name }) => waits.signals.includes(name)))
    return woken(run, now);
  // A job that undoes its steps may wait for a grandchild, which does not report to it.
  const waitedMs = Math.max(now - parkedAt, 1_000);
  const checkMs = run.isUndoing ? Math.min(CHECK_MS, waitedMs) : Math.max(CHECK_MS, waitedMs);
  const dependsOnOthers = waits.children.length > 0 || job?.body.batch !== undefined;
  return { ...run, checkAt: Math.min(waits.until, dependsOnOthers ? now + checkMs : Infinity) };
}

export function queued(run: Run, now: number): Run {
  return { ...run, state: 'queued', checkAt: Math.max(run.deadlineAt, now + RESEND_MS) };
}

export function newToken(): string {
  return randomText(9, 'base64url');
}

export function groupOf(queue: string, state: 'parked' | 'queued'): string {
  return `steps:${state}:${queue}`;
}

export function runRecordType(kind: string): RecordType<Run> {
  return {
    kind,
    prefix: STEPS_PREFIX,
    schema: v.object({
      state: v.string(),
      job: v.optional(TEMPLATE),
      deadlineAt: v.number(),
      checkAt: v.number(),
      signals: v.array(v.object({ id: v.string(), name: v.string() })),
      keys: v.array(v.string()),
    }),
    storage({ state, job, deadlineAt, checkAt, parkedAt = 0 }) {
      if (job === undefined)
        return { expires: state === 'ended' ? { inMs: ENDED_MS } : expiryAfter(deadlineAt) };
      const listed = { group: groupOf(job.queue, state === 'queued' ? state : 'parked'), position: parkedAt };
      // The only copy of a job never expires, however long the workers are down.
      return { due: { at: checkAt }, listed, ...(state === 'queued' && { expires: expiryAfter(checkAt) }) };
    },
  };
}

/** The job as it is pushed again: with fresh attempts, without an expiry, and with its key only in the state store. */
export function templateFrom({
  queue,
  header,
  body,
}: Pick<QueuedJob, 'queue' | 'header' | 'body'>): JobTemplate {
  const encoded = encodeEnvelope({ ...body, dueAt: undefined }, { ...header, uniqueKey: null });
  return { queue, header: encoded.header, body: JSON.parse(encoded.body) as JobBody };
}
