// The record of a job whose journal is kept although the job does not go on. It lists the job's owed undos, and is the timer
// that deletes the journal in the end. Nothing here does I/O. A transition returns undefined to leave the record as it is.
//
// | Stage    | The job                                               | Transitions, and the stage that each leads to        |
// | -------- | ----------------------------------------------------- | ---------------------------------------------------- |
// | stuck    | is still undoing its steps, but one undo is stuck     | noted: any stage, or no record once nothing is stuck |
// | owing    | has ended, and owes undos. The record has a copy      | retryAccepted: retrying. noted: any stage            |
// | retrying | owes undos, and their retry has yet to wake it        | retryStarted: owing                                  |
// | kept     | owes nothing, but it or its parent can yet be retried | noted: any stage                                     |
//
// `unlisted()`, `withoutBatch()`, `dueNow()` and `checkedAgainLater()` keep the stage. The record is deleted with the journal.
import * as v from 'valibot';
import {
  type JobTemplate,
  type RecordType,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { retentionStartOf } from './horizon.js';
import { expiryAfter, type Journal } from './journal.js';
import { templateFrom } from './run-record.js';
import type { ShownStep } from './stored-step.js';
import { shownOf } from './timeline.js';

export const STOPPED_PREFIX = timerPrefix('steps-stopped');
/** The group of the jobs that owe undos. */
export const OWING = 'steps:owing';

const DAY_MS = 86_400_000;
const MAX_LISTED_UNDOS = 10;

/** Times are on the store's clock. */
export interface StoppedJob {
  /** How the job has ended. It is `waiting` in the stage `stuck`. */
  readonly state: 'waiting' | 'failed' | 'cancelled';
  readonly queue: string;
  readonly parent: string | undefined;
  readonly batch: string | undefined;
  readonly since: number;
  /** The job's records are kept for 30 days from this time. */
  readonly deadlineAt: number;
  readonly checkAt: number;
  /** The first of the owed undos. Only with them is the job stored too. */
  readonly undos: readonly ShownStep[];
  readonly job: JobTemplate | undefined;
  /** It has been deleted from the failed jobs. */
  readonly isUnlisted?: boolean;
  /** A retry of its undos was accepted. If the caller crashes, the timer starts it. */
  readonly isRetrying?: boolean | undefined;
}

export function stageOfStopped({
  state,
  job,
  isRetrying,
}: StoppedJob): 'stuck' | 'owing' | 'retrying' | 'kept' {
  if (job === undefined) return 'kept';
  if (isRetrying) return 'retrying';
  return state === 'waiting' ? 'stuck' : 'owing';
}

/** Whether the job may still be among the failed jobs. */
export function mayBeListed({ state, isUnlisted }: StoppedJob): boolean {
  return state === 'failed' && !isUnlisted;
}

/** Whether half of the time has passed for which the job's records outlast its deadline. */
export function expiresSoon({ deadlineAt }: StoppedJob, now: number): boolean {
  return now > (deadlineAt + expiryAfter(deadlineAt).at) / 2;
}

/** Records what a job owes according to its journal. */
export function noted(
  stored: StoppedJob | null,
  job: JobTemplate,
  journal: Pick<Journal, 'stuck' | 'owed' | 'deadlineAt'>,
  state: StoppedJob['state'],
  now: number,
): StoppedJob | null {
  const { parent, batch } = job.body;
  const undos = state === 'waiting' ? journal.stuck : journal.owed;
  if (state === 'waiting' && undos.length === 0) return null;
  const deadlineAt = Math.max(journal.deadlineAt ?? 0, now);
  return {
    state,
    queue: job.queue,
    parent: parent?.id,
    batch: batch?.index === undefined ? undefined : batch.id,
    since: stored?.since ?? now,
    deadlineAt: state === 'waiting' ? deadlineAt : retentionStartOf(job.body, deadlineAt, now),
    checkAt: now + TIMER_LEASE_MS,
    undos: undos.slice(0, MAX_LISTED_UNDOS).map(shownOf),
    job: undos.length > 0 ? templateFrom(job) : undefined,
    isRetrying: stored?.isRetrying,
  };
}

export function retryAccepted(stored: StoppedJob | null, now: number): StoppedJob | undefined {
  return stored?.job && { ...stored, isRetrying: true, checkAt: now + TIMER_LEASE_MS };
}

export function retryStarted(stored: StoppedJob | null): StoppedJob | null {
  return stored && { ...stored, isRetrying: false };
}

/** The job has left the failed jobs. */
export function unlisted(stored: StoppedJob | null, now: number): StoppedJob | null {
  return stored && { ...stored, isUnlisted: true, checkAt: now + TIMER_LEASE_MS };
}

/** The job's batch has lost its copy, so the journal need not wait for a retry of that batch. */
export function withoutBatch(stored: StoppedJob | null): StoppedJob | undefined {
  return stored?.batch === undefined ? undefined : { ...stored, batch: undefined };
}

export function dueNow(stored: StoppedJob | null, now: number): StoppedJob | null {
  return stored && { ...stored, checkAt: now };
}

/** The intervals double, up to a day. */
export function checkedAgainLater(stored: StoppedJob, deadlineAt: number, now: number): StoppedJob {
  const waitMs = Math.min(Math.max(now - stored.since, TIMER_LEASE_MS), DAY_MS);
  return { ...stored, checkAt: now + waitMs, deadlineAt };
}

export function stoppedRecordType(kind: string): RecordType<StoppedJob> {
  return {
    kind,
    prefix: STOPPED_PREFIX,
    schema: v.object({ queue: v.string(), undos: v.array(v.object({})), job: v.optional(TEMPLATE) }),
    // A debt does not expire by itself, because a worker must log its end.
    storage: ({ job, since, checkAt, deadlineAt }) => ({
      due: { at: checkAt },
      ...(job ? { listed: { group: OWING, position: since } } : { expires: expiryAfter(deadlineAt) }),
    }),
  };
}
