import { createHash } from 'node:crypto';
import type { StateRecord } from '../../contract/index.js';
import { type StateChange, timerName } from '../../state/index.js';
import type { JobTemplate } from '../tracking/index.js';

export const DEBOUNCE = 'debounce';

/** A record is deleted after its last job. If that job never reaches a worker, the record expires with the job's status. */
const UNUSED_MS = 30 * 24 * 3_600_000;

/** The job that collects the pushes of a key. Times are milliseconds since 1970 on the store's clock. */
export interface WaitingJob {
  readonly template: JobTemplate;
  /** Identifies the push that wrote the template. */
  readonly pushId: string;
  readonly firstPushAt: number;
  readonly dueAt: number;
}

/** The stored form of one key. A job moves from `waiting` to `pending`, and then to its queue. */
export interface DebounceState {
  readonly waiting: WaitingJob | null;
  /** A job whose wait has ended, but that may not be in its queue yet. Another worker pushes it again at `retryAt`. */
  readonly pending: { readonly template: JobTemplate; readonly retryAt: number } | null;
  /** The jobs that have left `waiting` and may not have finished, oldest first. */
  readonly jobIds: readonly string[];
  /** How many jobs have left `waiting` in a row while an earlier one was unfinished. */
  readonly overtaking: number;
}

const EMPTY: DebounceState = { waiting: null, pending: null, jobIds: [], overtaking: 0 };

/** A key is application data, so only its hash is stored. Like a unique key, it belongs to one queue. */
export function hashOfKey(queue: string, key: string): string {
  return createHash('sha256').update(`${queue}\n${key}`).digest('hex');
}

export function recordName(hash: string): string {
  return timerName(DEBOUNCE, hash);
}

/** A record that something else has overwritten counts as absent, so that it cannot block its key. */
export function decodeState(record: StateRecord | null): DebounceState {
  if (record === null) return EMPTY;
  try {
    const state = JSON.parse(record.value) as DebounceState;
    return Array.isArray(state.jobIds) ? { ...EMPTY, ...state } : EMPTY;
  } catch {
    return EMPTY;
  }
}

/** Waiting jobs are listed by their due time, which lets the test helpers find them. */
export function encodeState(state: DebounceState): StateChange {
  const { waiting, pending, jobIds } = state;
  if (waiting === null && pending === null && jobIds.length === 0) return null;
  const value = JSON.stringify(state);
  const listed = waiting === null ? {} : { listed: { group: DEBOUNCE, position: waiting.dueAt } };
  // A job never expires before it is pushed, however long the workers are down.
  if (pending !== null) return { value, due: { at: pending.retryAt }, ...listed };
  return waiting === null
    ? { value, expires: { inMs: UNUSED_MS } }
    : { value, due: { at: waiting.dueAt }, ...listed };
}

/**
 * Returns the queued jobs that a new job makes unnecessary. The oldest stays, because a key that always gave up its place
 * would never get through a backlog. That job may have been purged, so the 16th and the 256th after it stay too, and so on.
 */
export function outdatedJobs(unfinished: readonly string[], overtaking: number): readonly string[] {
  const isKept = overtaking > 1 && Number.isInteger(Math.log2(overtaking) / 4);
  return unfinished.length > 1 && !isKept ? unfinished.slice(-1) : [];
}
