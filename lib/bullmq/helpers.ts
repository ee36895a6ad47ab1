import { sleep } from '../internal/time.js';
import { CONNECTION_CLOSED_ERROR_MSG, WAITING_CHILDREN_ERROR } from './constants.js';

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
