import type { FeatureRole, WorkflowEnding } from '../app/feature-plan.js';

/** The operations that end a delivery. A requeue is recorded as `defer`, because neither uses an attempt. */
export type SettledOperation = 'ack' | 'release' | 'defer' | 'fail';

/**
 * The kinds of fault.
 * - `killed`, `exited`: the process is gone.
 * - `child-died`: a child of the worker is killed, crashes or blocks forever.
 * - `stopped`, `blocked`: the process is frozen until the fault is healed.
 * - `sigterm`, `second-signal`: a graceful shutdown, and a forced stop.
 * - `server-killed`, `server-stopped`, `cut`, `stalled`, `half-open`, `slow`, `reply-dropped`: server and network faults.
 * - `injected`: a backend call was made to fail.
 * - `clock-shifted`: the process has a wrong wall clock.
 * - `lease-ended`: a lease was allowed to expire.
 * - `settled-again`, `settled-crossed`: an outdated delivery was settled.
 * - `poisoned`: a job that cannot succeed was stored.
 * - `retried`: a failed job was retried.
 */
export type FaultName =
  | 'killed'
  | 'exited'
  | 'child-died'
  | 'stopped'
  | 'blocked'
  | 'sigterm'
  | 'second-signal'
  | 'server-killed'
  | 'server-stopped'
  | 'cut'
  | 'stalled'
  | 'half-open'
  | 'slow'
  | 'reply-dropped'
  | 'injected'
  | 'clock-shifted'
  | 'lease-ended'
  | 'settled-again'
  | 'settled-crossed'
  | 'poisoned'
  | 'retried';

/** The fields of every entry. `atUs` is the monotonic clock, which all processes share and none can shift. */
export interface EntryFields {
  readonly atUs: number;
  /** The writer, such as `run`, `pusher` or `worker-1`. */
  readonly process: string;
}

/** A push attempt or its result. `job` is the run's own job number, which stays the same when a push is repeated. */
export interface PushEntry extends EntryFields {
  readonly kind: 'push-try' | 'push-ok' | 'push-unknown' | 'push-refused';
  readonly job: number;
  /** The job id. Only an accepted push has one. */
  readonly id?: string;
  readonly error?: string;
}

/** A handler started, completed its side effect, or is about to throw. */
export interface HandleEntry extends EntryFields {
  readonly kind: 'start' | 'end' | 'threw';
  readonly job: number;
  readonly id: string;
  readonly attempt: number;
  /** For the start of an isolated job: the process id of its child. */
  readonly child?: number;
}

/** The child with this process id has started, waits to be killed, or has outlived its worker. */
export interface ChildEntry extends EntryFields {
  readonly kind: 'child-up' | 'child-hangs' | 'orphan';
  readonly child: number;
}

/** The result of a settlement, as the worker saw it. */
export interface SettleEntry extends EntryFields {
  readonly kind: 'settle-ok' | 'settle-stale' | 'settle-unknown';
  readonly id: string;
  readonly attempt: number;
  readonly operation: SettledOperation;
  /** When the settlement was passed to the backend, if it was. `atUs` is when the response arrived. */
  readonly sentUs?: number | undefined;
  /** For `fail`: why the job failed permanently. */
  readonly cause?: string;
}

/** A worker has begun to publish a job to RabbitMQ. If it holds that job, it acks the original once the copy is confirmed. */
export interface CopiedEntry extends EntryFields {
  readonly kind: 'copied';
  readonly id: string;
}

/** A worker received a malformed message. */
export interface MalformedEntry extends EntryFields {
  readonly kind: 'malformed';
}

/** The start of a fault. A lasting fault ends with the `healed` entry that has the same number. */
export interface FaultEntry extends EntryFields {
  readonly kind: 'fault';
  readonly fault: FaultName;
  /** What it affects: a process name, `workers`, `pusher`, or `server` for all processes. */
  readonly of: string;
  readonly number: number;
  /** The job id, if it affects only one delivery. */
  readonly id?: string;
  readonly attempt?: number;
  /** For `child-died`: the process id. */
  readonly child?: number;
  /** What was injected where, or how long. */
  readonly detail?: string;
}

export interface HealedEntry extends EntryFields {
  readonly kind: 'healed';
  readonly number: number;
}

/** A process started working, or exited. */
export interface ProcessEntry extends EntryFields {
  readonly kind: 'up' | 'exit';
  readonly of: string;
  readonly code?: number | null;
  readonly signal?: string | null;
}

/** The writer's event loop was blocked for `ms`, ending now. */
export interface LagEntry extends EntryFields {
  readonly kind: 'lag';
  readonly ms: number;
}

/** An internal error, such as a corrupted payload or an error that is not transient. */
export interface DefectEntry extends EntryFields {
  readonly kind: 'defect';
  readonly text: string;
}

/** The pushes with a unique key, by their `onDuplicate`. */
export const KEYED_CALLS = ['drop', 'join', 'replace'] as const;

/** A call of a feature's API has ended. `commit` and `rollback` are pushes through the outbox, and `batch` is also a flow. */
export interface CallEntry extends EntryFields {
  readonly kind: 'call';
  readonly call:
    | 'track'
    | 'debounce'
    | 'batch'
    | 'workflow'
    | 'commit'
    | 'rollback'
    | 'cancel'
    | 'schedule'
    | (typeof KEYED_CALLS)[number];
  /** The name of the job, the batch, the key or the schedule. */
  readonly of: string;
  readonly fromUs: number;
  /** The number of a key's push, or the size of a batch. */
  readonly step?: number;
  /** The job or the batch to cancel. */
  readonly id?: string;
  /** What is planned for a batch. */
  readonly ending?: 'succeeds' | 'fails' | 'retried' | 'cancelled';
  /** What is planned for a workflow. */
  readonly workflow?: WorkflowEnding;
  /** An id, false for a dropped push, or the result of `cancel()`. A call that threw has an `error` instead. */
  readonly returned?: string | boolean;
  readonly error?: string;
}

/** The handler of a feature's job started. `run` is unique, and the other fields are those of its plan. */
export interface RunStartEntry extends EntryFields {
  readonly kind: 'run-start';
  readonly run: string;
  readonly id: string;
  readonly role: FeatureRole;
  readonly of: string;
  readonly step: number;
}

/** That handler ended. After `threw` the job is retried, and after `failed` it is not. */
export interface RunEndEntry extends EntryFields {
  readonly kind: 'run-end';
  readonly run: string;
  readonly outcome: 'returned' | 'threw' | 'failed';
}

/** The success of a feature's job was acked. */
export interface RunAckedEntry extends EntryFields {
  readonly kind: 'run-acked';
  readonly id: string;
}

/** A feature's job failed at the crash limit. */
export interface RunCrashLimitEntry extends EntryFields {
  readonly kind: 'run-crash-limit';
  readonly id: string;
}

/** The progress of a workflow's step or of its undo. `received` means that the handler got the value, also in a replay. */
export interface StepEntry extends EntryFields {
  readonly kind: 'step';
  readonly event: 'started' | 'returned' | 'received' | 'undo-started' | 'undone';
  readonly id: string;
  /** The name of the workflow or of its child. */
  readonly of: string;
  readonly name: string;
  readonly value: string;
  /** For `started`: the idempotency key. */
  readonly key?: string | undefined;
}

/** A worker has changed jobs and records in one commit. Only its first one is recorded. */
export interface CommittedEntry extends EntryFields {
  readonly kind: 'committed';
}

/** The scenario has injected its faults, so the pusher stops using the features. */
export interface FaultsOverEntry extends EntryFields {
  readonly kind: 'faults-over';
}

/** One line of a history. */
export type HistoryEntry =
  | PushEntry
  | HandleEntry
  | SettleEntry
  | CopiedEntry
  | MalformedEntry
  | FaultEntry
  | HealedEntry
  | ProcessEntry
  | LagEntry
  | DefectEntry
  | CallEntry
  | RunStartEntry
  | RunEndEntry
  | RunAckedEntry
  | RunCrashLimitEntry
  | ChildEntry
  | StepEntry
  | CommittedEntry
  | FaultsOverEntry;

export type EntryKind = HistoryEntry['kind'];

type WithoutStamp<Entry> = Entry extends HistoryEntry ? Omit<Entry, 'atUs' | 'process'> : never;

/** An entry before the writer adds its name and the time. */
export type NewEntry = WithoutStamp<HistoryEntry>;
