import { setTimeout as pause } from 'node:timers/promises';

/** Shortest pause between two tries in milliseconds; up to twice as long, so that processes do not march in step. */
const PAUSE_MS = 10;

/** Tries again what a lock stopped, until `longestMs` have passed; the event loop turns in between. */
export async function retryWhileLocked<T>(
  step: () => Promise<T>,
  isLocked: (error: unknown) => boolean,
  longestMs: number,
): Promise<T> {
  let end = Date.now() + longestMs;
  for (;;) {
    try {
      return await step();
    } catch (error) {
      const pauseMs = PAUSE_MS * (1 + Math.random());
      if (!isLocked(error) || Date.now() + pauseMs >= end) throw error;
      const dueAt = Date.now() + pauseMs;
      await pause(pauseMs);
      // Time for which this process was busy does not count against the other connection.
      end += Math.max(Date.now() - dueAt - PAUSE_MS, 0);
    }
  }
}

/** How long this process may work on a database in its own thread before it looks at anything else, in milliseconds. */
const LONGEST_STRETCH_MS = 10;

/** Kept, so that a test which replaces the timers of its process does not stop the queue. */
const nextTurn = setImmediate;

let lastTurn = 0;

/**
 * SQLite answers within the calling thread, so a loop that awaits only the queue would never let timers, signals and
 * requests through. Resolves after a turn of the event loop when the last one is too long ago, else at once.
 */
export async function eventLoopTurn(): Promise<void> {
  if (performance.now() - lastTurn < LONGEST_STRETCH_MS) return;
  await new Promise((resolve) => nextTurn(resolve));
  lastTurn = performance.now();
}
