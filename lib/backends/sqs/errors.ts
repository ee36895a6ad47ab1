import {
  ConnectionFailed,
  OutcomeUnknown,
  QueueConfigurationException,
  ServerRefused,
  UnserializableJobException,
} from '../../contract/index.js';
import { DeadlineExceeded } from '../../internal/deadline.js';
import { type RequestFailed, serviceErrorOf } from './request-failed.js';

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

/** Reports a message that SQS rejected for its size. */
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
    ? 'Check the credentials, and allow the actions that docs/sqs.md lists.'
    : 'Try again later. Workers do that automatically.';
  return `SQS rejected the request for ${queue} (${code}). Nothing was changed. ${advice}`;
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
