// The status of a tracked job: its stages, and every change of it. `job-record.ts` has the stored form, and the first record.
//
// | Stage      | Shown as  | Meaning                                                                     |
// | ---------- | --------- | --------------------------------------------------------------------------- |
// | waiting    | waiting   | Queued, delayed, parked, or behind another job                              |
// | forgetting | waiting   | An operator is deleting an earlier link of its chain                        |
// | running    | running   | A run has claimed it. Once that claim has expired, it is shown as waiting.  |
// | succeeded  | succeeded | Nothing starts it again                                                     |
// | settling   | failed    | A worker has recorded the failure, and is moving the job to the failed jobs |
// | failed     | failed    | Only a message that looks like an operator's retry starts it again          |
// | retryable  | failed    | Any message starts it again: a retry has begun, or no worker has failed it  |
// | undoing    | cancelled | A worker must still undo its steps                                          |
// | dequeuing  | cancelled | Its message may be in the queue, and only this status keeps it from running |
// | cancelled  | cancelled | It has left its queue                                                       |
//
// | From                          | Transition                      | To                                      |
// | ----------------------------- | ------------------------------- | --------------------------------------- |
// | waiting, or an expired claim  | afterDelivery, claimedByReserve | running                                 |
// | settling, failed, retryable   | afterDelivery, for a retry      | running                                 |
// | undoing                       | afterDelivery                   | undoing, with a claim                   |
// | running                       | succeeded                       | succeeded                               |
// | running                       | failed, expired                 | settling                                |
// | running                       | waitingAgain                    | waiting                                 |
// | running                       | discarded                       | dequeuing or undoing                    |
// | settling                      | failureSettled                  | failed                                  |
// | settling, failed              | retryAnnounced                  | retryable                               |
// | retryable                     | retried                         | waiting                                 |
// | waiting                       | rejected, failedAgain           | retryable                               |
// | shown as failed               | withoutData                     | the same stage                          |
// | any that is not active        | erased                          | succeeded, dequeuing or cancelled       |
// | waiting, forgetting           | forgetting, notForgotten        | forgetting, waiting                     |
// | shown as unfinished or failed | cancelled, and its variants     | undoing if steps began, else dequeuing  |
// | undoing                       | undone, undoneWithoutWorker     | dequeuing                               |
// | dequeuing                     | dequeued                        | cancelled                               |
// | waiting, dequeuing            | neverStored, removedFromQueue   | cancelled                               |
// | shown as failed or cancelled  | undoingAgain                    | undoing                                 |
// | shown as failed or cancelled  | resumed, by the job's parent    | waiting                                 |
// | any without a claim           | endedOutside                    | shown as succeeded or failed            |
//
// A job that has committed `complete()` succeeds from any stage. Three marks say what follows a stage: `isReplaced`,
// `isFailing` and `isSuspended`.
//
// Nothing here does I/O or reads a clock. `now` is the time of this process, and `view.now` is that of the state store. A
// transition returns undefined to leave the status as it is.
import type { Capabilities, JobBody, QueuedJob, ReserveClaim, StoredResult } from '../../contract/index.js';
import type { JobEnd, Verdict } from '../../queue/index.js';
import { type Message, withCopyFacts } from './copy-facts.js';
import { keptArgs } from './job-details.js';
import {
  claimLeftMs,
  DELETED_ERROR,
  type FailedDelivery,
  type FinishedJobState,
  hasBegunSteps,
  isDeletedError,
  isFinished,
  isSameEnd,
  type JobRecord,
  stateIn,
  type StatusView,
  type TrackedJobState,
} from './job-record.js';
import {
  earlierStarts,
  failuresCleared,
  FORGOTTEN_STARTS,
  startAbandoned,
  type StartEnd,
  startEnded,
  startedOutside,
  startFailed,
  startsWithoutErrors,
  undoStarted,
} from './job-starts.js';
import { type MessageKind, mayStart } from './message-kind.js';

export type StatusStage = TrackedJobState | 'forgetting' | 'settling' | 'retryable' | 'undoing' | 'dequeuing';

type Next = JobRecord | undefined;
type StoredError = NonNullable<JobRecord['error']>;
type Timeline = JobRecord['timeline'];

export function stageOfStatus(record: JobRecord | null | undefined): StatusStage | undefined {
  switch (record?.state) {
    case 'waiting':
      return record.isForgetting ? 'forgetting' : 'waiting';
    case 'failed':
      if (record.failedDelivery === undefined) return 'retryable';
      return record.failedDelivery.isUnsettled ? 'settling' : 'failed';
    case 'cancelled':
      if (mayHaveUndos(record)) return 'undoing';
      return record.isQueued ? 'dequeuing' : 'cancelled';
    default:
      return record?.state;
  }
}

/** The timeline is written when the steps have ended, together with their undos. */
export function mayHaveUndos(record: JobRecord): boolean {
  return hasBegunSteps(record) && record.timeline === undefined;
}

/** Such a job keeps its message and its key. */
export function isUndoing(record: JobRecord | null | undefined): boolean {
  return stageOfStatus(record) === 'undoing';
}

/** Whether the job may still start, or its handler may still be running. */
export function isActive(view: StatusView): boolean {
  const state = stateIn(view);
  return state === 'waiting' || state === 'running' || isUndoing(view.value) || claimLeftMs(view) > 0;
}

// A delivery

/** A run that asks for a job. `fresh` is the record of that job before its first delivery. */
export interface Claimant extends Pick<ReserveClaim, 'run' | 'claimMs' | 'worker' | 'appVersion'> {
  readonly job: QueuedJob;
  readonly fresh: JobRecord;
  readonly capabilities: Pick<Capabilities, 'freeDeferral'>;
}

export interface DeliveryFacts {
  /** The status, or else the outcome that the history has dropped. */
  readonly found: JobRecord | null;
  readonly message: MessageKind;
  /** The lease has ended, so another worker may have finished the job, and the history may have dropped it. */
  readonly isStale: boolean;
}

/** Gives a job to a run, unless it has ended or another run has it. A dropped outcome is restored. */
export function afterDelivery(facts: DeliveryFacts, view: StatusView, claimant: Claimant, now: number): Next {
  const { found } = facts;
  if (!mayClaim(facts, view, claimant)) return found !== null && view.value === null ? found : undefined;
  if (found === null) return started(claimant.fresh, true, claimant, now);
  if (isUndoing(found)) return claimedForUndo(found, claimant, now);
  const isRetry = found.state === 'failed';
  const isCompleted = claimant.job.body.completed !== undefined;
  if (found.isReplaced && !isRetry && !isCompleted) return cancelled(found, view, now);
  return started(found, isRetry, claimant, now);
}

function mayClaim({ found, message, isStale }: DeliveryFacts, view: StatusView, { job, run }: Claimant) {
  if (claimLeftMs(view) > 0 || !mayStart(message)) return false;
  if (found === null) return !isStale;
  if (isUndoing(found)) return true;
  if (found.state === 'succeeded' || found.run === run) return false;
  if (found.state === 'cancelled') return job.body.completed !== undefined;
  // A stale delivery could not put its message back, so a failed job would seem to wait forever.
  return found.state !== 'failed' || !isStale;
}

function claimedForUndo(record: JobRecord, claimant: Claimant, startedAt: number): JobRecord {
  const { job, run, claimMs, worker, appVersion } = claimant;
  const start = { attempts: job.attempts, worker, appVersion, startedAt, outcome: 'undo' } as const;
  return { ...record, ...undoStarted(record, start), run, claimMs };
}

/** With `isAfresh`, as after an operator's retry, only the message knows the attempts. */
function started(before: JobRecord, isAfresh: boolean, claimant: Claimant, now: number): JobRecord {
  const { job, fresh, run, claimMs, worker, appVersion } = claimant;
  const attempt = isAfresh ? job.attempts : attemptAfter(before, claimant);
  const recordedAttempts = isAfresh ? 0 : before.attempts;
  const earlier = earlierStarts(before, attempt > recordedAttempts + 1);
  const running: JobRecord = {
    ...fresh,
    state: 'running',
    // A replay skips the steps that reported the progress.
    progress: job.body.steps && before.progress,
    attempts: attempt,
    startedAt: now,
    error: isAfresh ? undefined : before.error,
    run,
    claimMs,
    worker,
    appVersion,
    failures: earlier.failures,
    starts: earlier.starts,
    log: before.log,
    ...(before.resumedAt && { resumedAt: before.resumedAt }),
    ...(before.isFailing && !isAfresh && { isFailing: true }),
  };
  if (job.body.completed === undefined) return running;
  // This run only records the end of the attempt that has committed `complete()`.
  const { progress, failures, starts, startedAt = now } = before;
  const attempts = job.body.completed.attempts ?? running.attempts;
  const ranOn = before.worker === undefined ? {} : { worker: before.worker, appVersion: before.appVersion };
  return { ...running, progress, failures, starts, startedAt, attempts, ...ranOn };
}

/** The record also counts the attempts of a duplicate message, and crashes that the backend does not count. */
function attemptAfter(record: JobRecord, { job, capabilities }: Claimant): number {
  // Without `freeDeferral`, the backend counts even a delivery that was requeued without running.
  return Math.max(record.attempts + 1, capabilities.freeDeferral ? job.attempts : 0);
}

/** What a backend has written that claims a new job in its reserve. */
export function claimedByReserve(fresh: JobRecord, claim: ReserveClaim): JobRecord {
  const { run, startedAt, claimMs, worker, appVersion } = claim;
  return { ...fresh, state: 'running', attempts: 1, run, startedAt, claimMs, worker, appVersion };
}

/** What a run reports while it has its claim. */
export type RunReport = Pick<JobRecord, 'progress' | 'log' | 'runningSteps' | 'claimMs' | 'startedAt'>;

/** A job that has waited for longer between its claim and its start, as for a child process, gets its true start. */
const LATE_START_MS = 100;

/** Any write renews a claim. A cancelled job keeps its claim until its handler has ended. */
export function renewed(own: JobRecord, report: RunReport): Next {
  const { progress, log = own.log, runningSteps, claimMs, startedAt = 0 } = report;
  const isLate = own.state === 'running' && startedAt - (own.startedAt ?? Infinity) > LATE_START_MS;
  const timed = isLate ? { ...own, startedAt } : own;
  const record = runningSteps === undefined ? timed : { ...timed, runningSteps };
  if (record.state === 'cancelled') return { ...record, claimMs, progress, log };
  if (record.state !== 'running') return undefined;
  return record.progress === progress && record.log === log ? record : { ...record, progress, log };
}

// The end of a run

/** The handler of a cancelled job has ended. */
export function claimReleased(record: JobRecord, end: StartEnd = {}): JobRecord {
  return { ...record, ...startEnded(record, end), claimMs: undefined };
}

/** A cancellation cannot undo a committed `complete()`, so the outcome of the run follows. */
export function cancellationOverruled(record: JobRecord): JobRecord {
  return { ...record, isQueued: undefined };
}

/** What steps add to the outcome of a run. A run that never reached its job takes back `startedAt`. */
export type RunExtra = StoredResult &
  Pick<JobRecord, 'timeline' | 'leftovers' | 'isFailing' | 'error' | 'exactError' | 'startedAt'>;

export function withExtra(outcome: JobRecord, extra: RunExtra | undefined): JobRecord {
  return extra === undefined ? outcome : { ...outcome, ...extra };
}

/** A cancellation overrules the outcome of a run, but not the error for which the job had begun to undo its steps. */
export function withErrorOfFailure(record: JobRecord, extra: RunExtra | undefined): JobRecord {
  return extra?.isFailing ? { ...record, error: extra.error } : record;
}

export function succeeded(
  running: JobRecord,
  { result, exactResult, error }: Pick<JobRecord, 'result' | 'exactResult' | 'error'>,
  args: JobRecord['args'],
  finishedAt: number,
): JobRecord {
  return { ...running, state: 'succeeded', finishedAt, claimMs: undefined, result, exactResult, error, args };
}

/** The outcome for the parent of a suspended child whose handler has done its work all the same. */
export function succeededUnaware(suspended: JobRecord, result: StoredResult): JobRecord {
  return { ...suspended, ...result, state: 'succeeded', error: undefined, isSuspended: undefined };
}

export interface RunFailure extends Pick<JobRecord, 'args'>, Pick<StartEnd, 'outcome'> {
  readonly error: StoredError;
  readonly delivery: FailedDelivery;
}

export function failed(
  running: JobRecord,
  { error, delivery, args, outcome }: RunFailure,
  now: number,
): JobRecord {
  return {
    ...finished(running, 'failed', now),
    claimMs: undefined,
    error,
    args,
    worker: undefined,
    ...startFailed(running, { outcome, error, finishedAt: now }),
    failedDelivery: { ...delivery, isUnsettled: true },
  };
}

/** The job fails without an attempt, because it was delivered too late. */
export function expired(running: JobRecord, failure: RunFailure, now: number): JobRecord {
  const record = failed(running, failure, now);
  return { ...record, ...failuresCleared(record), attempts: 0, startedAt: undefined };
}

/** The job has joined the failed jobs. */
export function failureSettled(record: JobRecord | null): Next {
  if (record?.failedDelivery === undefined) return undefined;
  return { ...record, failedDelivery: { ...record.failedDelivery, isUnsettled: undefined } };
}

export function discarded(running: JobRecord, now: number, end: StartEnd = {}): JobRecord {
  return {
    ...claimReleased(finished(running, 'cancelled', now), { ...end, finishedAt: now }),
    isQueued: true,
  };
}

/** The job will be delivered again. */
export function waitingAgain(
  running: JobRecord,
  verdict: Extract<Verdict, { delaySeconds: number }>,
  { outcome, error }: StartEnd,
  { freeDeferral }: Claimant['capabilities'],
  now: number,
): JobRecord {
  const { action, delaySeconds } = verdict;
  const isFree = freeDeferral || action === 'requeue' || 'needsCopy' in verdict;
  const isSpent = action === 'retry' || !isFree;
  const end = { outcome, error, finishedAt: now };
  return {
    ...running,
    state: 'waiting',
    claimMs: undefined,
    delaySeconds: action === 'park' ? undefined : delaySeconds,
    worker: undefined,
    ...(action === 'retry' ? startFailed(running, end) : startEnded(running, end)),
    attempts: action === 'park' ? 0 : running.attempts - (isSpent ? 0 : 1),
    error: action === 'retry' || action === 'postpone' ? error : running.error,
  };
}

// Cancellation. Other features reach these transitions only through `cancellation.ts`.

/** Cancels a job that may still be in its queue. */
export function cancelled(record: JobRecord, view: StatusView, now: number): JobRecord {
  return { ...withClaimLeft(finished(record, 'cancelled', now), view), isQueued: true };
}

/** A job with steps is left alone, because more than its status must learn of a cancellation. */
export function cancelledUnlessEnded(record: JobRecord | undefined, view: StatusView, now: number): Next {
  if (record === undefined || isFinished(record.state) || hasBegunSteps(record)) return undefined;
  return cancelled(record, view, now);
}

/** Only the run that the caller has seen is kept from committing `complete()`, so a later one must not be cancelled. */
export function cancelledInRun(
  view: StatusView,
  { run, resumedAt }: JobRecord,
  isSuspended: true | undefined,
  now: number,
): Next {
  const { value: record } = view;
  if (record === null || isFinished(record.state)) return undefined;
  const isSameRun = record.run === run && record.resumedAt === resumedAt;
  return isSameRun ? { ...cancelled(record, view, now), isSuspended } : undefined;
}

/** A worker drops the message of a member. A member with steps may have another. */
export function cancelledWithBatch(record: JobRecord, view: StatusView, body: JobBody, now: number): Next {
  if (record.state === 'succeeded' || record.state === 'cancelled') return undefined;
  return { ...cancelled(record, view, now), isQueued: body.steps && true };
}

/** A broker has deleted the only copy of the job, so no worker can undo its steps. */
export function cancelledByPurge(record: JobRecord | null, view: StatusView, now: number): Next {
  if (record === null || isFinished(record.state)) return undefined;
  return { ...cancelled(record, view, now), timeline: record.stepsSeconds ? [] : undefined };
}

/** A later job has replaced one that is running. */
export function replaced(record: JobRecord | null, view: StatusView): Next {
  if (record === null || record.isReplaced || isFinished(record.state)) return undefined;
  return { ...withClaimLeft(record, view), isReplaced: true };
}

/** A cancelled job has undone its steps. */
export function undone(record: JobRecord | null, view: StatusView, timeline: Timeline): Next {
  return record && isUndoing(record) ? { ...withClaimLeft(record, view), timeline } : undefined;
}

/** Nothing was left to undo. The last run may no longer report on the job. */
export function undoneWithoutWorker(view: StatusView, timeline: Timeline): Next {
  return undone(view.value && { ...view.value, run: undefined }, view, timeline);
}

/** A cancelled job has left its queue, so its retention starts. */
export function dequeued(record: JobRecord | null, view: StatusView, job?: Message): Next {
  if (record === null || stageOfStatus(record) !== 'dequeuing') return undefined;
  if (isErased(record)) return { ...record, isQueued: undefined };
  return {
    ...withClaimLeft(withCopyFacts(record, job), view),
    isQueued: undefined,
    args: job && keptArgs(job.body),
  };
}

/** Cancels a job without begun steps, in the commit that removes its message. */
export function removedFromQueue(waiting: JobRecord, job: Message, now: number): JobRecord {
  return {
    ...finished(withCopyFacts(waiting, job), 'cancelled', now),
    claimMs: undefined,
    args: keptArgs(job.body),
  };
}

// The later links of a chain

export function forgetting(record: JobRecord): Next {
  return stageOfStatus(record) === 'waiting' ? { ...record, isForgetting: true } : undefined;
}

/** The earlier link is retried instead. */
export function notForgotten(record: JobRecord): Next {
  return record.isForgetting && { ...record, isForgetting: undefined };
}

/** An earlier link has ended, and will never store this one. */
export function neverStored(record: JobRecord, now: number): Next {
  if (record.isQueued) return { ...record, isQueued: undefined };
  return record.state === 'waiting' ? finished(record, 'cancelled', now) : undefined;
}

// Retries

/** Whether the job has failed again since the failed job with this serial. That failure must still stop a redelivery. */
export function hasFailedSince(record: JobRecord | null, serial: number): boolean {
  return (record?.failedDelivery?.serial ?? 0) > serial;
}

/** An operator is about to put the failed job with this serial back in its queue. */
export function retryAnnounced(record: JobRecord | null, serial: number): Next {
  if (record?.failedDelivery === undefined || hasFailedSince(record, serial)) return undefined;
  return { ...record, failedDelivery: undefined };
}

/** An operator has retried a job, whose record was `before` then. A worker may have changed it since. */
export function retried(record: JobRecord | null, before: JobRecord | null, fresh: JobRecord): Next {
  if (!isSameEnd(record, before)) return undefined;
  if (record === null) return { ...fresh, starts: FORGOTTEN_STARTS };
  const { log, metadata, group } = record;
  return { ...fresh, ...startAbandoned(record), log, metadata, group };
}

/** A retried job may not run. The retry has marked it as waiting, or is about to. The new time of its end prevents that. */
export function failedAgain(
  record: JobRecord,
  view: StatusView,
  { error, attempts }: Pick<JobRecord, 'error' | 'attempts'>,
  now: number,
): Next {
  const isRetried =
    view.value === null || stateIn(view) === 'waiting' || stageOfStatus(record) === 'retryable';
  return isRetried ? { ...finished(record, 'failed', now), error, attempts, run: undefined } : undefined;
}

/** A retried parent continues with its child. */
export function resumed(record: JobRecord | null, fresh: JobRecord): JobRecord {
  const pushedAt = Math.max(fresh.pushedAt, (record?.pushedAt ?? 0) + 1);
  const earlier = record === null ? { starts: FORGOTTEN_STARTS } : startAbandoned(record);
  return { ...fresh, ...earlier, log: record?.log, pushedAt, resumedAt: pushedAt };
}

/** An operator retries only the undos of a job that has ended. A failed child can still resume with its parent. */
export function undoingAgain(record: JobRecord, now: number): JobRecord {
  return {
    ...finished(record, 'cancelled', now),
    ...(record.state === 'failed' && record.parent !== undefined && { isSuspended: true }),
    ...startAbandoned(record),
    startedAt: record.startedAt ?? record.pushedAt,
    isQueued: true,
    run: undefined,
    claimMs: undefined,
    timeline: undefined,
    failedDelivery: undefined,
    resumedAt: undefined,
  };
}

// Other changes outside a worker

/** A waiting job gets a new delay, which its status must outlive. */
export function rescheduled(record: JobRecord | null, delaySeconds: number): Next {
  return record?.state === 'waiting' ? { ...record, delaySeconds } : undefined;
}

/** The backend has rejected the push. */
export function rejected(record: JobRecord, error: StoredError, now: number): Next {
  return record.state === 'waiting' ? { ...finished(record, 'failed', now), error } : undefined;
}

export function endedOutside(
  record: JobRecord,
  view: StatusView,
  job: QueuedJob,
  { state, error }: Pick<JobEnd, 'state'> & Pick<JobRecord, 'error'>,
  now: number,
): Next {
  if (record.state === 'succeeded') return undefined;
  const unclaimed = { ...record, run: undefined, claimMs: undefined, isQueued: undefined };
  // The commit of `complete()` decides, whatever the record says.
  const { completed } = job.body;
  if (completed) return { ...finished(unclaimed, 'succeeded', now), ...completed, error: undefined };
  // A job that is claimed belongs to a worker, and this delivery is stale or a duplicate.
  if (record.state === 'cancelled' || claimLeftMs(view) > 0) return undefined;
  // A job that its backend has rejected is not among the failed jobs, so only the history can show it.
  const isTemporary = job.handle === null ? undefined : record.isTemporary;
  return {
    ...finished(unclaimed, state, now),
    ...startedOutside(record, job.handle !== null),
    attempts: job.attempts,
    error,
    isTemporary,
  };
}

/** The journal of a failed job is about to be deleted, because nothing can retry the job. */
export function stepsExpired(record: JobRecord | null, timeline: Timeline): Next {
  if (record?.state !== 'failed') return undefined;
  return { ...record, timeline: isDeletedError(record.error) ? [] : timeline };
}

/** An operator deletes a failed job. What keeps a redelivery from running it stays, and so does its metadata. */
export function withoutData(record: JobRecord | null): Next {
  if (record?.state !== 'failed' || isDeletedError(record.error)) return undefined;
  return {
    ...record,
    ...startsWithoutErrors(record),
    error: DELETED_ERROR,
    exactError: undefined,
    args: undefined,
    result: undefined,
    exactResult: undefined,
    progress: undefined,
    log: undefined,
    runningSteps: undefined,
    timeline: record.timeline && [],
  };
}

export function withTimeline(record: JobRecord, timeline: Timeline): JobRecord {
  return { ...record, timeline };
}

/**
 * An erasure leaves a temporary status without a name, which no caller sees. It keeps a late message or a frozen worker from
 * starting the job. Returns undefined while the job can still run.
 */
export function erased(view: StatusView, queue: string, now: number): Next {
  const { value: record } = view;
  if (isActive(view) || (record !== null && isErased(record))) return undefined;
  const { state, finishedAt = now, isQueued } = record ?? {};
  const end = { state: state === 'succeeded' ? state : 'cancelled', finishedAt, isQueued } as const;
  return { ...end, name: '', queue, attempts: 0, pushedAt: finishedAt, isTemporary: true };
}

export function isErased({ name }: JobRecord): boolean {
  return name === '';
}

/** Stands for a status that the history has dropped. */
export function restored(
  fresh: JobRecord,
  end: Pick<JobRecord, 'state' | 'finishedAt' | 'isSuspended'>,
): JobRecord {
  return { ...fresh, ...end, starts: FORGOTTEN_STARTS };
}

/** What a redelivery needs of an outcome that has left the history. Only a flow or a parent reads the result. */
export function remembered(ended: JobRecord): JobRecord {
  const isResultRead = ended.batch !== undefined || ended.parent !== undefined;
  return {
    ...ended,
    ...(!isResultRead && { result: undefined, exactResult: undefined }),
    isTemporary: true,
    args: undefined,
    log: undefined,
    progress: undefined,
    timeline: ended.timeline && [],
  };
}

function finished(record: JobRecord, state: FinishedJobState, finishedAt: number): JobRecord {
  return { ...record, state, finishedAt };
}

/** Prepares a record for a write that must not prolong its claim. */
function withClaimLeft(record: JobRecord, view: StatusView): JobRecord {
  const claimMs = claimLeftMs(view) || undefined;
  // A job that still reads as running gets its failed attempt from the next delivery.
  const endsStart = claimMs === undefined && record.claimMs !== undefined && record.state !== 'running';
  return { ...record, ...(endsStart && startAbandoned(record)), claimMs };
}
