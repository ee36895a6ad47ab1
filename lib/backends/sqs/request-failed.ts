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

/** Returns the response in an error of the SDK, or null if SQS did not respond with an error. */
export function serviceErrorOf(error: unknown): ServiceError | null {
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
    return (
      this.serviceError !== null &&
      (this.serviceError.httpStatus < 500 || this.#is(THROTTLED) || this.isOverLimit)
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
