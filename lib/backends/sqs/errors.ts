import {
  ConnectionFailed,
  OutcomeUnknown,
  QueueConfigurationException,
  ServerRefused,
  UnserializableJobException,
} from '../../contract/index.js';
import { DeadlineExceeded } from '../../internal/deadline.js';

/** An error that SQS returned for a request, or for one entry of a batch. */
interface ServiceError {
  readonly code: string;
  readonly message: string;
  /** For an entry of a batch, it is 400 if the sender was at fault, and otherwise 500. */
  readonly httpStatus: number;
}

/**
 * How far an operation got. While `preparing`, the SDK finds the region and the credentials. The `lookup` of the queue's
 * URL changes nothing. Once the operation is `sent`, its bytes were handed to the HTTP client.
 */
export type Stage = 'preparing' | 'lookup' | 'sent';

/** Errors of DNS, routing and certificates, after which no connection was made. */
const NOT_CONNECTED =
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|CERT_|ERR_TLS_|SELF_SIGNED|DEPTH_ZERO|UNABLE_TO_)/;
const THROTTLED = /Throttl|RequestLimitExceeded|SlowDown|TooManyRequests|ServiceUnavailable/;
/** The SDK corrects its clock after these errors, so the next request can succeed. */
const CLOCK_SKEW =
  /RequestTimeTooSkewed|RequestExpired|RequestInTheFuture|InvalidSignature|SignatureDoesNotMatch/;
const FORBIDDEN =
  /AccessDenied|InvalidSecurity|InvalidClientTokenId|UnrecognizedClient|ExpiredToken|SignatureDoesNotMatch/;
/** Why the queue's KMS key cannot be used, and what to do, by a part of the error's code. Only throttling ends by itself. */
const KEY_PROBLEMS = Object.entries({
  Disabled: 'Its KMS key is disabled. Enable the key.',
  NotFound: "Its KMS key does not exist. Check the queue's KmsMasterKeyId and the key's alias.",
  AccessDenied:
    'Access to its KMS key is denied. Allow kms:GenerateDataKey and kms:Decrypt in the policies of the caller and the key.',
  InvalidState:
    'Its KMS key is in a state that forbids its use. Cancel its deletion or import its key material, and enable it.',
  InvalidKeyUsage: 'Its KMS key is of the wrong type. Use a symmetric key with the usage ENCRYPT_DECRYPT.',
  OptInRequired: 'It has a KMS key, but the account has no subscription to KMS. Subscribe to that service.',
  Throttl:
    'Requests for its KMS key are throttled. Try again later. If this continues, raise KmsDataKeyReusePeriodSeconds of the queue.',
});

/** Returns the response in an error of the SDK, or null if SQS did not respond with an error. */
function serviceErrorOf(error: unknown): ServiceError | null {
  if (!(error instanceof Error)) return null;
  const { $metadata, Code } = error as { $metadata?: { httpStatusCode?: unknown }; Code?: unknown };
  const httpStatus = $metadata?.httpStatusCode;
  if (typeof httpStatus !== 'number' || httpStatus < 400) return null;
  // Some errors, such as a missing queue, have both an old and a new code.
  const code = typeof Code === 'string' ? `${Code} ${error.name}` : error.name;
  return { code, message: error.message, httpStatus };
}

/** One attempt of a request failed. This replaces the SDK's own error, which would make the SDK resend the request. */
export class RequestFailed extends Error {
  /** The SDK corrects its clock by these, for the next request. */
  readonly $response: unknown;
  readonly ServerTime: unknown;

  constructor(
    readonly stage: Stage,
    /** It is not the `cause`, because the SDK also looks there for a reason to retry. */
    readonly sdkError: unknown,
    /** An error of a credential provider can look like an error of SQS, but is not one. */
    readonly serviceError: ServiceError | null = stage === 'preparing' ? null : serviceErrorOf(sdkError),
  ) {
    super('A request to SQS failed.');
    const { $response, ServerTime } = Object(sdkError);
    this.$response = $response;
    this.ServerTime = ServerTime;
  }

  get mayBeApplied(): boolean {
    if (this.stage !== 'sent') return false;
    if (this.serviceError !== null) return !this.isRejected;
    const { code, syscall } = Object(this.sdkError);
    return !NOT_CONNECTED.test(String(code)) && syscall !== 'connect' && syscall !== 'getaddrinfo';
  }

  /** SQS responded that it did not apply the request. After an internal error, it may have. */
  get isRejected(): boolean {
    if (this.serviceError === null) return false;
    // In an entry of a batch, SQS does not always call an unusable key the sender's fault.
    return (
      this.serviceError.httpStatus < 500 ||
      this.#is(THROTTLED) ||
      this.isOverLimit ||
      this.keyProblem !== null
    );
  }

  /**
   * Whether the next attempt may succeed. A complete response that cannot be read is not transient: a retried receive
   * would find the queue empty, and the fault would never be reported.
   */
  get isTransient(): boolean {
    if (this.serviceError === null) {
      const { code, name } = Object(this.sdkError);
      return typeof code === 'string' || name === 'TimeoutError' || name === 'CredentialsProviderError';
    }
    if (!this.isRejected || [408, 429].includes(this.serviceError.httpStatus)) return true;
    return this.#is(/RequestTimeout/) || this.#is(THROTTLED) || this.#is(CLOCK_SKEW);
  }

  /** Whether SQS will reject the request until somebody changes the setup. The SDK renews an expired token itself. */
  get isPermanent(): boolean {
    if (this.#is(/AccessDenied/)) return true;
    return this.isRejected && !this.isTransient && !this.isOverLimit && !this.#is(/ExpiredToken/);
  }

  /** Says what is wrong with the queue's KMS key, and what to do. It is null for any other error. */
  get keyProblem(): string | null {
    if (!this.#is(/KMS/i)) return null;
    return KEY_PROBLEMS.find(([part]) => this.serviceError?.code.includes(part))?.[1] ?? null;
  }

  get timedOut(): boolean {
    return this.sdkError instanceof DeadlineExceeded;
  }

  get isMissingQueue(): boolean {
    return this.#is(/(QueueDoesNotExist|NonExistentQueue)$/);
  }

  get isForbidden(): boolean {
    return this.#is(FORBIDDEN);
  }

  /** The queue has too many in-flight messages. That lasts too long for an immediate retry to help. */
  get isOverLimit(): boolean {
    return this.#is(/OverLimit$/);
  }

  /** The delivery has ended. SQS reports this for a visibility change, but rarely for a delete. */
  get isStale(): boolean {
    const expired = /receipt handle has expired|not available for visibility timeout change/i;
    return (
      this.#is(/(ReceiptHandleIsInvalid|MessageNotInflight)$/) ||
      expired.test(this.serviceError?.message ?? '')
    );
  }

  /** A message or a whole batch was rejected for its size. For a message, SQS has no code but `InvalidParameterValue`. */
  get isTooLarge(): boolean {
    const isNamed = this.#is(/BatchRequestTooLong|MessageTooLong/) || this.serviceError?.httpStatus === 413;
    return this.isRejected && (isNamed || this.sizeLimit !== null);
  }

  /** The limit in bytes that a size error names, if any. */
  get sizeLimit(): number | null {
    const limit = /(?:must be shorter|cannot be longer) than (\d+) bytes/i.exec(
      this.serviceError?.message ?? '',
    )?.[1];
    return limit === undefined ? null : Number(limit);
  }

  #is(code: RegExp): boolean {
    return code.test(this.serviceError?.code ?? '');
  }
}

/** One entry of a batch failed, although the request succeeded. */
export class EntryFailed extends RequestFailed {
  constructor(serviceError: ServiceError) {
    super('sent', undefined, serviceError);
  }
}

/**
 * Returns the exception that reports a failed request. It is a `QueueServerException` for every error code, unless the
 * configuration is at fault. `action` begins the message, such as "reserve()", and `queue` reads `the queue "mail"`.
 */
export function translateError(failure: RequestFailed, action: string, queue: string): Error {
  const { sdkError, serviceError } = failure;
  if (failure.stage === 'preparing') return notPrepared(sdkError, action);
  const cause = safeCause(sdkError);
  if (failure.isRejected) return new ServerRefused(`${action}: ${whyRejected(failure, queue)}`, { cause });
  const problem =
    serviceError === null
      ? `SQS did not respond properly for ${queue} (${codeOf(sdkError)}).`
      : `SQS had an internal error for ${queue} (${serviceError.code}).`;
  if (failure.mayBeApplied) {
    const risk = action === 'push()' ? ', so pushing again can create a duplicate' : '';
    return new OutcomeUnknown(`${action}: ${problem} The request may have been applied${risk}.`, { cause });
  }
  const advice =
    serviceError === null ? ' If this continues, check the region or endpoint and the network.' : '';
  return new ConnectionFailed(`${action}: ${problem} Nothing was changed, so try again.${advice}`, { cause });
}

export function tooLarge(
  { sizeLimit }: RequestFailed,
  action: string,
  queueName: string,
  bytes: number,
): Error {
  return new UnserializableJobException(
    `${action}: the job's message has ${bytes} bytes, which is more than the MaximumMessageSize of the queue ` +
      `"${queueName}"${sizeLimit === null ? '' : ` (${sizeLimit} bytes)`}. It was not stored there. Raise that limit, ` +
      'or store large arguments elsewhere and pass a reference.',
  );
}

/** Says why SQS will not take messages for a dead-letter queue, and what to do. */
export function whyCopyRejected(failure: RequestFailed, queueName: string): string {
  const advice =
    failure.keyProblem ??
    `${failure.isMissingQueue ? 'Create it, and allow' : 'Allow'} sqs:GetQueueUrl and sqs:SendMessage on it.`;
  return `SQS rejects requests for the dead-letter queue "${queueName}" (${failure.serviceError?.code}). ${advice}`;
}

function whyRejected(failure: RequestFailed, queue: string): string {
  const code = failure.serviceError?.code;
  if (failure.isMissingQueue) {
    return (
      `SQS cannot find ${queue} (${code}). Queues are not created automatically. Create it, or check region, ` +
      'accountId, queuePrefix and the sqs:GetQueueUrl permission.'
    );
  }
  if (failure.isOverLimit) {
    return (
      `${queue} has reached its limit of in-flight messages, about 120000 (${code}). Jobs that wait for a delayed ` +
      'retry count against it. Shorten their backoff, use more queues or ask AWS for a higher quota.'
    );
  }
  const advice = failure.isForbidden
    ? 'Check the credentials, and allow the actions that docs/backends/sqs.md lists.'
    : 'Try again later. Workers do that automatically.';
  return `SQS rejected the request for ${queue} (${code}). Nothing was changed. ${failure.keyProblem ?? advice}`;
}

/** Reports that the SDK found no region or no credentials. */
export function notPrepared(sdkError: unknown, action: string): Error {
  const cause = safeCause(sdkError);
  if (cause instanceof Error && /region is missing/i.test(cause.message)) {
    return new QueueConfigurationException(
      'sqs(): no AWS region is configured. Set the region option or the AWS_REGION environment variable.',
      { cause },
    );
  }
  return new ConnectionFailed(
    `${action}: the request to SQS could not be prepared (${codeOf(cause)}). Nothing was sent, so try again. If this ` +
      'continues, check the credentials and the region or endpoint.',
    { cause },
  );
}

/** An error of the SDK carries the whole exchange, with session tokens and job bodies, and may quote the response. */
function safeCause(error: unknown): unknown {
  if (!(error instanceof Error) || !('$response' in error || '$responseBodyText' in error)) return error;
  const { name, $metadata } = error as Error & { readonly $metadata?: unknown };
  const message = serviceErrorOf(error)?.message ?? 'The response of SQS could not be read.';
  return Object.assign(new Error(message), { name, $metadata });
}

/** The message is not used, because it may quote what was sent. */
function codeOf(error: unknown): string {
  if (!(error instanceof Error)) return 'connection closed';
  if (error instanceof DeadlineExceeded) return error.message;
  if ('code' in error && typeof error.code === 'string') return error.code;
  return error.name === 'Error' ? 'connection closed' : error.name;
}
