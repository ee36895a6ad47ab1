import { ConnectionFailed, OutcomeUnknown, ServerRefused } from '../../contract/index.js';
import { DeadlineExceeded } from '../../internal/deadline.js';
import { NO_PASSWORD_ADVICE, NoPassword } from '../../internal/password.js';

/** A command got no response. If `sent` is true, it was written to a socket and may have been applied. */
export class NoResponse extends Error {
  constructor(
    readonly sent: boolean,
    cause: unknown,
  ) {
    super(sent ? 'A command was sent and got no response.' : 'A command was not sent.', { cause });
  }
}

/** The server rejected the SELECT of a new connection. */
export class DatabaseNotSelected extends Error {
  constructor(cause: unknown) {
    super(`the server did not select database ${Number(Object(cause).command.args[0])}`, { cause });
  }
}

/** Without a login, every command fails and says so itself. */
export function isSelectRejected(error: unknown): boolean {
  return isReply(error) && Object(error).command?.name === 'select' && replyCodeOf(error) !== 'NOAUTH';
}

/** Whether the error is a timeout of ours or of the network, or that of ioredis for a cluster's slot table. */
export function isTimeout(error: unknown): boolean {
  return (
    error instanceof Error && (Reflect.get(error, 'code') === 'ETIMEDOUT' || error.message === 'timeout')
  );
}

/** Redis 6 puts this in front of an error that a command raised inside a script. */
const SCRIPT_PREFIX = /^ERR Error running script .*?@user_script: ?\d+: -?(?=[A-Z]{3,} )/;

export function isReply(error: unknown): error is Error {
  return error instanceof Error && error.name === 'ReplyError';
}

/** The code that begins an error reply, such as OOM. It is undefined for any other error. */
export function replyCodeOf(error: unknown): string | undefined {
  return isReply(error) ? /^[A-Z]+/.exec(error.message.replace(SCRIPT_PREFIX, ''))?.[0] : undefined;
}

/** Whether the server is a replica, which it may have become in a failover. */
export function isFromReplica(error: unknown): boolean {
  const code = replyCodeOf(error);
  return code === 'READONLY' || code === 'MASTERDOWN';
}

/** Servers and proxies repeat the arguments of a command that they do not know. */
const ECHO = /,? with args beginning with:[^\n]*/g;

/** Removes the arguments of the command from an error. They are payloads or a password, and the error may be logged. */
export function withoutArguments(error: unknown): unknown {
  for (let inner = error; inner instanceof Error; inner = Reflect.get(inner, 'lastNodeError')) {
    Reflect.deleteProperty(inner, 'command');
    if (inner.message.search(ECHO) === -1) continue;
    Object.defineProperties(inner, {
      message: { value: inner.message.replaceAll(ECHO, ''), writable: true, configurable: true },
      stack: { value: inner.stack?.replaceAll(ECHO, ''), writable: true, configurable: true },
    });
  }
  return error;
}

const ADVICE: Record<string, string> = {
  NOPERM: 'Grant the commands and keys that docs/backends/redis.md lists.',
  WRONGTYPE: 'A key of the queue holds other data. Find what writes to it, or give the queue its own prefix.',
  MISCONF:
    'The server cannot save to its disk. Check whether that disk is full or read-only, and read its log.',
  NOREPLICAS: 'Too few replicas are connected. Check them and min-replicas-to-write, then try again.',
  OOM: 'The server has reached its memory limit. Free some memory or raise maxmemory, then try again.',
};

/**
 * Turns an error of Redis into the exception that callers expect. An internal error is returned unchanged. `action` begins
 * the message, such as "reserve()".
 */
export function translateError(error: unknown, action: string): unknown {
  if (error instanceof NoResponse) return noResponse(error, action);
  if (!isReply(error)) return error;
  const code = codeOf(error);
  // Lua has no rollback. Errors with a code of their own, such as OOM or WRONGTYPE, are raised before the first write.
  if (code === 'ERR' && error.message.includes('user_script')) {
    return new OutcomeUnknown(
      `${action}: a script stopped with an error on the Redis server and may have been applied in part. See the cause, ` +
        'and run `npx kinetis-queue doctor` to check the permissions.',
      { cause: error },
    );
  }
  const advice = ADVICE[code] ?? 'You can try again. A worker retries automatically.';
  const message = `${action}: Redis rejected the command (${code}). Nothing was changed. ${advice}`;
  return Object.assign(new ServerRefused(message, { cause: error }), { isForbidden: code === 'NOPERM' });
}

export function translated<T>(action: string, work: Promise<T>): Promise<T> {
  return work.catch((error: unknown) => Promise.reject(translateError(error, action)));
}

function noResponse({ sent, cause }: NoResponse, action: string): Error {
  if (sent) {
    return new OutcomeUnknown(
      `${action}: Redis did not respond (${codeOf(cause)}). The change may have been applied, so repeating a push can ` +
        'create a duplicate.',
      { cause },
    );
  }
  if (cause instanceof DatabaseNotSelected) {
    return new ConnectionFailed(
      `${action}: could not connect to Redis (${cause.message}). Nothing was sent. Choose a database that the server has ` +
        'and the user may select, or use database 0 and set "prefix".',
      { cause },
    );
  }
  const noPassword = noPasswordIn(cause);
  if (noPassword !== undefined) {
    const message = `${action}: could not connect to Redis (${noPassword.message}). Nothing was sent. ${NO_PASSWORD_ADVICE}`;
    return new ConnectionFailed(message, { cause });
  }
  return new ConnectionFailed(
    `${action}: could not connect to Redis (${codeOf(cause)}). Nothing was sent. If this continues, check that the server ` +
      'is running and that the URL, the password and the TLS settings are correct.',
    { cause },
  );
}

function noPasswordIn(error: unknown): NoPassword | undefined {
  if (!(error instanceof Error)) return undefined;
  const inner: unknown = Reflect.get(error, 'lastNodeError') ?? error.cause;
  return error instanceof NoPassword ? error : noPasswordIn(inner);
}

/** Never returns the message of a reply, which may quote arguments. */
function codeOf(error: unknown): string {
  if (isReply(error)) return replyCodeOf(error) ?? 'an error';
  if (!(error instanceof Error)) return 'connection closed';
  if (error instanceof DeadlineExceeded) {
    return error.cause === undefined ? error.message : `${error.message}, ${codeOf(error.cause)}`;
  }
  return 'code' in error ? String(error.code) : 'connection closed';
}
