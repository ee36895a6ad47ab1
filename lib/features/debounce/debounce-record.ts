import * as v from 'valibot';
import type { QueuedJob } from '../../contract/index.js';
import { type DebounceOptions, hashUniqueKey } from '../../queue/index.js';
import {
  dueAtTime,
  type JobTemplate,
  type RecordType,
  type Storage,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { looksRetried } from '../tracking/index.js';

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
export function outdatedJobs({ jobIds, overtaking }: DebounceState): readonly string[] {
  const isKept = overtaking > 2 && Number.isInteger(Math.log2(overtaking - 1) / 4);
  return jobIds.length > 2 && !isKept ? jobIds.slice(-2, -1) : [];
}

export interface Push {
  readonly hash: string;
  readonly template: JobTemplate;
  readonly options: DebounceOptions;
}

/** A push that `joins` the waiting job keeps its id and the time of its first push. */
export function withPush(
  state: DebounceState,
  { hash, template, options }: Push,
  joins: boolean,
  now: number,
): DebounceState {
  const { seconds, maxWaitSeconds = Infinity } = options;
  const joined = joins ? state.waiting : null;
  const firstPushAt = Math.min(joined?.firstPushAt ?? now, now);
  const dueAt = Math.ceil(Math.min(now + seconds * 1_000, firstPushAt + maxWaitSeconds * 1_000));
  const body = {
    ...template.body,
    id: (joined?.template ?? template).body.id,
    debounce: { key: hash, replaces: [] },
  };
  return {
    ...state,
    waiting: {
      template: dueAtTime({ ...template, body }, dueAt),
      pushId: template.body.id,
      firstPushAt,
      dueAt,
    },
  };
}

/** Ends the wait of a job, which `replaces` the earlier ones that have not finished. */
export function withPending(state: DebounceState, replaces: readonly string[], now: number) {
  const waiting = state.waiting as WaitingJob;
  const { body } = dueAtTime(waiting.template, waiting.dueAt);
  const template: JobTemplate = {
    ...waiting.template,
    body: { ...body, debounce: body.debounce && { ...body.debounce, replaces } },
  };
  const overtaking = replaces.length > 0 ? state.overtaking + 1 : 0;
  return {
    ...state,
    waiting: null,
    pending: { template, retryAt: now + TIMER_LEASE_MS },
    jobIds: [...replaces, body.id],
    overtaking,
  };
}

/** A job that an operator has retried returns as the oldest. Its write defeats any that has seen it as failed. */
export function arrived(state: DebounceState, { id, header }: QueuedJob): DebounceState | undefined {
  const { jobIds, retried = [] } = state;
  if (jobIds.includes(id)) return looksRetried(header) ? state : undefined;
  return {
    ...state,
    jobIds: [id, ...jobIds],
    retried: [id, ...retried.filter((each) => jobIds.includes(each))],
  };
}

export function without(state: DebounceState, id: string): DebounceState {
  const pending = state.pending?.template.body.id === id ? null : state.pending;
  return { ...state, pending, jobIds: state.jobIds.filter((each) => each !== id) };
}
