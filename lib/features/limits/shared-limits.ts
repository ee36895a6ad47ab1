import { hasGroups, LIMITS_RENEWAL_MS, limitsOf, QueueServerException } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import type { Feature, HeldDelivery, QueueConnection } from '../../queue/index.js';
import { errorFields, type WorkerContext } from '../../worker/index.js';
import { QueuePermits } from './queue-permits.js';
import { StoredLimits } from './stored-limits.js';

/** How long the permits of a dead worker last if the backend has no lease. */
const DEFAULT_LEASE_SECONDS = 30;

/**
 * Renews a worker's limits and refunds the starts of jobs that it drops. It also applies the limits of a backend that cannot
 * do that itself. It must come first, because a job that waits is not running.
 */
export function sharedLimits(
  connection: QueueConnection,
  { options: { queues, concurrency }, log, stopping, stopped }: WorkerContext,
): Feature {
  const { backend, settings } = connection;
  const limited = queues.filter((queue) => limitsOf(settings.limits, queue) !== undefined);
  if (limited.length === 0) return {};
  if (hasGroups(backend)) {
    const refunded = new Set<string>();
    const renew = async (queue: string): Promise<void> => {
      refunded.delete(queue);
      await backend.renewLimits?.(queue);
    };
    return {
      periodicTask: (signal) => renewAll(limited, signal, renew),
      afterRun: onDropped(({ job }) => {
        if (!limited.includes(job.queue)) return;
        refunded.add(job.queue);
        backend.refundStart?.(job.handle);
      }),
      beforeStop: async () =>
        void (await endsWithin(LIMITS_RENEWAL_MS, Promise.allSettled([...refunded].map(renew)))),
    };
  }
  const stored = new StoredLimits(connection);
  const byQueue = new Map<string, QueuePermits>();
  return {
    /** An outage does not keep the worker from starting, because its other queues need no store. */
    async beforeStart() {
      await stored.records.client.store.connect().catch((error: unknown) => {
        if (!(error instanceof QueueServerException)) throw error;
      });
    },
    fetchLimit(queue, wake) {
      const limits = limitsOf(settings.limits, queue);
      if (limits === undefined) return undefined;
      const permits = new QueuePermits({
        stopping,
        stopped,
        limits,
        leaseMs: Math.ceil((backend.leaseSeconds ?? DEFAULT_LEASE_SECONDS) * 1_000),
        waitingSlots: queues.length === 1 ? concurrency : Math.floor(concurrency / (limited.length + 1)),
        requeueCosts: !backend.capabilities.freeDeferral,
        propose: (isFirst) => stored.propose(queue, limits, isFirst),
        acquire: (request) => stored.acquire(queue, request),
        wake,
        onError: (error) =>
          log.worker('error', 'worker.limits-unavailable', { queue, ...errorFields(error) }),
      });
      byQueue.set(queue, permits);
      return permits;
    },
    beforeRun: (delivery) => byQueue.get(delivery.job.queue)?.start(delivery),
    periodicTask: (signal) => renewAll(limited, signal, (queue) => byQueue.get(queue)?.renew()),
    afterRun: onDropped((delivery) => byQueue.get(delivery.job.queue)?.refund(delivery)),
  };
}

async function renewAll(
  queues: readonly string[],
  signal: AbortSignal,
  renew: (queue: string) => unknown,
): Promise<number> {
  try {
    for (const queue of queues) if (!signal.aborted) await renew(queue);
  } catch (error) {
    // The fetch loop reports problems with the server.
    if (!(error instanceof QueueServerException) && !signal.aborted) throw error;
  }
  return LIMITS_RENEWAL_MS;
}

/** A job that is requeued without running keeps its start, or it could be redelivered in a busy loop. */
function onDropped(refund: (delivery: HeldDelivery) => void): NonNullable<Feature['afterRun']> {
  return (delivery, { action }) => {
    if (delivery.isSkipped && (action === 'discard' || action === 'succeed')) refund(delivery);
    return undefined;
  };
}
