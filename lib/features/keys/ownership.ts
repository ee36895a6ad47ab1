// Who has a unique key. Pushes, `find()`, retries and workers all decide that here, without I/O.
import type { JobBody, QueueBackend, QueuedJob, StoredJob } from '../../contract/index.js';
import { clashes, jobIn, type NamedJob, type OnDuplicate } from '../../queue/index.js';
import type { Hold, Records, RecordView } from '../../state/index.js';
import {
  claimLeftMs,
  hasBegunSteps,
  isUndoing,
  type JobRecord,
  stageOfStatus,
  stateIn,
  type StatusView,
} from '../tracking/index.js';
import { type NextJob, RESERVED_MS, type RunOfJob, type SentJob } from './key-record.js';

/** A job that waits for a unique key, has it, or had it. */
export interface Holder {
  readonly id: string;
  /** Null if the job cannot be decoded. */
  readonly job: NamedJob | null;
  /** The application asked for tracking. */
  readonly isTracked: boolean;
  /** Null unless the job has a status, which may be a temporary one. Its value is null until that is created. */
  readonly status: StatusView | null;
  /** When the job becomes ready, or null if it is not delayed. */
  readonly runAt: Date | null;
  /** Only a backend with unique keys has it. */
  readonly stored?: StoredJob;
  /** The job was sent to a backend without unique keys so long ago that it may have been purged. */
  readonly hasExpired?: boolean;
  readonly isBatchCancelled?: boolean;
  /** Its `expiresInSeconds` have passed. */
  readonly isTooLate?: boolean;
  /** See `isBeingRetried()`. */
  readonly isBeingRetried?: boolean;
}

/** The jobs that may have a key. One job can be in several places. */
export interface Contenders {
  /** It waits in the key's record. */
  readonly next?: Holder | null;
  /** It has the key in the backend. */
  readonly queued?: Holder | null;
  /** They have it in the record, oldest first. */
  readonly sent?: readonly Holder[];
}

/**
 * Whether a job of the list `sent`, whose status is not active, is on its way back to its queue. A job leaves that list when it
 * ends. A retry lists it again, then moves its message, and only then changes its status. The retry may crash in between, so
 * this state has a time limit.
 */
export function isBeingRetried({ dueAt }: SentJob, { value, record, now }: StatusView): boolean {
  if (Math.abs(now - dueAt) >= RESERVED_MS) return false;
  const stage = stageOfStatus(value);
  if (stage === undefined || stage === 'failed' || stage === 'retryable') return true;
  // In these stages, the job may still be listed from its last run. A cancelled job can retry its undos.
  const canBeRetried = stage === 'settling' || (value?.state === 'cancelled' && hasBegunSteps(value));
  return canBeRetried && (record?.updatedAt ?? 0) < dueAt;
}

/**
 * - `live`: it may still succeed.
 * - `retrying`: it has ended, and is live again if a retry in flight succeeds.
 * - `stopping`: it is cancelled or failing, but its handler or its undos have not ended.
 * - `removable`: it is cancelled, and may only be left in its queue.
 * - `finished`: it has succeeded, failed or expired, and may only wait for its settlement.
 */
export function standingOf(holder: Holder): 'live' | 'retrying' | 'stopping' | 'removable' | 'finished' {
  if (holder.isBeingRetried) return 'retrying';
  const { status, isBatchCancelled } = holder;
  const state = status && stateIn(status);
  const record = status && status.value;
  if (state === 'succeeded' || state === 'failed') return 'finished';
  if (state === 'cancelled') return standingOfCancelled(holder, isUndoing(record));
  // A replaced job may finish the attempt that it is in.
  const isReplaced = record?.isReplaced && !isRunning(holder);
  if (isBatchCancelled || isReplaced) return standingOfCancelled(holder, hasBegunSteps(record));
  if (record?.isFailing) return 'stopping';
  return hasMissedStart(holder) ? 'finished' : 'live';
}

function standingOfCancelled(holder: Holder, mustUndo: boolean): 'stopping' | 'removable' {
  return isRunning(holder) || mustUndo ? 'stopping' : 'removable';
}

export function isRunning({ status, stored }: Holder): boolean {
  return status ? claimLeftMs(status) > 0 : stored?.state === 'reserved';
}

/** Whether a job is ready for its first start, and no worker has claimed it. */
export function isAboutToStart(holder: Holder): boolean {
  const { status, stored, runAt } = holder;
  const isNew = status
    ? status.value?.state === 'waiting' && status.value.startedAt === undefined
    : stored?.state === 'ready' && jobIn(stored)?.header.serial === 0;
  return isNew && runAt === null && standingOf(holder) === 'live';
}

function hasMissedStart(holder: Holder): boolean {
  return holder.isTooLate === true && !isRunning(holder) && holder.status?.value?.startedAt === undefined;
}

/** Whether any job is in the way of a push, even one that can no longer run. */
export function isContested({ next, queued, sent = [] }: Contenders): boolean {
  return [next, queued, ...sent].some((each) => each && !each.hasExpired);
}

/** Returns the job of which a push is a duplicate. Without one, the push is accepted, and runs when all contenders are gone. */
export function ownerOf({ next, queued, sent = [] }: Contenders, policy: OnDuplicate): Holder | null {
  if (policy === 'replace') return null;
  const first = (standing: ReturnType<typeof standingOf>) =>
    [next, ...sent.filter(({ id }) => id !== queued?.id).toReversed(), queued].find(
      (each) => each && !each.hasExpired && standingOf(each) === standing,
    ) ?? null;
  return first('live') ?? (policy === 'drop' ? first('stopping') : null);
}

/** Returns the job of an unrelated class that has the key, and that this job must therefore not replace or wait for. */
export function clashAmong(job: NamedJob, { next, queued, sent = [] }: Contenders): Clash | undefined {
  return [next, queued, ...sent].find(
    (each): each is Clash => each != null && !each.hasExpired && mayStillRun(each) && clashes(job, each.job),
  );
}

export type Clash = Holder & { readonly job: NamedJob };

export function mayStillRun(holder: Holder): boolean {
  return ['live', 'retrying'].includes(standingOf(holder));
}

/**
 * Whether a push must ask again, because a retry is taking the key. If the push were accepted, the key would have two owners. If
 * it were dropped and the retry failed, neither job would run. A replacement waits in the record instead.
 */
export function awaitsRetry({ sent = [] }: Contenders, policy: OnDuplicate): boolean {
  return policy !== 'replace' && sent.some((each) => each.isBeingRetried);
}

/**
 * Whether the push of a job must read its key's record. Any other job is accepted while a separate store is down, because its
 * worker can still drop it as a duplicate: nobody waits for its outcome.
 */
export function needsStateStore({ track, batch }: JobBody): boolean {
  return track !== undefined || batch !== undefined;
}

/** Returns the job for `find()`. If the next job waits for a live holder, signals must still reach that holder. */
export function jobToFind(found: Required<Contenders>, next: NextJob | null | undefined): Holder | null {
  const awaited = next?.replaces === false ? ownerOf({ ...found, next: null }, 'join') : null;
  const candidates = [awaited, ownerOf(found, 'drop'), found.queued, ...found.sent.toReversed()];
  return candidates.find((each) => each && !each.hasExpired && !each.isBeingRetried) ?? null;
}

/** By the producer's clock. */
export function pushTimeOf({ status, stored }: Holder): number {
  return status?.value?.pushedAt ?? Number(stored && jobIn(stored)?.pushedAt);
}

/** Whether the next job, which has this status, replaces one that was pushed at a time. A cancelled one spares later jobs. */
export function replaces(next: NextJob, status: JobRecord | null, pushedAt: number): boolean {
  return next.replaces && (status?.state !== 'cancelled' || pushedAt < (status.finishedAt ?? 0));
}

export function runOf({ id, body: { pushedAt }, header: { serial } }: QueuedJob): RunOfJob {
  return { id, pushedAt, serial };
}

/**
 * Whether a job is the retry that follows a run. That takes up to three transitions: it is released, becomes ready and is
 * reserved. A job that an operator has retried does not count. Its counters are 0 until it has made at least four: it is
 * retried, reserved, returned and reserved again.
 */
export function isRetryOf(run: RunOfJob | undefined, { id, body, header }: QueuedJob): boolean {
  if (run?.id !== id || run.pushedAt !== body.pushedAt) return false;
  return header.serial <= run.serial + 3 && header.attempts + header.deferrals > 0;
}

/** Reads a record, perhaps during a transaction or from a cache. */
export type Read = <Value>(records: Records<Value>, id: string) => Promise<RecordView<Value>>;

/** Reads records and jobs for a caller that waits in its transaction. */
export interface Reader {
  readonly read: Read;
  readonly backend: QueueBackend;
}

/** Makes a push a duplicate for longer than its key has an owner. BullMQ's ids and deduplication are such rules. */
export interface KeyRule {
  /** Whether the last tracked job of a key is still kept, and so still has the key. */
  readonly isKept: (id: string, transaction?: Reader) => Promise<boolean>;
  /**
   * Takes a further key for a job of the call, or returns null if another job has that. The first try may save its reads by
   * guessing that the key is new.
   */
  readonly take: readonly (((mayGuess: boolean) => Promise<Hold[] | 'busy' | null>) | undefined)[];
  /** A further condition for each job of the call. It does not apply in a transaction. */
  readonly holds: readonly (readonly Hold[])[];
}
