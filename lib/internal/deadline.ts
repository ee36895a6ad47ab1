/** The longest delay that a timer accepts. A longer one would fire at once. */
export const LONGEST_TIMER_MS = 2_147_483_647;

const TICKS = 10;
/** The share of a tick that counts when the event loop was blocked. It is not zero, so that every deadline expires. */
const BLOCKED_SHARE = 0.1;
const SMALLEST_JUMP_MS = 50;

/**
 * Calls `expired` after `timeoutMs`, unless the returned function cancels it first. Use it for every wait on a server.
 *
 * A plain timer would blame the server for a blocked event loop: it fires before the waiting reply is read, or before the
 * request was even written. Here a block uses up at most a tenth of the timeout, however long it lasts, and sockets are
 * read once more before the deadline expires. With `ignoresJumps`, the time that a test skips with fake timers does not count.
 */
export function setDeadline(timeoutMs: number, expired: () => void, ignoresJumps = false): () => void {
  const tickMs = Math.min(Math.ceil(timeoutMs / TICKS), LONGEST_TIMER_MS);
  let leftMs = timeoutMs;
  let timer: NodeJS.Timeout | undefined;
  let isCancelled = false;
  const expire = (): void => {
    if (!isCancelled) expired();
  };
  const tick = (): void => {
    const waitMs = Math.min(tickMs, leftMs);
    const dueAt = performance.now() + waitMs;
    const offsetMs = ignoresJumps ? Date.now() - (dueAt - waitMs) : Infinity;
    timer = setTimeout(() => {
      // Only Date has jumped. A timer that is set now would fire within the same jump.
      if (Date.now() - performance.now() - offsetMs > Math.max(waitMs / 2, SMALLEST_JUMP_MS))
        return void setImmediate(() => isCancelled || tick());
      const wasBlocked = performance.now() - dueAt > tickMs;
      leftMs -= wasBlocked ? tickMs * BLOCKED_SHARE : waitMs;
      if (leftMs > 0) tick();
      else setImmediate(expire);
    }, waitMs);
  };
  tick();
  return () => {
    isCancelled = true;
    // Node discards its list for a duration with the last referenced timer, and the next deadline would have to rebuild it.
    clearTimeout(timer?.unref());
  };
}

/** A deadline for a socket, which knows nothing of an application's fake timers. */
export const setSocketDeadline = (ms: number, expired: () => void) => setDeadline(ms, expired, true);

/** A server did not respond in time. It has a code, as network errors do. */
export class DeadlineExceeded extends Error {
  readonly code = 'ETIMEDOUT';

  constructor(readonly timeoutMs: number) {
    super(`no response within ${timeoutMs} ms`);
  }
}

/**
 * Settles as `work` does, or rejects with `DeadlineExceeded`. The work is not cancelled. A value that arrives too late is
 * passed to `late`, which can close or return it.
 */
export function within<T>(timeoutMs: number, work: Promise<T>, late?: (value: T) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    let isLate = false;
    const cancel = setDeadline(timeoutMs, () => {
      isLate = true;
      reject(new DeadlineExceeded(timeoutMs));
    });
    work.then(
      (value) => {
        cancel();
        if (isLate) late?.(value);
        else resolve(value);
      },
      (error: unknown) => {
        cancel();
        reject(error);
      },
    );
  });
}

/** Returns whether `work` ended in time, with or without an error. Never rejects. */
export function endsWithin(timeoutMs: number, work: Promise<unknown>): Promise<boolean> {
  const ended = (): boolean => true;
  return within(timeoutMs, work.then(ended, ended)).catch(() => false);
}
