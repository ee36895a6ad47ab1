import type { MalformedJobSettledException } from './exceptions.js';
import type { LimitStatus } from './limits.js';
import type { QueueCounts } from './queue-backend.js';
import type { QueuedJob } from './queued-job.js';
import type { FailureCause } from './settlement.js';
import type { StepType } from './steps.js';
import type { StoreOutcome } from './store.js';

/** Describes a pushed job. */
export interface PushDescription {
  readonly id: string;
  readonly class: string;
  readonly queue: string;
  readonly connection: string;
}

/** The span of a push. */
export interface PushSpan {
  /**
   * Keys that are propagated with the job. The job's own metadata takes precedence. If both together exceed 4 KB, the
   * longest of these keys are dropped.
   */
  readonly carrier?: Readonly<Record<string, string>>;
  /** Runs the call to the backend in the span's context. */
  run?<T>(work: () => T): T;
  /**
   * Called once. `error` is what the push throws, or undefined. `outcomes` has the backend's outcome for each job, in
   * order. It is null if the backend was not called or threw.
   */
  end(error: unknown, outcomes: readonly StoreOutcome[] | null): void;
}

/** The outcome of a delivery. */
export interface DeliveryOutcome {
  /** What the worker decided. A delivery that waits for a deploy counts as deferred. */
  readonly became: 'succeeded' | 'released' | 'deferred' | 'failed' | 'given-back';
  /** Whether the backend applied it. A `stale` settlement changed nothing, and an `unknown` one got no response. */
  readonly settlement: 'applied' | 'stale' | 'unknown';
  /** Why the job failed permanently, or null if it did not. */
  readonly cause: FailureCause | null;
  /** True if the error came from the job, and false if it came from the settlement or there is none. */
  readonly jobFailed: boolean;
  /** True if the job was removed because it is cancelled. `became` is then `failed`, without a cause or an error. */
  readonly cancelled?: boolean;
  /** How much of the span the job spent waiting for the other jobs of its chunk, or for a new child process. */
  readonly chunkWaitMs?: number;
  /** Removes the job's secrets from a text. A recorded error must pass through it. */
  readonly redact: (text: string) => string;
}

/** The span of a delivery. */
export interface JobSpan {
  /** Keys that `continueJob()` gets. It is read only for an isolated job. */
  readonly carrier?: Readonly<Record<string, string>>;
  /** Runs the handler, log lines and events in the span's context. It may be called after `end()`. */
  run<T>(work: () => T): T;
  /**
   * Called once, after the settlement. `error` is the job's error, or else that of a failed settlement. It is undefined
   * without either, as when the job asked to be deferred.
   */
  end(error: unknown, outcome: DeliveryOutcome): void;
}

/** Describes an attempt of a durable step, or a wait that has ended. */
export interface StepDescription {
  readonly name: string;
  readonly type: StepType;
  readonly attempt: number;
  /** How long ago a wait began, perhaps in another process. */
  readonly waitedMs?: number;
}

/** The span of a step. */
export interface StepSpan {
  /** Runs the step's function in the span's context. */
  run?<T>(work: () => T): T;
  /** Called once, with the step's error or undefined. */
  end(error: unknown): void;
}

/** A connection that telemetry can query. */
export interface ObservedConnection {
  readonly name: string;
  /** The name of the driver, such as "redis". */
  readonly driver: string;
  counts(queue: string): Promise<QueueCounts>;
  /** @internal Like `counts()`, without the cost of the delayed and failed jobs. */
  countWaiting?(queue: string): Promise<Pick<QueueCounts, 'ready' | 'parked' | 'oldestReadySeconds'>>;
  /** Returns null, without a request, unless the connection's `limits` list the queue. `largest` is the most groups to list. */
  limitStatus?(queue: string, largest: number): Promise<LimitStatus | null>;
}

/** Called when there is nothing more to observe. */
export type StopObserving = () => void;

/**
 * Hooks around pushes and deliveries. They only observe: an error in a hook is logged and changes nothing.
 *
 * @publicApi
 */
export interface QueueTelemetry {
  /** Starts the span of a push, before its job is stored. */
  startPush?(push: PushDescription): PushSpan;
  /** Starts one span for a bulk push. Without this hook, `startPush` is called for each job. */
  startPushMany?(pushes: readonly PushDescription[]): PushSpan;
  /** Starts the span of a delivery, before its handler runs. */
  startJob?(job: QueuedJob, connection: string): JobSpan;
  /** Called in the process of an isolated job, to run its handler in the context of the span that the worker has started. */
  continueJob?(job: QueuedJob, carrier: Readonly<Record<string, string>>): Pick<JobSpan, 'run'>;
  /** Called before a process of `runWorker()` exits, to export what it has recorded. It gets 3 seconds. */
  flush?(): Promise<void>;
  /** Called in the context of the job's span. A step that is replayed has no span. */
  startStep?(job: QueuedJob, step: StepDescription): StepSpan;
  /** Called for an item that is not a valid job. It has no delivery, and therefore no span. */
  malformed?(error: MalformedJobSettledException, connection: string): void;
  /** Called for each connection. The returned function is called before the connection closes. */
  openConnection?(connection: ObservedConnection): StopObserving | undefined;
  /** Called when a worker starts to watch `queues`. The returned function is called when it stops. */
  startWorker?(connection: ObservedConnection, queues: readonly string[]): StopObserving | undefined;
}
