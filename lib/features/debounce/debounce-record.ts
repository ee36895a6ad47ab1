import * as v from 'valibot';
import { hashUniqueKey } from '../../queue/index.js';
import { type JobTemplate, type RecordType, type Storage, TEMPLATE, timerPrefix } from '../../state/index.js';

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
  /** The jobs that an operator has retried. The later jobs may have started without knowing of them. */
  readonly retried?: readonly string[];
}

export const NO_JOBS: DebounceState = { waiting: null, pending: null, jobIds: [], overtaking: 0 };

/** A key is application data, so only its hash is stored. Like a unique key, it belongs to one queue. */
export function hashOfKey(queue: string, key: string): string {
  return hashUniqueKey(`${queue}\n${key}`);
}

const SCHEMA = v.object({
  waiting: v.nullable(v.object({ template: TEMPLATE, firstPushAt: v.number(), dueAt: v.number() })),
  pending: v.nullable(v.object({ template: TEMPLATE, retryAt: v.number() })),
  jobIds: v.array(v.string()),
  overtaking: v.number(),
});

/** A record's id is the hash of its key. */
export function debounceRecordType(kind: string): RecordType<DebounceState> {
  return { kind, prefix: timerPrefix(DEBOUNCE), schema: SCHEMA, storage: storageOf };
}

/** A job never expires before it is pushed, however long the workers are down. Waiting jobs are listed by their due time. */
function storageOf({ waiting, pending, jobIds }: DebounceState): Storage | null {
  const listed = waiting === null ? {} : { listed: { group: DEBOUNCE, position: waiting.dueAt } };
  const at = pending?.retryAt ?? waiting?.dueAt;
  if (at !== undefined) return { due: { at }, ...listed };
  return jobIds.length === 0 ? null : { expires: { inMs: UNUSED_MS } };
}

/**
 * Returns the queued jobs that a new job makes unnecessary. The oldest stays, because a key that always gave up its place
 * would never get through a backlog. That job may have been purged, so the 16th and the 256th after it stay too, and so on.
 */
export function outdatedJobs(unfinished: readonly string[], overtaking: number): readonly string[] {
  const isKept = overtaking > 1 && Number.isInteger(Math.log2(overtaking) / 4);
  return unfinished.length > 1 && !isKept ? unfinished.slice(-1) : [];
}
