import type { WireValue } from './envelope.js';
import { QueueException } from './exceptions.js';

/** The kind of a step. `signal` is a step of `waitFor()`. An `undo` has the name of the step that it undoes. */
export type StepType = 'run' | 'sleep' | 'signal' | 'job' | 'undo';

/** One step of a job, for display. Sensitive arguments are redacted. */
export interface StepStatus {
  readonly name: string;
  readonly type: StepType;
  /** A step is `abandoned` if its job has ended without it, as after `Promise.race()`. */
  readonly state: 'running' | 'waiting' | 'succeeded' | 'failed' | 'abandoned';
  /** How many attempts of a `run` or an `undo` have ended. */
  readonly attempts: number;
  readonly startedAt: Date;
  readonly finishedAt: Date | null;
  /** The end of a sleep, the timeout of a wait, or the time of the next attempt. */
  readonly until: Date | null;
  /** The signals that end a wait. */
  readonly signals: readonly string[];
  /** The id of the child of a `job` step. It is null until the child has a status. */
  readonly childId: string | null;
  /** It is undefined unless the step has a value of at most 200 characters. */
  readonly value: WireValue | undefined;
  readonly error: { readonly name: string; readonly message: string } | null;
}

/**
 * The steps of a job, from `queue.job(id).steps()`.
 *
 * @publicApi
 */
export interface StepTimeline {
  /** Oldest first. */
  readonly steps: readonly StepStatus[];
  /** The steps that wait. It is empty if the job only needs a worker. */
  readonly waitingFor: readonly StepStatus[];
  /** The signals that no wait has taken yet, without their data. */
  readonly signals: readonly { readonly name: string; readonly sentAt: Date }[];
  /** The job has failed or was cancelled, and has yet to finish its undos. */
  readonly isUndoing: boolean;
  /** The undos that are stuck, each with the reason as its error. It is absent if there are none. */
  readonly owed?: readonly StepStatus[];
  /** It is null before the first step and after the job's end. */
  readonly deadline: Date | null;
}

/** The options of `signal()`. */
export interface SignalOptions {
  /** A job counts the signals with the same key once. Pass the id of a webhook's event, for example. */
  readonly key?: string | undefined;
}

/**
 * A step has no attempts left, or its child failed or was cancelled. Unless the handler catches it, the job fails permanently.
 *
 * @publicApi
 */
export class StepFailedException extends QueueException {
  readonly code = 'STEP_FAILED';
  /** A plain `Error` with the name, the message and the simple fields of what the step threw, such as `code`. */
  declare readonly cause: Error & Readonly<Record<string, unknown>>;

  constructor(
    /** The step's name. */
    readonly step: string,
    cause: Error,
  ) {
    super(`The step "${step}" failed`, { cause });
  }
}

/**
 * A handler used its steps wrongly, or exceeded one of their limits. The job fails permanently, and cannot catch it.
 *
 * @publicApi
 */
export class InvalidStepException extends QueueException {
  readonly code = 'INVALID_STEP';
}

/**
 * A job with steps did not finish by its deadline, so it failed permanently.
 *
 * @publicApi
 */
export class StepsDeadlineException extends QueueException {
  readonly code = 'STEPS_DEADLINE';
}
