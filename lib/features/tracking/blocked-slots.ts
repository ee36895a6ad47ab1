import { limitsOf } from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';

const CHECK_MS = 2_000;
/** No job has started for this long in slots that count as blocked. */
const BLOCKED_MS = 5_000;

const ADVICE =
  'If handlers await result(), wait() or watch() of jobs that need their slots, they wait until their timeout. Use ' +
  'queue.flow() or a chain, or run the awaited jobs in other workers. If those are on another queue, give it its own ' +
  'slots with concurrencyPerQueue.';

/**
 * Warns once if handlers seem to hold every slot while they wait for jobs that need one. A wait does not know its caller, so
 * this looks for as many waits as slots, which all began after those slots were taken.
 */
export function warnOfBlockedSlots(connection: QueueConnection): WorkerFeature {
  const inWorker = ({ options, running, log }: WorkerContext): Feature => ({
    async periodicTask() {
      if (!connection.hasStateStore) return null;
      const waits = [...connection.state('A wait').waits];
      const all = waits.length === 0 ? [] : running();
      const slotsOf = (queue: string): number =>
        Math.min(
          options.concurrencyByQueue?.get(queue) ?? Infinity,
          limitsOf(connection.settings.limits, queue)?.concurrency ?? Infinity,
        );
      const budgets = [
        { queues: options.queues, slots: options.concurrency },
        ...options.queues.map((queue) => ({ queues: [queue], slots: slotsOf(queue) })),
      ];
      const blocked = budgets.find(({ queues, slots }) => {
        const ages = all.filter(({ job }) => queues.includes(job.queue)).map(({ durationMs }) => durationMs);
        if (ages.length < slots || Math.min(...ages) < BLOCKED_MS) return false;
        const takenAt = performance.now() - Math.max(...ages);
        return (
          waits.filter(
            ({ since, queue }) =>
              since >= takenAt && (queue === null || queues.some((each) => each === queue)),
          ).length >= slots
        );
      });
      if (blocked === undefined) return CHECK_MS;
      const jobs = [...new Set(all.map(({ job }) => job.class))];
      log.worker('warn', 'worker.slots-blocked', { queues: blocked.queues, jobs, advice: ADVICE });
      return null;
    },
  });
  return { inWorker };
}
