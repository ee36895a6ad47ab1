import type { BrowsingBackend } from '../../../contract/index.js';
import { eachPage } from '../../../internal/each-page.js';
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
  if (stop.aborted) return;
  const ids: string[] = [];
  const pages = eachPage((start) => backend.listJobs({ queue, state: 'ready', limit: BATCH_SIZE, ...start }));
  for await (const page of pages) {
    // Each delivery raises the serial.
    ids.push(...page.jobs.filter(({ header }) => Number(header?.serial) > 0).map(({ id }) => id));
    if (stop.aborted) return;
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
