import type { BeforeRedrive, DeadLetterBackend, FailedJobsBackend } from '../contract/index.js';
import { Keys } from '../features/keys/index.js';
import { type OnRetried, prepareRetry, trackedJobOf, Tracker } from '../features/tracking/index.js';
import type { QueueConnection } from '../queue/index.js';

/** Presents dead-letter queues as failed jobs that can only be retried all at once. Any other call rejects with `unsupported()`. */
export function asFailedJobs(
  backend: DeadLetterBackend,
  connection: QueueConnection,
  unsupported: () => Error,
  onRetried?: OnRetried,
): FailedJobsBackend {
  const reject = (): Promise<never> => Promise.reject(unsupported());
  return Object.assign(Object.create(backend) as DeadLetterBackend, {
    listFailed: reject,
    findFailed: reject,
    retryFailed: reject,
    forgetFailed: reject,
    flushFailed: reject,
    flushFailedBefore: reject,
    retryAllFailed: (queue?: string) => backend.redrive(queue, updatingRecords(connection, onRetried)),
  });
}

/** A retried job takes its unique key again, and its status reads `waiting` once it is back in its queue. */
function updatingRecords(connection: QueueConnection, onRetried: OnRetried | undefined): BeforeRedrive {
  if (!connection.hasStateStore) return async () => async () => undefined;
  const takenKeys = new Set<string>();
  return async (letter) => {
    const releaseKey = await connection.feature(Keys).retake(letter, takenKeys);
    if (releaseKey === null) return null;
    const job = trackedJobOf(letter);
    const markWaiting = job && (await prepareRetry(connection.feature(Tracker), job));
    return async (isSent) => {
      if (isSent && job?.body.parent) onRetried?.(job.body);
      return isSent ? markWaiting?.() : releaseKey();
    };
  };
}
