// The starts of a tracked job. Each is stored in one place of its status:
//
// | Start                            | Place                                                                |
// | -------------------------------- | -------------------------------------------------------------------- |
// | The running or successful one    | The status's own fields, so a job that succeeds at once has no list  |
// | One of the last ten that failed  | `failures`. `starts` has its index there.                            |
// | Any other                        | `starts`                                                             |
//
// A status in which version 0.4.0 recorded the last start or retry has `failures`, but neither `starts` nor `appVersion`.
import { storable } from '../../queue/index.js';
import {
  claimLeftMs,
  redeliveryTime,
  type JobRecord,
  type JobStatus,
  type StartOutcome,
  type StatusView,
  type StoredStart,
  type StoredStarts,
} from './job-record.js';

const MAX_STARTS = 20;
const MAX_FAILURES = 10;
const MAX_FAILURE_LENGTH = 1_000;
/** Every poll of a running job reads its record, so the errors outside `failures` are shorter. */
const MAX_REASON_LENGTH = 200;

/** The error of an attempt whose claim expired. */
const STALLED = {
  name: 'Stalled',
  message: 'The lease expired before the worker reported an outcome.',
} as const;

/** One start of a tracked job. Unlike an attempt, it also counts if the job was deferred, parked or requeued. */
export interface JobStart {
  /** Several starts can belong to one attempt. */
  readonly attempt: number;
  readonly worker: string | null;
  readonly appVersion: string | null;
  readonly startedAt: Date;
  /** Null unless its worker has reported the end. */
  readonly finishedAt: Date | null;
  readonly outcome: StartOutcome;
  readonly error: JobStatus['error'];
}

/** The last 20 starts of a tracked job. */
export interface JobStartHistory {
  /** Oldest first. */
  readonly starts: readonly JobStart[];
  /** How many earlier starts were not kept. */
  readonly dropped: number;
  /** Further starts may be missing, because they were not recorded, or their record was erased. */
  readonly mayHaveGaps: boolean;
}

export type StartEnd = Pick<StoredStart, 'outcome' | 'finishedAt' | 'error'>;

/** These two fields must be written together. */
interface StartFields extends Pick<JobRecord, 'failures'> {
  readonly starts: StoredStarts;
}

/** Returns the latest recorded start of a job in any state, or null if it has none. */
export function lastStartOf(record: JobRecord): Omit<JobStart, 'outcome' | 'error'> | null {
  const last = hasOpenStart(record) ? openStart(record, false) : endedStarts(record).at(-1);
  // Version 0.4.0 left only the time of a start that was requeued, and an earlier failure must not stand for that.
  const isOutdated =
    record.starts === undefined && record.startedAt !== undefined && record.startedAt !== last?.startedAt;
  return last === undefined || isOutdated ? null : shown(last, record);
}

/** Whether a job's message waits in its queue for a backoff or a deferral. A job that parks has a delay too, but no message. */
export function hasDelayedMessage(view: StatusView): boolean {
  const { value: record, now } = view;
  return record !== null && redeliveryTime(view) > now && endedStarts(record).at(-1)?.outcome !== 'parked';
}

export function startHistoryOf(record: JobRecord, view: StatusView): JobStartHistory {
  const all = endedStarts(record);
  if (hasOpenStart(record)) all.push(openStart(record, claimLeftMs(view) > 0));
  return {
    starts: all.slice(-MAX_STARTS).map((start) => shown(start, record)),
    dropped: droppedOf(record, all),
    mayHaveGaps: mayHaveGaps(record),
  };
}

/** Ends the latest start, unless that has happened. Without an outcome, the job never ran, and the start is left out. */
export function startEnded(record: JobRecord, end: StartEnd): StartFields {
  const added = hasOpenStart(record) && end.outcome !== undefined ? [latestStart(record, end)] : [];
  return fieldsOf(record, added, record.failures);
}

/** Like `startEnded()`, for a start that counts as a failed attempt. */
export function startFailed(record: JobRecord, end: StartEnd): StartFields {
  const start = shortened(latestStart(record, end), MAX_FAILURE_LENGTH);
  return fieldsOf(record, [start], [...(record.failures ?? []), start].slice(-MAX_FAILURES));
}

/** Ends a start whose worker can no longer report on it. */
export function startAbandoned(record: JobRecord): StartFields {
  return startEnded(record, openStart(record, false));
}

/** A run that only undoes steps leaves the status's own fields alone, so it is listed at once. */
export function undoStarted(record: JobRecord, start: StoredStart): StartFields {
  return fieldsOf({ ...record, ...startAbandoned(record) }, [start], record.failures);
}

/** Keeps the starts of a job that no longer counts any attempt. */
export function failuresCleared(record: JobRecord): StartFields {
  return fieldsOf(record, [], undefined);
}

export function startsWithoutErrors({ failures, starts }: JobRecord): Pick<JobRecord, 'failures' | 'starts'> {
  const withoutError = (start: StoredStart): StoredStart => ({ ...start, error: undefined });
  const ended = starts?.ended.map((entry) => (typeof entry === 'number' ? entry : withoutError(entry))) ?? [];
  return { failures: failures?.map(withoutError), starts: starts && { ...starts, ended } };
}

/** What a new start keeps of the earlier ones. `hasGap` says that the backend has counted more attempts than the status. */
export function earlierStarts(before: JobRecord, hasGap: boolean): Partial<StartFields> {
  const isFirst = before.startedAt === undefined && before.starts === undefined && !mayHaveGaps(before);
  if (isFirst && !hasGap) return {};
  const { starts, failures } =
    before.state === 'running'
      ? startFailed(before, { outcome: 'lease-lost', error: STALLED })
      : startAbandoned(before);
  return { failures, starts: { ...starts, hasLatest: undefined, mayHaveGaps: hasGap || starts.mayHaveGaps } };
}

/** A job has ended outside a worker, where no start is recorded. */
export function startedOutside(record: JobRecord, isDelivered: boolean): StartFields {
  const { starts, failures } = startAbandoned(record);
  return { failures, starts: { ...starts, mayHaveGaps: isDelivered || starts.mayHaveGaps } };
}

/** The starts of a job whose status has left the history. */
export const FORGOTTEN_STARTS: StoredStarts = { ended: [], mayHaveGaps: true };

function fieldsOf(
  record: JobRecord,
  added: readonly StoredStart[],
  failures: JobRecord['failures'],
): StartFields {
  const all = [...endedStarts(record), ...added];
  const ended = all
    .slice(-MAX_STARTS)
    .map((start) =>
      failures?.includes(start) ? failures.indexOf(start) : shortened(start, MAX_REASON_LENGTH),
    );
  const dropped = droppedOf(record, all) || undefined;
  return {
    failures,
    starts: { ended, dropped, hasLatest: true, mayHaveGaps: mayHaveGaps(record) || undefined },
  };
}

function endedStarts({ starts, failures = [] }: JobRecord): StoredStart[] {
  if (starts === undefined) return [...failures];
  return starts.ended.flatMap((entry) => (typeof entry === 'number' ? (failures[entry] ?? []) : entry));
}

function droppedOf({ starts }: JobRecord, all: readonly StoredStart[]): number {
  return (starts?.dropped ?? 0) + Math.max(all.length - MAX_STARTS, 0);
}

function mayHaveGaps({ starts, startedAt, appVersion, failures, resumedAt, attempts }: JobRecord): boolean {
  if (starts !== undefined) return starts.mayHaveGaps === true;
  const hasUnknownStart = (startedAt !== undefined || attempts > 0) && appVersion === undefined;
  const wasErased = failures !== undefined || resumedAt !== undefined;
  return hasUnknownStart || wasErased;
}

function hasOpenStart({ worker, starts }: JobRecord): boolean {
  return worker !== undefined && !starts?.hasLatest;
}

/** The start that only the status's own fields describe. */
function openStart(record: JobRecord, isClaimed: boolean): StoredStart {
  const { state, finishedAt, claimMs } = record;
  if (isClaimed) return latestStart(record, { outcome: 'running' });
  if (state === 'succeeded') return latestStart(record, { outcome: 'succeeded', finishedAt });
  // Version 0.4.0 removed a claim without recording how its run had ended.
  if (state !== 'running' && claimMs === undefined) return latestStart(record, { outcome: 'unknown' });
  return latestStart(record, { outcome: 'lease-lost', error: STALLED });
}

function latestStart({ attempts, worker, appVersion, startedAt }: JobRecord, end: StartEnd): StoredStart {
  return { attempts, worker, appVersion: appVersion ?? undefined, startedAt, ...end };
}

function shortened(start: StoredStart, maxLength: number): StoredStart {
  const { error } = start;
  return error
    ? { ...start, error: { name: error.name, message: storable(error.message, maxLength) } }
    : start;
}

function shown(start: StoredStart, { pushedAt }: JobRecord): JobStart {
  // Version 0.4.0 stored no outcome, and its error for an expired claim guessed at a crash.
  const isOldStall = start.outcome === undefined && start.finishedAt === undefined;
  return {
    attempt: start.attempts,
    worker: start.worker ?? null,
    appVersion: start.appVersion ?? null,
    startedAt: new Date(start.startedAt ?? pushedAt),
    finishedAt: start.finishedAt === undefined ? null : new Date(start.finishedAt),
    outcome: start.outcome ?? (isOldStall ? 'lease-lost' : 'failed'),
    error: isOldStall ? STALLED : (start.error ?? null),
  };
}
