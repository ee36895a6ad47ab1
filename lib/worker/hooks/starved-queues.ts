import { type Feature, ignoreOutage, type QueueConnection } from '../../queue/index.js';
import type { Slots } from '../fetch/slots.js';
import type { WorkerContext } from '../options.js';

const CHECK_MS = 2_000;
const LONG_WAIT_MS = 10_000;
/** Bounds the requests of a busy worker whose other queues are merely empty. */
const COUNTS_PER_CHECK = 3;
const LONGEST_RECOUNT_MS = 30_000;

const ADVICE =
  'Give each queue its own slots with concurrencyPerQueue or --concurrency-per-queue, and set no lower total concurrency.';

/** A queue that has started no job since all slots were found busy. */
interface Stall {
  readonly starts: number;
  readonly since: number;
  countAt: number;
  /** Since when jobs have been found waiting. */
  seenAt: number | null;
}

/** Warns once if a queue's jobs wait long only because other queues hold every slot. */
export function starvedQueues(
  connection: QueueConnection,
  { options, log, stopping }: WorkerContext,
  slots: Slots,
  holdsJobOf: (queue: string) => boolean,
): Feature {
  let stalls = new Map<string, Stall>();

  async function isStarved(queue: string, stall: Stall, now: number): Promise<boolean> {
    const { ready, paused, oldestReadySeconds } = await connection.backend.count(queue);
    const hasJobs = holdsJobOf(queue) || (ready > 0 && !paused);
    stall.seenAt = hasJobs ? (stall.seenAt ?? now) : null;
    // A broker does not report the age of a job.
    const ageMs = Math.max((oldestReadySeconds ?? 0) * 1_000, now - (stall.seenAt ?? now));
    const leftMs = LONG_WAIT_MS - Math.min(ageMs, now - stall.since + CHECK_MS);
    stall.countAt = now + (hasJobs && leftMs > 0 ? leftMs : Math.min(now - stall.since, LONGEST_RECOUNT_MS));
    return hasJobs && leftMs <= 0 && !(await connection.limitStatus(queue, 1))?.heldBy;
  }

  return {
    async periodicTask() {
      if (stopping.aborted) return null;
      const now = performance.now();
      const busy = new Set(slots.all().map(({ job }) => job.queue));
      const shutOut =
        slots.free > 0 || options.isPaused ? [] : options.queues.filter((each) => !busy.has(each));
      const stallOf = (queue: string): Stall => {
        const [stall, starts] = [stalls.get(queue), slots.startsOf(queue)];
        return stall?.starts === starts
          ? stall
          : { starts, since: now, countAt: now + CHECK_MS, seenAt: null };
      };
      stalls = new Map(shutOut.map((queue) => [queue, stallOf(queue)]));
      const due = [...stalls].filter(([, { countAt }]) => countAt <= now + CHECK_MS / 2);
      for (const [queue, stall] of due
        .sort(([, a], [, b]) => a.countAt - b.countAt)
        .slice(0, COUNTS_PER_CHECK)) {
        if (stopping.aborted || !(await isStarved(queue, stall, now).catch(ignoreOutage))) continue;
        log.worker('warn', 'worker.queue-starved', { queues: [queue], heldBy: [...busy], advice: ADVICE });
        return null;
      }
      return CHECK_MS;
    },
  };
}
