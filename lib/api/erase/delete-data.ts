// The second half of an erasure: the data of jobs that can no longer run. Every deletion is safe to repeat.
import { type FailedJobsBackend, inKnownQueue, outcomesOf } from '../../contract/index.js';
import { Batches, eraseMembers } from '../../features/batches/index.js';
import { Keys } from '../../features/keys/index.js';
import { eraseSteps, Steps } from '../../features/steps/index.js';
import { deleteFailedJob, Tracker } from '../../features/tracking/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { eraseBullMqRecords } from './bullmq-records.js';
import type { Target } from './selection.js';
import { byBatch } from './stop-jobs.js';

/** Returns the jobs that an operator or a batch has retried meanwhile. */
export async function deleteData(connection: QueueConnection, targets: readonly Target[]): Promise<Target[]> {
  const areGone = await Promise.all(targets.map((target) => deleteJob(connection, target)));
  const gone = targets.filter((_, index) => areGone[index]);
  for (const [batch, members] of byBatch(gone)) {
    const places = members.map(({ id, links }) => ({ id, index: links.batch?.index }));
    await eraseMembers(connection.feature(Batches), batch, places);
  }
  // An outcome can be hidden by its expiry, or by a record of its job.
  const tracked = gone.filter(({ links }) => links.isTracked);
  for (const [queue, jobs] of Map.groupBy(tracked, (target) => target.queue)) {
    const ids = jobs.map(({ id }) => id);
    await outcomesOf(connection.backend)?.remove(queue, ids);
  }
  const withNotes = gone.filter(({ links }) => links.hasNotes);
  if (connection.hasStateStore) await eraseBullMqRecords(connection, withNotes);
  return targets.filter((_, index) => !areGone[index]);
}

async function deleteJob(connection: QueueConnection, target: Target): Promise<boolean> {
  const { id, queue, links } = target;
  const { records, scheduleRuns, outputs } = connection.feature(Tracker);
  const status = links.isTracked ? await records.find(id) : undefined;
  const failedIn = target.failedIn ?? (status?.value?.state === 'failed' ? { queue } : undefined);
  if (failedIn && !(await deleteFailed(connection, id, failedIn))) return false;
  if (status === undefined) return true;
  if (links.hasSteps || links.parent) await eraseSteps(connection.feature(Steps), id, links.parent);
  if (!(await records.erase(id, queue, status))) return false;
  await outputs.deleteUnlessKept(id);
  if (links.key) await connection.feature(Keys).forgetLast(queue, links.key, id);
  if (links.schedule) await scheduleRuns.eraseError(links.schedule, id);
  return true;
}

async function deleteFailed(
  connection: QueueConnection,
  id: string,
  { queue, backend = connection.backend as FailedJobsBackend }: NonNullable<Target['failedIn']>,
): Promise<boolean> {
  const stored = await inKnownQueue(backend).findFailed(id, queue);
  if (stored === null) return true;
  if (!connection.hasStateStore) return inKnownQueue(backend).forgetFailed(id, queue);
  return deleteFailedJob(backend, connection.feature(Tracker), stored, { keepsDebts: true, keepsData: true });
}
