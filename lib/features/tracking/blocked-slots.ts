import type { Feature, HeldDelivery, QueueConnection } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { Tracker } from './tracker.js';

const CHECK_MS = 2_000;
/** No job has started for this long in slots that count as blocked. */
const BLOCKED_MS = 5_000;

const ADVICE =
  'If handlers await result(), wait() or watch() of jobs that need their slots, they wait until their timeout. Use ' +
  'queue.flow() or a chain, or run the awaited jobs on a queue with its own concurrency.';

/**
 * Warns once if handlers seem to hold every slot while they wait for jobs that need one. A wait does not know its caller, so
 * this looks for as many waits as slots, which all began after those slots were taken.
 */
export function warnOfBlockedSlots(connection: QueueConnection): WorkerFeature {
  const inWorker = ({ options, running, log }: WorkerContext): Feature => ({
    async periodicTask() {
      if (!connection.hasStateStore) return null;
      const waits = connection.feature(Tracker).waits.flatMap((list) => list());
      const isBlocked = (
        held: readonly HeldDelivery[],
        slots: number,
        queues: readonly string[],
      ): boolean => {
        if (held.length < slots || held.some(({ durationMs }) => durationMs < BLOCKED_MS)) return false;
        const takenAt = performance.now() - Math.max(...held.map(({ durationMs }) => durationMs));
        return (
          waits.filter(({ since, queue }) => since >= takenAt && (queue === null || queues.includes(queue)))
            .length >= slots
        );
      };
      const all = waits.length === 0 ? [] : running();
      const queues = isBlocked(all, options.concurrency, options.queues)
        ? options.queues
        : [...(options.concurrencyByQueue ?? [])]
            .filter(([queue, slots]) =>
              isBlocked(
                all.filter(({ job }) => job.queue === queue),
                slots,
                [queue],
              ),
            )
            .map(([queue]) => queue);
      if (queues.length === 0) return CHECK_MS;
      const jobs = [...new Set(all.map(({ job }) => job.class))];
      log.worker('warn', 'worker.slots-blocked', { queues, jobs, advice: ADVICE });
      return null;
    },
  });
  return { inWorker };
}
