import { hasGroups, limitsOf, QueueServerException } from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import { errorFields, type WorkerContext } from '../../worker/index.js';
import { QueuePermits } from './queue-permits.js';
import { StoredLimits } from './stored-limits.js';

/** How long the permits of a dead worker last if the backend has no lease. */
const DEFAULT_LEASE_SECONDS = 30;

/** Applies the limits of a backend that cannot do that itself. It must come first, because a job that waits is not running. */
export function sharedLimits(
  connection: QueueConnection,
  { options: { queues, concurrency }, log, stopping, stopped }: WorkerContext,
): Feature {
  const { backend, settings } = connection;
  const limited = queues.filter((queue) => limitsOf(settings.limits, queue) !== undefined);
  if (limited.length === 0 || hasGroups(backend)) return {};
  const stored = new StoredLimits(connection);
  const byQueue = new Map<string, QueuePermits>();
  return {
    /** An outage does not keep the worker from starting, because its other queues need no store. */
    async beforeStart() {
      await stored.client.store.connect().catch((error: unknown) => {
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
        acquire: (request) => stored.acquire(queue, request),
        wake,
        onError: (error) =>
          log.worker('error', 'worker.limits-unavailable', { queue, ...errorFields(error) }),
      });
      byQueue.set(queue, permits);
      return permits;
    },
    beforeRun: (delivery) => byQueue.get(delivery.job.queue)?.start(delivery),
  };
}
