// How the status of a job changes. Nothing here does I/O. A function returns undefined to leave the record as it is.
import type { Capabilities, JobBody, QueuedJob } from '../../contract/index.js';
import type { JobEnd, Verdict } from '../../queue/index.js';
import { failuresAfter, keptArgs, STALLED } from './job-details.js';
import {
  claimLeftMs,
  type FinishedJobState,
  isFinished,
  isOutdated,
  isSameEnd,
  isUndoing,
  type JobRecord,
  lacksSteps,
  stateIn,
  type StatusView,
} from './job-record.js';
import { type FailedDelivery, repeatedFailure } from './recorded-failure.js';

type StoredError = NonNullable<JobRecord['error']>;

/** A run that asks for a job. `fresh` is the record of that job before its first delivery. */
export interface Claimant {
  readonly job: QueuedJob;
  readonly fresh: JobRecord;
  readonly run: string;
  readonly claimMs: number;
  readonly worker: string;
  readonly capabilities: Capabilities;
}

export interface DeliveryFacts {
  /** The status, or else the outcome that the history has dropped. */
  readonly found: JobRecord | null;
  /** This is a second message of a job that is still among the failed jobs. */
  readonly isCopyOfFailed: boolean;
  /** The lease has ended, so another worker may have finished the job, and the history may have dropped it. */
  readonly isStale: boolean;
}

/** Gives a job to a run, unless it has ended or another run has it. A dropped outcome is restored. */
export function afterDelivery(
  { found, isCopyOfFailed, isStale }: DeliveryFacts,
  view: StatusView,
  claimant: Claimant,
): JobRecord | undefined {
  if (found === null && isStale) return undefined;
  // A stale delivery could not put its message back, so the job would seem to wait forever.
  const staysFailed = found?.state === 'failed' && (isCopyOfFailed || isStale);
  const taken = staysFailed ? undefined : claimed(found, view, claimant);
  return taken ?? (view.value === null ? (found ?? undefined) : undefined);
}

function claimed(found: JobRecord | null, view: StatusView, claimant: Claimant): JobRecord | undefined {
  const { job, fresh, run, claimMs, capabilities } = claimant;
  const { completed, steps } = job.body;
  if (claimLeftMs(view) > 0 || isOutdated(job.body, found)) return undefined;
  if (lacksSteps(job.body, found)) return undefined;
  if (found && isUndoing(found)) return { ...found, run, claimMs };
  const isCancelled = found?.state === 'cancelled' && completed === undefined;
  if (found?.state === 'succeeded' || isCancelled || found?.run === run) return undefined;
  if (found?.state === 'failed' && repeatedFailure(job, found, capabilities)) return undefined;
  if (found?.isReplaced && found.state !== 'failed' && completed === undefined) return cancelled(found, view);
  return {
    ...fresh,
    // A completed job only records the end of an earlier attempt, and a replay skips the steps that reported the progress.
    progress: (completed ?? steps) && found?.progress,
    state: 'running',
    attempts: completed?.attempts ?? attemptAfter(found, claimant),
    startedAt: (completed && found?.startedAt) ?? Date.now(),
    error: found?.state === 'failed' ? undefined : found?.error,
    run,
    claimMs,
    worker: (completed && found?.worker) ?? claimant.worker,
    failures: found?.state === 'running' && !completed ? failuresAfter(found, STALLED) : found?.failures,
    log: found?.log,
    ...(found?.resumedAt && { resumedAt: found.resumedAt }),
    ...(found?.isFailing && found.state !== 'failed' && { isFailing: true }),
  };
}

/** The record also counts the attempts of a duplicate message, and crashes that the backend does not count. */
function attemptAfter(record: JobRecord | null, { job: { attempts }, capabilities }: Claimant): number {
  // An operator's retry starts to count again, which only the message shows.
  if (record === null || record.state === 'failed') return attempts;
  // Without `freeDeferral`, the backend counts even a delivery that was requeued without running.
  return Math.max(record.attempts + 1, capabilities.freeDeferral ? attempts : 0);
}

export function succeeded(
  running: JobRecord,
  { result, exactResult, error }: Pick<JobRecord, 'result' | 'exactResult' | 'error'>,
  args: JobRecord['args'],
): JobRecord {
  return {
    ...running,
    state: 'succeeded',
    finishedAt: Date.now(),
    claimMs: undefined,
    result,
    exactResult,
    error,
    args,
  };
}

export function failed(
  running: JobRecord,
  error: StoredError,
  delivery: FailedDelivery,
  args: JobRecord['args'],
): JobRecord {
  return {
    ...finished(running, 'failed'),
    claimMs: undefined,
    error,
    args,
    worker: undefined,
    failures: failuresAfter(running, error, Date.now()),
    failedDelivery: { ...delivery, isUnsettled: true },
  };
}

/** The job has joined the failed jobs. */
export function failureSettled(record: JobRecord | null): JobRecord | undefined {
  return (
    record?.failedDelivery && {
      ...record,
      failedDelivery: { ...record.failedDelivery, isUnsettled: undefined },
    }
  );
}

export function discarded(running: JobRecord): JobRecord {
  return { ...finished(running, 'cancelled'), claimMs: undefined, isQueued: true };
}

/** The job will be delivered again. `error` is set if that is because of a failure. */
export function waitingAgain(
  running: JobRecord,
  { action, delaySeconds }: Extract<Verdict, { delaySeconds: number }>,
  error: StoredError | undefined,
  { freeDeferral }: Capabilities,
): JobRecord {
  const isSpent = action === 'retry' || (action !== 'requeue' && !freeDeferral);
  return {
    ...running,
    state: 'waiting',
    claimMs: undefined,
    delaySeconds: action === 'park' ? undefined : delaySeconds,
    worker: undefined,
    failures: action === 'retry' && error ? failuresAfter(running, error, Date.now()) : running.failures,
    attempts: action === 'park' ? 0 : running.attempts - (isSpent ? 0 : 1),
    error: error ?? running.error,
  };
}

/** Cancels a job that may still be in its queue. */
export function cancelled(record: JobRecord, view: StatusView): JobRecord {
  return { ...withClaimLeft(finished(record, 'cancelled'), view), isQueued: true };
}

/** A cancelled job has undone its steps. */
export function undone(
  record: JobRecord | null,
  view: StatusView,
  timeline: JobRecord['timeline'],
): JobRecord | undefined {
  return record && isUndoing(record) ? { ...withClaimLeft(record, view), timeline } : undefined;
}

/** An earlier link of the job's chain has ended, and will never store it. */
export function neverStored(record: JobRecord): JobRecord | undefined {
  if (record.isQueued) return { ...record, isQueued: undefined };
  return record.state === 'waiting' ? finished(record, 'cancelled') : undefined;
}

export function rejected(record: JobRecord, error: StoredError): JobRecord | undefined {
  return record.state === 'waiting' ? { ...finished(record, 'failed'), error } : undefined;
}

/** An operator has retried a job, whose record was `before` then. A worker may have changed it since. */
export function retried(
  record: JobRecord | null,
  before: JobRecord | null,
  fresh: JobRecord,
): JobRecord | undefined {
  if (!isSameEnd(record, before)) return undefined;
  if (record === null) return fresh;
  const { failures, log, metadata, group } = record;
  return { ...fresh, failures, log, metadata, group };
}

/** A retried parent continues with its child. */
export function resumed(record: JobRecord | null, fresh: JobRecord): JobRecord {
  const pushedAt = Math.max(fresh.pushedAt, (record?.pushedAt ?? 0) + 1);
  return { ...fresh, failures: record?.failures, log: record?.log, pushedAt, resumedAt: pushedAt };
}

/** An operator retries only the undos of a job that has ended. A failed child can still resume with its parent. */
export function undoingAgain(record: JobRecord): JobRecord {
  return {
    ...finished(record, 'cancelled'),
    ...(record.state === 'failed' && record.parent !== undefined && { isSuspended: true }),
    startedAt: record.startedAt ?? record.pushedAt,
    isQueued: true,
    run: undefined,
    claimMs: undefined,
    timeline: undefined,
    failedDelivery: undefined,
    resumedAt: undefined,
  };
}

/** A retried job may not run. The retry has marked it as waiting, or is about to. The new time of its end prevents that. */
export function failedAgain(
  record: JobRecord,
  view: StatusView,
  { error, attempts }: Pick<JobRecord, 'error' | 'attempts'>,
): JobRecord | undefined {
  const isRetried =
    (stateIn(view) ?? 'waiting') === 'waiting' || (record.state === 'failed' && !record.failedDelivery);
  return isRetried ? { ...finished(record, 'failed'), error, attempts, run: undefined } : undefined;
}

/** A later job has replaced one that is running. */
export function replaced(record: JobRecord | null, view: StatusView): JobRecord | undefined {
  if (record === null || record.isReplaced || isFinished(record.state)) return undefined;
  return { ...withClaimLeft(record, view), isReplaced: true };
}

/** A cancelled job has left its queue, so its retention starts. */
export function dequeued(record: JobRecord | null, view: StatusView, body?: JobBody): JobRecord | undefined {
  if (!record?.isQueued || isUndoing(record)) return undefined;
  return { ...withClaimLeft(record, view), isQueued: undefined, args: body && keptArgs(body) };
}

/** The job has ended without a worker. */
export function endedOutside(
  record: JobRecord,
  view: StatusView,
  job: QueuedJob,
  state: JobEnd['state'],
  error?: StoredError,
): JobRecord | undefined {
  if (record.state === 'succeeded') return undefined;
  const unclaimed = { ...record, run: undefined, claimMs: undefined, isQueued: undefined };
  // The commit of `complete()` decides, whatever the record says.
  const { completed } = job.body;
  if (completed !== undefined) return { ...finished(unclaimed, 'succeeded'), ...completed, error: undefined };
  // A job that is claimed belongs to a worker, and this delivery is stale or a duplicate.
  if (record.state === 'cancelled' || claimLeftMs(view) > 0) return undefined;
  // A job that its backend has rejected is not among the failed jobs, so only the history can show it.
  const isTemporary = job.handle === null ? undefined : record.isTemporary;
  return { ...finished(unclaimed, state), attempts: job.attempts, error, isTemporary };
}

/** What a redelivery needs of an outcome that has left the history. Only a flow or a parent reads the result. */
export function remembered(ended: JobRecord): JobRecord {
  const result = (ended.batch ?? ended.parent) === undefined && { result: undefined, exactResult: undefined };
  return {
    ...ended,
    ...result,
    isTemporary: true,
    args: undefined,
    log: undefined,
    progress: undefined,
    timeline: ended.timeline && [],
  };
}

function finished(record: JobRecord, state: FinishedJobState): JobRecord {
  return { ...record, state, finishedAt: Date.now() };
}

/** Prepares a record for a write that must not prolong its claim. */
function withClaimLeft(record: JobRecord, view: StatusView): JobRecord {
  return { ...record, claimMs: claimLeftMs(view) || undefined };
}
