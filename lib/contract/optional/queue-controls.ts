// The optional methods that act on whole queues: clearing, listing and pausing.
import type { QueueBackend } from '../queue-backend.js';

/** A backend that can discard waiting jobs. Declared by `capabilities.clear`. */
export interface ClearingBackend extends QueueBackend {
  /**
   * Removes ready and delayed jobs, frees their unique keys, and returns how many it removed. It never removes a
   * reservation, even an expired one, because a job that is deleted while it runs can be neither acked nor retried.
   */
  clear(queue: string): Promise<number>;
  /** Like `clear()`, for only the jobs that match the filter. */
  clearMatching?(queue: string, filter: ClearFilter): Promise<number>;
}

/** Selects waiting jobs. A job must match every field that is set. */
export interface ClearFilter {
  /** A delayed job that is due counts as ready. */
  readonly state?: 'ready' | 'delayed' | undefined;
  /** Compared with `pushedAt` of the job's body. A job without a readable one does not match. */
  readonly pushedBefore?: Date | undefined;
}

export function isClearing(backend: QueueBackend): backend is ClearingBackend {
  return backend.capabilities.clear;
}

/** A backend that can name its queues. Declared by `capabilities.listQueues`. */
export interface ListingBackend extends QueueBackend {
  /** Returns the sorted names of the queues that have ready, delayed or reserved jobs. Failed jobs do not count. */
  queues(): Promise<readonly string[]>;
}

export function canListQueues(backend: QueueBackend): backend is ListingBackend {
  return backend.capabilities.listQueues;
}

/**
 * A backend that can pause a queue for all workers. Nothing is reserved from a paused queue, but pushes and settlements
 * continue. Declared by `capabilities.pause`. `count()` reports the pause.
 */
export interface PausingBackend extends QueueBackend {
  /** Stops the delivery of the jobs of a queue, for all workers. */
  pauseQueue(queue: string): Promise<void>;
  /** Ends the pause of a queue. */
  resumeQueue(queue: string): Promise<void>;
  /**
   * Returns `paused` of `count()`, for a backend that is slow to count a long queue.
   *
   * @internal
   */
  readPause?(queue: string): Promise<boolean>;
}

export function canPause(backend: QueueBackend): backend is PausingBackend {
  return backend.capabilities.pause;
}
