import type { SettleOperation } from './settlement.js';
import type { StoreOutcome } from './store.js';

/**
 * The base class of every error of this package. Match on `code`, which is stable, and not on the message.
 *
 * @publicApi
 */
export abstract class QueueException extends Error {
  abstract readonly code: string;

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/**
 * An option, an environment variable or a flag is invalid.
 *
 * @publicApi
 */
export class QueueConfigurationException extends QueueException {
  readonly code = 'QUEUE_CONFIGURATION';
}

/**
 * An application imports `KinetisQueueModule.forRoot()` or `forRootAsync()` more than once.
 *
 * @publicApi
 */
export class DuplicateQueueModuleException extends QueueException {
  readonly code = 'DUPLICATE_QUEUE_MODULE';
}

/**
 * A package that the queue needs is not installed, or its version is not supported.
 *
 * @publicApi
 */
export class QueueUnavailableException extends QueueException {
  readonly code = 'QUEUE_UNAVAILABLE';
}

/**
 * The tables of the queue are missing or older than this code. The message names the command to run.
 *
 * @publicApi
 */
export class SchemaOutdatedException extends QueueException {
  readonly code = 'SCHEMA_OUTDATED';
}

/**
 * The declaration of a job class or a queued listener is invalid. Thrown by the decorator or at boot.
 *
 * @publicApi
 */
export class JobDeclarationException extends QueueException {
  readonly code = 'JOB_DECLARATION';
}

/**
 * Nest cannot resolve a parameter of `handle()`.
 *
 * @publicApi
 */
export class UnresolvableJobParameterException extends QueueException {
  readonly code = 'UNRESOLVABLE_JOB_PARAMETER';
}

/**
 * The backend does not support `QueueAdmin`, or the operation that was called.
 *
 * @publicApi
 */
export class QueueNotAdministrableException extends QueueException {
  readonly code = 'QUEUE_NOT_ADMINISTRABLE';
}

/**
 * `ClearableQueue` was injected for a backend that cannot clear a queue.
 *
 * @publicApi
 */
export class QueueNotClearableException extends QueueException {
  readonly code = 'QUEUE_NOT_CLEARABLE';
}

/**
 * `QueueConsumer` or a worker was used with a backend that does not deliver jobs, such as `sync()`.
 *
 * @publicApi
 */
export class QueueNotConsumableException extends QueueException {
  readonly code = 'QUEUE_NOT_CONSUMABLE';
}

/**
 * An argument or option of a method is invalid, or a job of another class has the key of a push. Nothing was stored.
 *
 * @publicApi
 */
export class InvalidQueueArgumentException extends QueueException {
  readonly code = 'INVALID_QUEUE_ARGUMENT';
}

/**
 * A constructor argument is not serializable. Nothing was sent. The message names the argument, never its value.
 *
 * @publicApi
 */
export class UnserializableJobException extends QueueException {
  readonly code = 'UNSERIALIZABLE_JOB';
}

/**
 * A push timed out waiting for a connection that a transaction of this application holds. Nothing was stored. Pass that
 * transaction in the `transaction` option.
 *
 * @publicApi
 */
export class TransactionRequiredException extends QueueException {
  readonly code = 'TRANSACTION_REQUIRED';
}

/**
 * Some jobs of a bulk push were not stored. `outcomes` has one entry per job, in order. `applied`, `duplicate` and
 * `refused` are certain. An `unknown` job may have been stored.
 *
 * @publicApi
 */
export class PushManyException extends QueueException {
  readonly code = 'PUSH_MANY';

  constructor(
    readonly ids: readonly string[],
    readonly outcomes: readonly StoreOutcome[],
  ) {
    const count = (status: StoreOutcome['status']): number =>
      outcomes.filter((outcome) => outcome.status === status).length;
    const cause = outcomes.find((outcome) => 'error' in outcome)?.error;
    super(
      `Only ${count('applied')} of ${outcomes.length} jobs were stored: ${count('refused')} were rejected, and ` +
        `${count('unknown')} may have been stored. Check "outcomes", and push the "refused" jobs again.` +
        (cause instanceof InvalidQueueArgumentException ? ` ${cause.message}` : ''),
      { cause },
    );
  }
}

/**
 * A transient error of a server or the network. A worker logs it, waits and continues. Any other exception from a
 * backend stops the worker.
 *
 * @publicApi
 */
export abstract class QueueServerException extends QueueException {}

/**
 * The request was never sent, so nothing changed. It is safe to try again.
 *
 * @publicApi
 */
export class ConnectionFailed extends QueueServerException {
  readonly code = 'QUEUE_CONNECTION_FAILED';
}

/**
 * The server rejected the request for a temporary reason, such as a deadlock, a lock timeout, full memory or a
 * failover.
 *
 * @publicApi
 */
export class ServerRefused extends QueueServerException {
  readonly code = 'QUEUE_SERVER_REFUSED';
  /** @internal The user lacks a permission. */
  declare isForbidden?: boolean;
  /** @internal Another transaction holds a row or a unique key. */
  declare isBlocked?: boolean;
  /** @internal The application must roll back. PostgreSQL would report its commit as a success, so a push must not hide this. */
  declare abortsTransaction?: boolean;
}

/**
 * The request was sent, but the server did not respond. It may have been applied, so pushing again can create a
 * duplicate.
 *
 * @publicApi
 */
export class OutcomeUnknown extends QueueServerException {
  readonly code = 'QUEUE_OUTCOME_UNKNOWN';
}

export {
  ConnectionFailed as ConnectionFailedException,
  OutcomeUnknown as OutcomeUnknownException,
  ServerRefused as ServerRefusedException,
};

/**
 * The broker returned or rejected a message, or did not confirm it in time. The job may have been stored.
 *
 * @publicApi
 */
export class PublishNotConfirmedException extends QueueServerException {
  readonly code = 'PUBLISH_NOT_CONFIRMED';
}

/**
 * Throw this from a handler that cannot do its work yet. The job is redelivered after `seconds`, ahead of the other
 * jobs of its queue. It spends no attempt if the backend supports that.
 *
 * @publicApi
 */
export class DeferJobException extends QueueException {
  readonly code = 'DEFER_JOB';

  constructor(
    readonly seconds: number,
    reason = 'the job asked to be deferred',
    options?: ErrorOptions,
  ) {
    super(reason, options);
  }
}

/**
 * Throw this from a handler to fail the job permanently, even if it has attempts left.
 *
 * @publicApi
 */
export class FailJobException extends QueueException {
  readonly code = 'FAIL_JOB';
}

/**
 * A handler ran longer than `timeoutSeconds`.
 *
 * @publicApi
 */
export class JobTimeoutException extends QueueException {
  readonly code = 'JOB_TIMEOUT';
}

/** What ended the process of an isolated job. `memory` is its `maxMemoryMb`, and `heap` is the limit of Node's heap. */
export type JobCrashReason =
  | 'memory'
  | 'heap'
  | 'signal'
  | 'exit'
  | 'unhandled-rejection'
  | 'uncaught-exception';

/**
 * The process of an isolated job crashed, which fails the attempt. `reason` says how.
 *
 * @publicApi
 */
export class JobCrashedException extends QueueException {
  readonly code = 'JOB_CRASHED';

  constructor(
    readonly reason: JobCrashReason,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/**
 * A job did not start within `expiresInSeconds` of its due time, so it failed permanently without running.
 *
 * @publicApi
 */
export class JobExpiredException extends QueueException {
  readonly code = 'JOB_EXPIRED';
}

/**
 * The reason of a delivery's signal when its lease is lost. Either the backend rejected a renewal, which is the
 * `cause`, or no renewal succeeded for a whole lease. Another worker may run the job.
 *
 * @publicApi
 */
export class LeaseLostException extends QueueException {
  readonly code = 'LEASE_LOST';
}

/**
 * A job middleware returned without calling `next()`, or called it twice.
 *
 * @publicApi
 */
export class JobMiddlewareException extends QueueException {
  readonly code = 'JOB_MIDDLEWARE';
}

/** Why the deployed code cannot rebuild a stored job. */
export type ReconstructionReason =
  | 'unknown-class'
  | 'missing-argument'
  | 'extra-argument'
  | 'argument-type'
  | 'argument-refused'
  | 'constructor-threw';

/**
 * The deployed code cannot create the instance of a stored job. `reason` says why. The message never shows a value.
 *
 * @publicApi
 */
export class JobReconstructionException extends QueueException {
  readonly code = 'JOB_RECONSTRUCTION';

  constructor(
    readonly reason: ReconstructionReason,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/**
 * A stored value is encrypted with a key that this process lacks. The message has the key's id. Nothing is lost.
 *
 * @publicApi
 */
export class MissingEncryptionKeyException extends QueueException {
  readonly code = 'MISSING_ENCRYPTION_KEY';
}

/**
 * An encrypted value has been changed or damaged since it was stored.
 *
 * @publicApi
 */
export class DecryptionFailedException extends QueueException {
  readonly code = 'DECRYPTION_FAILED';
}

/**
 * A job crashed its worker or lost its lease more often than the crash limit allows. It failed permanently without running again.
 *
 * @publicApi
 */
export class MaxAttemptsExceededException extends QueueException {
  readonly code = 'MAX_ATTEMPTS_EXCEEDED';
}

/**
 * A settlement was for a delivery that has already ended. Nothing changed.
 *
 * @publicApi
 */
export class StaleJobHandleException extends QueueException {
  readonly code = 'STALE_JOB_HANDLE';

  constructor(
    readonly operation: SettleOperation,
    readonly queue: string,
    readonly jobId: string | null = null,
  ) {
    super(
      `${operation}() changed nothing, because this delivery of job ${jobId ?? '(undecodable)'} on queue "${queue}" has ` +
        'ended. The outcome of the job was already stored, its lease expired or its channel was closed, and another worker may hold ' +
        'it. Do not repeat the call. Avoid blocking the event loop, and raise leaseSeconds if leases expire.',
    );
  }
}

/**
 * A stored item is not a valid job envelope. The message never shows a stored value.
 *
 * @publicApi
 */
export class MalformedQueuedJobDataException extends QueueException {
  readonly code = 'MALFORMED_QUEUED_JOB_DATA';
}

/**
 * What happened to a malformed item. `dead-letter`: it is kept where the backend cannot list it. `stale`: another process
 * took it first. `unsettled`: the settlement failed, so the item is redelivered when its lease ends.
 */
export type MalformedDisposition = 'failed-store' | 'dead-letter' | 'removed' | 'stale' | 'unsettled';

/**
 * A reserved item could not be decoded and was taken out of its queue. It counts as one processed item.
 *
 * @publicApi
 */
export class MalformedJobSettledException extends QueueException {
  readonly code = 'MALFORMED_JOB_SETTLED';

  constructor(
    readonly queue: string,
    readonly disposition: MalformedDisposition,
    override readonly cause: MalformedQueuedJobDataException,
    /** Why the settlement failed. It is null unless the disposition is `unsettled`. */
    readonly settlementError: Error | null = null,
  ) {
    const what = {
      'failed-store': 'It is kept as a failed job',
      'dead-letter': 'It was moved to the dead-letter queue, which you can read with the tools of the server',
      removed: 'It was deleted, because this connection does not keep failed jobs',
      stale: 'Another process took it before it could be removed',
      unsettled: 'It could not be removed, and is redelivered when its lease ends',
    }[disposition];
    super(`An item on queue "${queue}" is not a valid job. ${what}. ${cause.message}`, { cause });
  }
}

/**
 * The decoder had an internal error, which is the `cause`. The item stays in its queue, and the worker stops.
 *
 * @publicApi
 */
export class DecodingDefectException extends QueueException {
  readonly code = 'DECODING_DEFECT';
}
