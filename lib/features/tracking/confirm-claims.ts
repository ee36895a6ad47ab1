import type { Feature, HeldDelivery, QueueConnection, Verdict } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { SHORTEST_CLAIM_MS } from './claim.js';
import { stateIn } from './job-record.js';
import { Outages } from './outages.js';
import { claimOf } from './tracked-runs.js';
import type { Tracker } from './tracker.js';

/**
 * Requeues a job whose claim has ended before its start, because the next job of its key or schedule may have run in the
 * meantime. Only a delivery that has been slow enough for that causes a request.
 */
export function confirmClaims(connection: QueueConnection, tracker: Tracker): WorkerFeature {
  const inWorker = (worker: WorkerContext): Feature => {
    if (!connection.hasStateStore) return {};
    const outages = new Outages(connection, worker);
    const confirm = async ({ job }: HeldDelivery): Promise<Verdict | undefined> => {
      try {
        if (stateIn(await tracker.records.read(job.id)) === 'running') return undefined;
      } catch (error) {
        return outages.requeue(error);
      }
      return outages.requeue(new Error("The job's claim ended before the job could start."));
    };
    return {
      beforeRun: (delivery) =>
        delivery.job.body.track === undefined ||
        delivery.durationMs < SHORTEST_CLAIM_MS ||
        claimOf(delivery)?.isForUndo
          ? undefined
          : confirm(delivery),
    };
  };
  return { inWorker };
}
