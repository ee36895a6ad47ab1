import { sleep } from '../../internal/time.js';

/** One second in all. */
const PAUSES_MS: readonly number[] = Array.from({ length: 20 }, () => 50);

/**
 * Lets a worker finish what it is doing to a job. It calls `read` until `isAtWork` is false, and returns that result. The worker
 * may have crashed, so it gives up after the last pause, without another read, and returns undefined.
 */
export async function waitForWorker<Seen>(
  read: () => Promise<Seen>,
  isAtWork: (seen: Seen) => boolean = Boolean,
  pausesMs = PAUSES_MS,
): Promise<Seen | undefined> {
  for (const pauseMs of pausesMs) {
    const seen = await read();
    if (!isAtWork(seen)) return seen;
    await sleep(pauseMs);
  }
  return undefined;
}
