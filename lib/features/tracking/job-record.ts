import type { ChainStep, JobBody, StoredResult, Tracking, WireValue } from '../../contract/index.js';
import type { StateView } from '../../state/index.js';

/** The states in which a tracked job has ended. A `failed` job runs again if an operator retries it. */
export type FinishedJobState = 'succeeded' | 'failed' | 'cancelled';

/** The state of a tracked job. `waiting` includes a delay, the backoff before a retry, and a later step of a chain. */
export type TrackedJobState = 'waiting' | 'running' | FinishedJobState;

export const FINISHED_STATES = ['succeeded', 'failed', 'cancelled'] as const;

/**
 * What is known about a tracked job. It has none of the job's arguments. Each time is from the clock of the process that
 * recorded it.
 *
 * @publicApi
 */
export interface JobStatus<Result = unknown> {
  readonly id: string;
  /** The job's name. */
  readonly name: string;
  readonly queue: string;
  readonly state: TrackedJobState;
  /** How many attempts have started. */
  readonly attempts: number;
  /** The last value that the latest attempt passed to `delivery.progress()`, or null. */
  readonly progress: WireValue;
  /**
   * What `handle()` returned, as redacted JSON for display: a date, a bigint or a buffer is a string here, whatever its
   * type says. `result()` returns the exact value. It is undefined unless the job succeeded.
   */
  readonly result: Result | undefined;
  /** Why the previous or last attempt failed. If the job succeeded, it says why the result could not be stored. */
  readonly error: { readonly name: string; readonly message: string } | null;
  readonly pushedAt: Date;
  /** When the latest attempt started. */
  readonly startedAt: Date | null;
  readonly finishedAt: Date | null;
}

/** The stored form of a status, as JSON. Times are milliseconds since 1970. */
export interface JobRecord extends Tracking, StoredResult {
  readonly state: TrackedJobState;
  readonly name: string;
  readonly queue: string;
  readonly attempts: number;
  readonly pushedAt: number;
  readonly startedAt?: number | undefined;
  readonly finishedAt?: number | undefined;
  readonly progress?: WireValue | undefined;
  readonly error?: JobStatus['error'] | undefined;
  /** How long the job is delayed. The record must outlive that. */
  readonly delaySeconds?: number | undefined;
  /** Identifies the run that claimed the job last. Only that run may report on it. */
  readonly run?: string | undefined;
  /** While the job is running, its claim lasts this long after each write of the record. */
  readonly claimMs?: number | undefined;
  /** The job is cancelled, but may still be in its queue. Only this record keeps it from running, so it must be kept. */
  readonly isQueued?: true | undefined;
}

/** A tracked job, with the record that it has before its first delivery. */
export interface NewRecord {
  readonly id: string;
  readonly record: JobRecord;
}

export function isFinished(state: TrackedJobState): state is FinishedJobState {
  return state !== 'waiting' && state !== 'running';
}

/** Returns how long the claim on a job still lasts, by the store's clock. It is 0 if there is none. */
export function claimLeftMs(record: JobRecord | null, view: StateView): number {
  if (record?.state !== 'running' || view.record === null) return 0;
  return Math.max(view.record.updatedAt + (record.claimMs ?? 0) - view.now, 0);
}

/** It has every field, because a spread that adds a field is many times slower than one that replaces it. */
export function waitingRecord(
  job: Pick<JobBody, 'class' | 'pushedAt' | 'track'>,
  queue: string,
  delaySeconds = 0,
): JobRecord {
  return {
    state: 'waiting',
    name: job.class,
    queue,
    attempts: 0,
    pushedAt: Date.parse(job.pushedAt),
    retentionSeconds: job.track?.retentionSeconds,
    delaySeconds: delaySeconds || undefined,
    startedAt: undefined,
    finishedAt: undefined,
    progress: undefined,
    result: undefined,
    exactResult: undefined,
    error: undefined,
    run: undefined,
    claimMs: undefined,
  };
}

/** Returns the tracked ones of jobs that run one after another. Each waits for the delays of those before it too. */
export function recordsOfSteps(
  steps: readonly Pick<ChainStep, 'id' | 'class' | 'queue' | 'delaySeconds' | 'track'>[],
  pushedAt: string,
): NewRecord[] {
  let delaySeconds = 0;
  return steps.flatMap((step) => {
    delaySeconds += step.delaySeconds;
    if (step.track === undefined) return [];
    return { id: step.id, record: waitingRecord({ ...step, pushedAt }, step.queue, delaySeconds) };
  });
}

export function finished(record: JobRecord, state: FinishedJobState): JobRecord {
  return { ...record, state, finishedAt: Date.now() };
}

/** A record that something else has overwritten counts as absent, so that it cannot block its job. */
export function parseRecord(value: string | undefined): JobRecord | null {
  // A claim's first guess is empty, and an exception for every job would be slow.
  if (value === undefined || value === '') return null;
  try {
    const record = JSON.parse(value) as JobRecord;
    return typeof record.state === 'string' && Number.isInteger(record.attempts) ? record : null;
  } catch {
    return null;
  }
}

export function statusOf<Result>(id: string, record: JobRecord): JobStatus<Result> {
  const { name, queue, state, attempts, progress = null, error = null, startedAt, finishedAt } = record;
  return {
    id,
    name,
    queue,
    state,
    attempts,
    progress,
    result: record.result as Result | undefined,
    error,
    pushedAt: new Date(record.pushedAt),
    startedAt: startedAt === undefined ? null : new Date(startedAt),
    finishedAt: finishedAt === undefined ? null : new Date(finishedAt),
  };
}
