import { ConnectionFailed, QueueException, ServerRefused } from '../../contract/index.js';
import { DeadlineExceeded } from '../../internal/deadline.js';
import { type BrokerAddress, hostAndPort } from './address.js';

// AMQP reply codes that close a channel.
export const ACCESS_REFUSED = 403;
const NOT_FOUND = 404;
export const RESOURCE_LOCKED = 405;
export const PRECONDITION_FAILED = 406;
/** This one also closes the connection. */
export const INTERNAL_ERROR = 541;

/** If the broker closes a connection that is being opened, amqplib reports only the frame. */
const CLOSED_AT_OPEN = /OpenOk; got <ConnectionClose/;

export interface FailedHost {
  readonly address: BrokerAddress;
  readonly reason: unknown;
}

export class NoConnection extends Error {
  constructor(readonly tried: readonly FailedHost[]) {
    super('Cannot connect to any host.', { cause: tried.at(-1)?.reason });
  }
}

/** Returns the code with which the broker closed a channel or a connection. */
export function replyCodeOf(error: unknown): number | null {
  return error instanceof Error && 'code' in error && typeof error.code === 'number' ? error.code : null;
}

/** RabbitMQ also responds with 404 if a queue exists but does not run, for example because its node is down. */
export function isStopped(error: unknown): boolean {
  return (
    replyCodeOf(error) === NOT_FOUND &&
    /down or inaccessible|stopped by supervisor|has crashed|due to timeout/.test(brokerText(error))
  );
}

/** Whether the queue or exchange does not exist. */
export function isMissing(error: unknown): boolean {
  return replyCodeOf(error) === NOT_FOUND && !isStopped(error);
}

export function isTimeout(error: unknown): boolean {
  if (error instanceof NoConnection) return error.tried.some(({ reason }) => isTimeout(reason));
  return error instanceof DeadlineExceeded;
}

/** Whether the broker rejected a publish. */
export function isNack(error: unknown): boolean {
  return error instanceof Error && error.message === 'message nacked';
}

/** Returns the broker's `max_message_size` if it closed a channel because of that limit. */
export function sizeLimitIn(error: unknown): number | null {
  if (replyCodeOf(error) !== PRECONDITION_FAILED) return null;
  const [, limit] =
    /message size \d+ is larger than (?:configured )?max size (\d+)/.exec(brokerText(error)) ?? [];
  return limit === undefined ? null : Number(limit);
}

/** Returns the reason that the broker or the socket gave. It may name queues and settings, but never a payload. */
export function brokerText(error: unknown): string {
  if (!(error instanceof Error)) return 'connection closed';
  const [, quoted] = /with message "(.*)"$/s.exec(error.message) ?? [];
  if (quoted !== undefined) return quoted;
  if (error instanceof DeadlineExceeded) return error.message;
  if ('code' in error && typeof error.code === 'string') return error.code;
  if (CLOSED_AT_OPEN.test(error.message))
    return 'the virtual host does not exist, or the user has no access to it';
  if (/^(Frame size|Invalid frame)/.test(error.message)) return 'the server does not speak AMQP 0-9-1';
  return /ETIMEDOUT/.test(error.message) ? 'ETIMEDOUT' : 'connection closed';
}

/**
 * Converts an error of amqplib, for a request that changed nothing, to one of this package. An internal error is returned
 * as it is. `action` begins the message, such as "reserve()".
 */
export function translateError(error: unknown, action: string): Error {
  if (error instanceof QueueException || isInternalError(error)) return error;
  if (error instanceof NoConnection) {
    return isInternalError(error.cause) ? error.cause : connectionFailed(error, action);
  }
  const code = replyCodeOf(error);
  if (code === null) {
    return new ConnectionFailed(
      `${action}: RabbitMQ did not respond (${brokerText(error)}). Nothing was stored. Try again, and check that the ` +
        'broker is running.',
      { cause: error },
    );
  }
  const advice =
    code === ACCESS_REFUSED
      ? 'Grant the user the permissions that docs/backends/rabbitmq.md lists.'
      : 'Try again later. Workers do that automatically.';
  return new ServerRefused(
    `${action}: RabbitMQ rejected the request (${brokerText(error)}). Nothing was changed. ${advice}`,
    { cause: error },
  );
}

export function translateErrors<T>(action: string, work: Promise<T>): Promise<T> {
  return work.catch((error: unknown) => {
    throw translateError(error, action);
  });
}

function connectionFailed({ tried, cause }: NoConnection, action: string): ConnectionFailed {
  const reasons = tried.map(({ address, reason }) => `${hostAndPort(address)}: ${brokerText(reason)}`);
  const advice = tried.some(({ reason }) => isLoginRejected(reason))
    ? 'Check the user name, password and virtual host in the URL.'
    : 'Check that the broker is running and that the URL is correct.';
  return new ConnectionFailed(
    `${action}: cannot connect to RabbitMQ (${reasons.join('; ')}). Nothing was stored. ${advice}`,
    { cause },
  );
}

function isLoginRejected(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return error.message.startsWith('Handshake terminated by server') || CLOSED_AT_OPEN.test(error.message);
}

function isInternalError(error: unknown): error is Error {
  return error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError;
}
