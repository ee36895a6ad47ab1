import { ConnectionFailed, OutcomeUnknown } from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { CONNECTION_CLOSED_ERROR_MSG, WAITING_CHILDREN_ERROR } from './constants.js';
import type { Untyped } from './untyped.js';

/** BullMQ's processors throw it after `job.moveToWaitingChildren()`. */
export class WaitingChildrenError extends Error {
  override name = 'WaitingChildrenError';

  constructor(message = WAITING_CHILDREN_ERROR) {
    super(message);
  }
}

/** BullMQ's error for a call on a closed connection. */
export class ConnectionClosedError extends Error {
  override name = 'ConnectionClosedError';

  constructor(message = CONNECTION_CLOSED_ERROR_MSG, cause?: unknown) {
    super(message, { cause });
  }
}

/** Resolves after `ms`, or as soon as the controller aborts. */
export async function delay(ms: number, abortController?: AbortController): Promise<void> {
  await sleep(ms, abortController?.signal);
}

/** It narrows a union of settings and clients, without the types of ioredis. */
type Client = Record<'connect' | 'disconnect' | 'duplicate', (...args: Untyped[]) => Untyped>;

/** Whether this is a Redis client, and not its settings. */
export function isRedisInstance(value: Untyped): value is Client {
  return [value?.connect, value?.disconnect, value?.duplicate].every(
    (member) => typeof member === 'function',
  );
}

/** Whether this is the client of a Redis Cluster. */
export function isRedisCluster(value: Untyped): value is Client & { nodes(): Untyped[] } {
  return Boolean(value?.isCluster) && isRedisInstance(value);
}

/** Returns false if an error says that a connection is closed, or that the server is unreachable. */
export function isNotConnectionError(error: Error): boolean {
  const code: unknown = Reflect.get(error, 'code');
  const isClosed = error instanceof ConnectionClosedError || error.message === CONNECTION_CLOSED_ERROR_MSG;
  const isRefused = code === 'ECONNREFUSED' || error.message.includes('ECONNREFUSED');
  const isOutage =
    error instanceof ConnectionFailed || error instanceof OutcomeUnknown || code === 'worker.connection-lost';
  return !(isClosed || isRefused || isOutage);
}

/** Returns the `parentKey` for the option `parent` of a job. */
export function getParentKey(parent?: { id: string; queue: string }): string | undefined {
  return parent && `${parent.queue}:${parent.id}`;
}
