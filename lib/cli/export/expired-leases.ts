import { type BrowsingBackend, listsReservations, type Reservation } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';

/**
 * A job whose lease has expired is listed as ready, but cannot be removed until it is requeued. A fetch would do that, but
 * it obeys pauses and limits, and would lease other jobs. As in a fetch, the lost delivery counts as an attempt.
 */
export async function requeueExpired(backend: BrowsingBackend, queue: string): Promise<void> {
  if (!listsReservations(backend)) return;
  const requeue = async ({ id, receipt }: Reservation): Promise<void> => {
    const stored = await backend.findJob(queue, id);
    const job = stored?.state === 'ready' ? jobIn(stored) : null;
    if (job === null) return;
    // If a worker has fetched the job meanwhile, the receipt is stale and nothing changes.
    const changes = { attempts: job.header.attempts + 1 };
    const [outcome] = await backend.settle([{ operation: 'release', receipt, changes, delaySeconds: 0 }]);
    if (outcome && 'error' in outcome) throw outcome.error;
  };
  await Promise.all((await backend.listReservations(queue)).map(requeue));
}
