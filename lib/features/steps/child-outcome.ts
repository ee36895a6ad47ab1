// How a child has last ended. This record copies the outcome from the child's status, because the history may drop that status
// before the parent runs again. Nothing here does I/O. A transition returns undefined to leave the record as it is.
//
// | Stage     | The child                                 | A retry of its parent | Transitions, and the stage that each leads to |
// | --------- | ----------------------------------------- | --------------------- | --------------------------------------------- |
// | succeeded | has its result                            | keeps the result      | none                                          |
// | failed    | has failed                                | resumes it            | recorded: as it ends next. retired: retired   |
// | suspended | was cancelled because an ancestor failed  | resumes it            | the same                                      |
// | cancelled | was cancelled on request, after its start | keeps the failure     | the same                                      |
// | unstarted | was cancelled on request before its start | pushes a new child    | the same                                      |
// | retired   | must never run again                      | pushes a new child    | none                                          |
//
// When the parent is gone, `forgotten()` deletes the record, unless it must still stop a late message of the child.
import * as v from 'valibot';
import { JobCancelledException, type StoredResult, UnknownJobException } from '../../contract/index.js';
import type { RecordType } from '../../state/index.js';
import { DELETED_ERROR, isDeletedError, type JobRecord, withLastError } from '../tracking/index.js';
import { expiryAfter } from './journal.js';
import { ENDED_MS } from './run-record.js';

/** A record of version 0.3.0 has only the time, the result and the error. */
export interface ChildOutcome
  extends StoredResult, Partial<Pick<JobRecord, 'state' | 'queue' | 'isSuspended' | 'leftovers'>> {
  readonly finishedAt: number;
  readonly error:
    | (NonNullable<JobRecord['error']> & { readonly exact?: JobRecord['exactError'] })
    | null
    | undefined;
  readonly hasStarted?: boolean;
  readonly deadlineAt?: number;
  /** A message of the child may be left, so this record outlives the parent. */
  readonly mayReturn?: true;
  readonly isRetired?: true;
  /** The parent is gone, and the record only serves to stop a late message. */
  readonly isForgotten?: true;
  /** The `finishedAt` of the last failure that an operator has retried. */
  readonly retried?: number;
  /** The ancestor that takes the place of a parent that has succeeded. */
  readonly ancestor?: string;
}

export type ChildStage = 'succeeded' | 'failed' | 'suspended' | 'cancelled' | 'unstarted' | 'retired';

export const CHILD_OUTCOMES: RecordType<ChildOutcome> = {
  kind: 'steps-child',
  schema: v.object({ finishedAt: v.number() }),
  storage: ({ deadlineAt = 0, isForgotten, mayReturn }) => ({
    expires: isForgotten && !mayReturn ? { inMs: ENDED_MS } : expiryAfter(Math.max(deadlineAt, Date.now())),
  }),
};

const CANCELLED = {
  name: JobCancelledException.name,
  message: 'The child job was cancelled. If it had started, a retry of its parent does not run it again.',
};
const UNKNOWN = { name: UnknownJobException.name, message: 'The status of the child job was deleted.' };

/** `latest` may come from the child's status, which is newer than the `stored` record but knows nothing of earlier ends. */
export function stageOfChild(latest: ChildOutcome, stored: ChildOutcome | null = latest): ChildStage {
  if (hasSucceeded(latest)) return 'succeeded';
  if (isUnknownChild(latest) || stored?.isRetired) return 'retired';
  if (latest.state === 'failed' || latest.error?.name !== CANCELLED.name) return 'failed';
  // Version 0.3.0 did not record who had cancelled a child, and deleted its steps.
  if (stored !== null && stored.state === undefined) return 'unstarted';
  if (latest.isSuspended) return 'suspended';
  return latest.hasStarted || stored?.hasStarted ? 'cancelled' : 'unstarted';
}

/** A record of version 0.3.0 has no state. */
export function hasSucceeded({ state, error }: ChildOutcome): boolean {
  return state === 'succeeded' || !error;
}

/** Whether an operator has asked for a retry of the child since it last ended. */
export function hasRetryRequest({ retried, finishedAt }: ChildOutcome): boolean {
  return retried === finishedAt;
}

/** If the child was deleted from the failed jobs, only the `stored` record still has its error for the parent. */
export function outcomeIn(record: JobRecord, stored: ChildOutcome | null = null): ChildOutcome {
  const { state, queue, isSuspended, finishedAt = 0, result, exactResult } = record;
  const error =
    state === 'cancelled'
      ? { ...CANCELLED, message: withLastError(CANCELLED.message, record.error) }
      : record.error && { ...record.error, exact: record.exactError };
  return {
    state,
    queue,
    isSuspended: state === 'cancelled' ? isSuspended : undefined,
    finishedAt,
    result,
    exactResult,
    error: isDeletedError(error) && stored?.finishedAt === finishedAt ? stored.error : error,
    leftovers: record.leftovers,
    hasStarted: record.startedAt !== undefined,
  };
}

/** Stands for a child that has neither a status nor this record. */
export function unknownChild(now: number): ChildOutcome {
  return { finishedAt: now, error: UNKNOWN };
}

export function isUnknownChild({ error }: ChildOutcome): boolean {
  return error === UNKNOWN;
}

/** The child has ended with this status. A success is final. */
export function recorded(
  stored: ChildOutcome | null,
  status: JobRecord,
  parentDeadlineAt: number,
): ChildOutcome | undefined {
  if (stored?.state === 'succeeded') return undefined;
  const deadlineAt = Math.max(parentDeadlineAt, stored?.deadlineAt ?? 0);
  return {
    ...stored,
    ...outcomeIn(status, stored),
    deadlineAt,
    ...(stored?.hasStarted && { hasStarted: true }),
  };
}

/** The parent has handled the child's failure and succeeded, so an ancestor takes its place. */
export function adopted(
  stored: ChildOutcome | null,
  ancestor: string,
  deadlineAt: number,
): ChildOutcome | null {
  return stored && { ...stored, ancestor, deadlineAt };
}

export function withDeadline(stored: ChildOutcome | null, deadlineAt: number): ChildOutcome | null {
  return stored && { ...stored, deadlineAt };
}

export function withRetryRequest(stored: ChildOutcome | null): ChildOutcome | null {
  return stored && { ...stored, retried: stored.finishedAt };
}

/** A message of the child could not be deleted. */
export function expectingMessage(stored: ChildOutcome | null): ChildOutcome | null {
  return stored && { ...stored, mayReturn: true };
}

/** `latest` is null if the child is active again. */
export function retired(stored: ChildOutcome | null, latest: ChildOutcome | null): ChildOutcome | null {
  const last = stored ?? latest;
  return last && { ...latest, ...last, isRetired: true };
}

/** Retires a child that has not run. Its message can wait in a backlog for long. */
export function retiredBeforeStart(stored: ChildOutcome | null, now: number): ChildOutcome | undefined {
  if (stored !== null) return undefined;
  return {
    state: 'cancelled',
    error: UNKNOWN,
    isRetired: true,
    isForgotten: true,
    mayReturn: true,
    finishedAt: now,
  };
}

/** The child is erased. The record keeps its stage, which a parent may still read. */
export function erasedOutcome(stored: ChildOutcome | null): ChildOutcome | undefined {
  if (stored === null) return undefined;
  const error = stored.error && (stored.error.name === CANCELLED.name ? CANCELLED : DELETED_ERROR);
  return { ...stored, error, result: undefined, exactResult: undefined };
}

export function forgotten(stored: ChildOutcome | null): ChildOutcome | null {
  if (stored === null || !(stored.mayReturn || stored.isRetired)) return null;
  // No handler will read the values. They would outlive a deleted job, and keep their encryption key in use.
  const error = stored.error && { name: stored.error.name, message: UNKNOWN.message };
  return { ...stored, isForgotten: true, error, result: undefined, exactResult: undefined };
}
