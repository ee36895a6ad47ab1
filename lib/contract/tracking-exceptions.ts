import { QueueException } from './exceptions.js';

/**
 * No status is stored under this id. The job was not tracked, or its retention has ended. It is also thrown for a job of
 * another class than `queue.job()` got.
 *
 * @publicApi
 */
export class UnknownJobException extends QueueException {
  readonly code = 'UNKNOWN_JOB';
}

/**
 * The job whose result was awaited failed permanently. The message has the job's error.
 *
 * @publicApi
 */
export class JobFailedException extends QueueException {
  readonly code = 'JOB_FAILED';
}

/**
 * The job was cancelled or removed. `result()` rejects with it, and it is the reason of the running job's signal.
 *
 * @publicApi
 */
export class JobCancelledException extends QueueException {
  readonly code = 'JOB_CANCELLED';
}

/**
 * Why `admin.rerun()` has rejected a job.
 * - `unfinished`: the job has not ended, or another call has just retried it.
 * - `key-taken`: another job has its unique key.
 * - `not-kept`: its arguments, group or metadata are no longer stored exactly.
 * - `args-fixed`: it can run again, but not with these arguments.
 * - `unsupported`: another method runs this kind of job again. The message names it.
 */
export type RerunRejection = 'unfinished' | 'key-taken' | 'not-kept' | 'args-fixed' | 'unsupported';

/**
 * `admin.rerun()` has not run the job again. `reason` says why.
 *
 * @publicApi
 */
export class RerunRejectedException extends QueueException {
  readonly code = 'RERUN_REJECTED';

  constructor(
    readonly reason: RerunRejection,
    message: string,
  ) {
    super(message);
  }
}

/**
 * `result()` stopped waiting. The job is not affected.
 *
 * @publicApi
 */
export class ResultTimeoutException extends QueueException {
  readonly code = 'RESULT_TIMEOUT';
}

/**
 * A job's result is too large or is not serializable. The message never shows the value.
 *
 * @publicApi
 */
export class UnserializableResultException extends QueueException {
  readonly code = 'UNSERIALIZABLE_RESULT';
}

/**
 * No batch or flow is stored under this id on this connection, or its retention has ended.
 *
 * @publicApi
 */
export class UnknownBatchException extends QueueException {
  readonly code = 'UNKNOWN_BATCH';
}

/**
 * `add()` stored nothing, because the batch is sealed, finished, cancelled or full, or is a flow.
 *
 * @publicApi
 */
export class BatchClosedException extends QueueException {
  readonly code = 'BATCH_CLOSED';
}
