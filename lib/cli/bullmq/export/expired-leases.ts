import type { BrowsingBackend } from '../../../contract/index.js';
import { jobIn } from '../../../queue/index.js';
import { BATCH_SIZE } from '../../transfer.js';

/**
 * A job whose lease has expired is listed as ready, but gets its place in the queue back only when it is requeued. A fetch
 * would do that, but it obeys pauses and limits, and would lease other jobs.
 */
export async function requeueExpired(
  backend: BrowsingBackend,
  queue: string,
  stop: AbortSignal,
): Promise<void> {
  const ids: string[] = [];
  for (let cursor: string | null | undefined; cursor !== null && !stop.aborted;) {
    const page = await backend.listJobs({
      queue,
      state: 'ready',
      limit: BATCH_SIZE,
      ...(cursor !== undefined && { cursor }),
    });
    // Each delivery raises the serial.
    ids.push(...page.jobs.filter(({ header }) => Number(header?.serial) > 0).map(({ id }) => id));
    cursor = page.cursor;
  }
  while (ids.length > 0 && !stop.aborted)
    await Promise.all(ids.splice(0, BATCH_SIZE).map((id) => requeueIfExpired(backend, queue, id)));
}

/** As in a fetch, the lost delivery counts as an attempt. If a worker takes the job first, the receipt is stale. */
async function requeueIfExpired(backend: BrowsingBackend, queue: string, id: string): Promise<void> {
  const reservation = await backend.findReservation?.(queue, id);
  if (reservation?.job.state !== 'ready') return;
  const job = jobIn(reservation.job);
  if (job === null) return;
  const { receipt } = reservation;
  const changes = { attempts: job.header.attempts + 1 };
  const [outcome] = await backend.settle([{ operation: 'release', receipt, changes, delaySeconds: 0 }]);
  if (outcome && 'error' in outcome) throw outcome.error;
}
