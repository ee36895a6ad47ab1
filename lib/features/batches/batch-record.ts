import { newId } from '../../queue/index.js';
import type { RecordView } from '../../state/index.js';
import type { Counts, Tally } from './member-states.js';

/** The state of a batch or flow. A `failed` one continues if its members are retried, or finish after the deadline. */
export type BatchState = 'running' | 'succeeded' | 'failed' | 'cancelled';

/**
 * Why a batch or flow did not succeed.
 * - `members-failed`: at least one member failed permanently.
 * - `members-cancelled`: at least one member was cancelled or removed on its own.
 * - `deadline`: some members had not finished at the deadline. They may have been cleared from their queue.
 * - `never-sealed`: the batch was still open at the deadline.
 * - `cancelled`: `cancel()` was called.
 * - `not-stored`: the call that created the batch could not store every member, and threw.
 */
export type BatchReason =
  | 'members-failed'
  | 'members-cancelled'
  | 'deadline'
  | 'never-sealed'
  | 'cancelled'
  | 'not-stored';

/**
 * What is known about a batch or flow. `total` is the sum of the five counts, and a chain counts as one member. Times are
 * from the state store's clock.
 *
 * @publicApi
 */
export interface BatchStatus {
  readonly id: string;
  readonly kind: 'batch' | 'flow';
  /** The option `name`, or null. */
  readonly name: string | null;
  readonly state: BatchState;
  /** It is null while the batch is running, and after it has succeeded. */
  readonly reason: BatchReason | null;
  /** False while the batch is open. */
  readonly sealed: boolean;
  readonly total: number;
  /** The members that are waiting or running. */
  readonly pending: number;
  readonly succeeded: number;
  readonly failed: number;
  readonly cancelled: number;
  /** The jobs of a flow that did not run, because a dependency did not succeed. */
  readonly skipped: number;
  readonly createdAt: Date;
  readonly deadlineAt: Date;
  readonly finishedAt: Date | null;
}

export const LONGEST_DEADLINE_SECONDS = 365 * 24 * 3_600;
/** By default, a batch that is still open after this long fails, because its producer has probably crashed. */
const UNSEALED_MS = 24 * 3_600_000;

export const BATCH_STATES = ['running', 'succeeded', 'failed', 'cancelled'] as const;
export const CALLBACKS = ['onSuccess', 'onFailure', 'onFinish'] as const;

export type Callback = (typeof CALLBACKS)[number];

/** The stored form of a batch. Times are milliseconds since 1970 on the store's clock. */
export interface BatchRecord extends Pick<BatchStatus, 'kind' | 'name' | 'state' | 'reason' | 'sealed'> {
  /** It is 0 in the first version, whose writer does not know the store's time. */
  readonly createdAt: number;
  readonly deadlineSeconds: number;
  /** The time from the creation to the deadline. A retry extends it. */
  readonly deadlineMs: number;
  /** Takes the place of `deadlineMs` until the batch is sealed. Only a batch with the default deadline has it. */
  readonly unsealedDeadlineMs?: number | undefined;
  readonly finishedAt: number | null;
  /** How many member numbers were handed out. */
  readonly numbered: number;
  /** The batch is also sealed once every number has a member, so that it does not depend on its producer's last write. */
  readonly sealsWhenFull: boolean;
  /** By chunk. */
  readonly tallies: Readonly<Record<number, Tally>>;
  /** A `due` callback must be pushed. */
  readonly callbacks: Readonly<Partial<Record<Callback, 'held' | 'due' | 'pushed'>>>;
  /** The option `retentionSeconds`. Without that, a batch gets its default when it succeeds. */
  readonly retentionMs?: number | undefined;
  /** `retry()` may have replaced a failed member with a copy. */
  readonly isRetried?: true;
  /** The batch counts as unknown. Its parts are being deleted, or are gone and only its cancellation is kept. */
  readonly removal?: 'started' | 'done';
}

export type BatchView = RecordView<BatchRecord>;

/** Returns the batch as it is at the time of the view. */
export function batchIn({ value: batch, record, now }: BatchView): BatchRecord | null {
  if (batch === null || record === null || batch.removal !== undefined) return null;
  return concluded({ ...batch, createdAt: batch.createdAt || record.updatedAt }, now);
}

/** Derives the state from the counts and the time, and decides which callbacks are due. */
export function concluded(batch: BatchRecord, now: number): BatchRecord {
  if (batch.state === 'succeeded') return batch;
  const counts = countsOf(batch);
  const sealed = batch.sealed || (batch.sealsWhenFull && totalOf(counts) >= batch.numbered);
  const [state, reason] = outcomeOf({ ...batch, sealed }, counts, now);
  const isDue = {
    onSuccess: state === 'succeeded',
    onFailure: state === 'failed',
    onFinish: state !== 'running',
  };
  const callbacks = { ...batch.callbacks };
  for (const name of CALLBACKS) if (isDue[name] && callbacks[name] === 'held') callbacks[name] = 'due';
  const endedAt = reason === 'deadline' || reason === 'never-sealed' ? deadlineOf({ ...batch, sealed }) : now;
  const finishedAt =
    state === 'running' ? null : ((state === batch.state ? batch.finishedAt : null) ?? endedAt);
  return { ...batch, state, reason, sealed, finishedAt, callbacks };
}

function outcomeOf(batch: BatchRecord, counts: Counts, now: number): [BatchState, BatchReason | null] {
  if (batch.state === 'cancelled') return ['cancelled', batch.reason];
  if (!batch.sealed || counts.pending > 0) {
    // The counts lag, so only `BatchRecords.withDeadline()` ends a running batch.
    if (batch.state === 'running' || now < deadlineOf(batch)) return ['running', null];
    return ['failed', batch.sealed ? 'deadline' : 'never-sealed'];
  }
  if (counts.failed > 0) return ['failed', 'members-failed'];
  return counts.cancelled > 0 ? ['failed', 'members-cancelled'] : ['succeeded', null];
}

/** The counts of a batch that succeeded are final, although a job of an interrupted `add()` can still end later. */
export function withTallies(
  batch: BatchRecord,
  chunks: readonly { chunk: number; tally: Tally }[],
): BatchRecord {
  if (batch.state === 'succeeded') return batch;
  const tallies = { ...batch.tallies };
  for (const { chunk, tally } of chunks)
    if (tally.revision > (tallies[chunk]?.revision ?? 0)) tallies[chunk] = tally;
  return { ...batch, tallies };
}

export function withPushed(batch: BatchRecord, names: readonly Callback[]): BatchRecord {
  const pushed = Object.fromEntries(names.map((name) => [name, 'pushed']));
  return { ...batch, callbacks: { ...batch.callbacks, ...pushed } };
}

/** A callback that was pushed already stays so. */
export function withoutCallbacks(batch: BatchRecord, names: readonly Callback[]): BatchRecord {
  const callbacks = { ...batch.callbacks };
  for (const name of names) if (callbacks[name] !== 'pushed') delete callbacks[name];
  return { ...batch, callbacks };
}

export function deadlineOf({
  createdAt,
  sealed,
  deadlineMs,
  unsealedDeadlineMs = deadlineMs,
}: BatchRecord): number {
  return createdAt + (sealed ? deadlineMs : unsealedDeadlineMs);
}

export function hasDefaultDeadline({ unsealedDeadlineMs }: BatchRecord): boolean {
  return unsealedDeadlineMs !== undefined;
}

/** Returns the deadlines of a batch, counted from `ageMs` after its creation. Without `seconds`, they are the default ones. */
export function deadlinesAfter(
  ageMs: number,
  seconds: number | undefined,
): Pick<BatchRecord, 'deadlineMs' | 'unsealedDeadlineMs'> {
  return {
    deadlineMs: ageMs + Math.ceil((seconds ?? LONGEST_DEADLINE_SECONDS) * 1_000),
    unsealedDeadlineMs: seconds === undefined ? ageMs + UNSEALED_MS : undefined,
  };
}

export function dueCallbacks({ callbacks }: BatchRecord): Callback[] {
  return CALLBACKS.filter((name) => callbacks[name] === 'due');
}

export function countsOf({ tallies }: BatchRecord): Counts {
  const all = Object.values(tallies);
  const sum = (field: keyof Counts): number => all.reduce((total, tally) => total + tally[field], 0);
  return {
    pending: sum('pending'),
    succeeded: sum('succeeded'),
    failed: sum('failed'),
    cancelled: sum('cancelled'),
    skipped: sum('skipped'),
  };
}

/** Whether a job may still be queued that only the batch's cancellation keeps from running. */
export function hasCancelledJobs(batch: BatchRecord): boolean {
  const counts = countsOf(batch);
  return batch.state === 'cancelled' && totalOf(counts) - counts.pending < batch.numbered;
}

function totalOf({ pending, succeeded, failed, cancelled, skipped }: Counts): number {
  return pending + succeeded + failed + cancelled + skipped;
}

/** Removing jobs from a tree is no failure. */
export function shownStateOf(id: string, { state, reason }: BatchRecord): BatchState {
  return reason === 'members-cancelled' && id.endsWith(ID_END) ? 'cancelled' : state;
}

export function batchStatusOf(id: string, batch: BatchRecord): BatchStatus {
  const { kind, name, state, reason, sealed, finishedAt } = batch;
  const counts = countsOf(batch);
  return {
    id,
    kind,
    name,
    state: shownStateOf(id, batch),
    reason,
    sealed,
    total: totalOf(counts),
    ...counts,
    // These members are dropped when a worker receives them.
    ...(state === 'cancelled' && { pending: 0, cancelled: counts.cancelled + counts.pending }),
    createdAt: new Date(batch.createdAt),
    deadlineAt: new Date(deadlineOf(batch)),
    finishedAt: finishedAt === null ? null : new Date(finishedAt),
  };
}

/** The id of a tree ends like this. A member has its number in place of the last four digits, so it needs no index. */
const ID_END = 'f10fffff';
/** The same for a flow of `queue.flow()`. Only its members with dependencies have such ids. */
const FLOW_ID_END = 'f20fffff';

export function newTreeId(): string {
  return newId().slice(0, -ID_END.length) + ID_END;
}

export function newFlowId(): string {
  return newId().slice(0, -FLOW_ID_END.length) + FLOW_ID_END;
}

export function memberIdOf(treeId: string, index: number): string {
  return treeId.slice(0, -4) + index.toString(16).padStart(4, '0');
}

/** The id of another job can have this form by chance. Its tree is then unknown. */
export function placeOf(jobId: string): MemberPlace | null {
  return placeAmong(ID_END, jobId);
}

/** Like `placeOf()`, for any job that a flow or a tree may hold. */
export function heldPlaceOf(jobId: string): MemberPlace | null {
  return placeOf(jobId) ?? placeAmong(FLOW_ID_END, jobId);
}

export type MemberPlace = { readonly id: string; readonly index: number };

function placeAmong(idEnd: string, jobId: string): MemberPlace | null {
  const id = `${jobId.slice(0, -4)}ffff`;
  return id.endsWith(idEnd) ? { id, index: Number.parseInt(jobId.slice(-4), 16) } : null;
}
