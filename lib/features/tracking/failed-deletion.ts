// Deleting a failed job by hand, with the data that other records have of it. A backend's retention does not come here.
//
// The failed job is what a second call finds, so its data goes first. A retry can win until the job itself is deleted. That retry
// needs none of the data, because its message has the arguments.
import {
  type FailedJobsBackend,
  inKnownQueue,
  MAX_FAILED_SCAN,
  type QueuedJob,
  type StoredFailedJob,
} from '../../contract/index.js';
import { eachPage } from '../../internal/each-page.js';
import { jobIn } from '../../queue/index.js';
import { deleteNotes, mayHaveNotes } from './job-details.js';
import { type FailedDelivery, trackedJobOf } from './job-record.js';
import { forgetting, notForgotten } from './job-status.js';
import type { Tracker } from './tracker.js';

export interface DeletionOptions {
  /** Keeps the steps of a job that owes undos, as the deletion of many jobs does. */
  readonly keepsDebts?: boolean;
  /** Leaves the job's status and its batch's copy alone, as retention does. */
  readonly keepsData?: boolean;
  /** Receives the deletion of the job's steps, which the caller then runs. */
  readonly deferSteps?: (deleteSteps: () => Promise<void>) => void;
}

/**
 * Deletes a failed job, and cancels the rest of its chain. Its status stays `failed`, without data. Returns false if the job has
 * left the failed jobs since the caller read it.
 */
export async function deleteFailedJob(
  backend: FailedJobsBackend,
  tracker: Tracker,
  stored: StoredFailedJob,
  { keepsDebts = false, keepsData = false, deferSteps }: DeletionOptions = {},
): Promise<boolean> {
  const { records, batches, steps } = tracker;
  const { id, queue } = stored;
  const failed = inKnownQueue(backend);
  const job = trackedJobOf(stored) ?? (mayHaveNotes(stored.body) ? jobIn(stored) : null);
  if (job === null) return failed.forgetFailed(id, queue);
  // A second failed message of a job is listed under another id. The job's chain and steps belong to the first message.
  const isSecond = job.id !== id;
  const deletesData = !keepsData && !(isSecond && (await failed.findFailed(job.id, queue)));
  if (deletesData) {
    if (await hasFailedAnew(failed, tracker, stored, job)) return false;
    await deleteData(tracker, job, 'listed');
  }
  if (!isSecond) {
    await batches.dropFailed(id);
    if (job.body.steps) await steps.beforeDelete(job);
    await records.updateLaterLinks(job.body, forgetting);
  }
  const isDeleted = await failed.forgetFailed(id, queue);
  if (!isSecond)
    await tracker.finish(() =>
      isDeleted ? records.cancelLaterLinks(job.body) : records.updateLaterLinks(job.body, notForgotten),
    );
  if (!isDeleted) return false;
  // A backend deletes by id. If the job was retried and has failed again meanwhile, that failure is the one that is gone.
  if (deletesData) await tracker.finish(() => deleteData(tracker, job, 'deleted'));
  if (isSecond || job.body.steps === undefined) return true;
  const deleteSteps = stepsDeletion(tracker, id, job.body.parent?.id, keepsDebts);
  await (deferSteps ? deferSteps(deleteSteps) : deleteSteps());
  return true;
}

/** It is created apart from the job, so that a deferred deletion does not keep the job's arguments in memory. */
function stepsDeletion(tracker: Tracker, id: string, parent: string | undefined, keepsDebts: boolean) {
  return () => tracker.finish(() => tracker.steps.afterDelete(id, parent, keepsDebts));
}

/**
 * Deletes the failed jobs of one queue or of all, and returns how many. Each is deleted by its id, because the backend's own flush
 * would also take a job that fails during the call, and leave its data behind.
 */
export async function deleteFailedJobs(
  backend: FailedJobsBackend,
  tracker: Tracker,
  queue: string | undefined,
  before?: Date,
): Promise<number> {
  const query = { limit: MAX_FAILED_SCAN, ...(queue !== undefined && { queue }) };
  // A message from another program has no time, and may be new.
  const isSelected = ({ failedAt }: StoredFailedJob) =>
    before === undefined || (failedAt.getTime() > 0 && failedAt < before);
  // The steps come last, because they take failed children along, which would not be counted.
  const stepDeletions: (() => Promise<void>)[] = [];
  const options: DeletionOptions = { keepsDebts: true, deferSteps: (each) => void stepDeletions.push(each) };
  let [deleted, isEmpty] = [0, true];
  try {
    for (let hasMore = true; hasMore;) {
      for await (const { jobs } of eachPage((start) => backend.listFailed({ ...query, ...start }))) {
        isEmpty &&= jobs.length === 0;
        const deletions = jobs
          .filter(isSelected)
          .map((job) => deleteFailedJob(backend, tracker, job, options));
        // After an error, the other deletions must still hand over their steps.
        await Promise.allSettled(deletions);
        const count = (await Promise.all(deletions)).filter(Boolean).length;
        deleted += count;
        // A backend that scans has no cursor, and shows its next jobs once the oldest are gone.
        hasMore = backend.capabilities.failedJobs === 'scan' && jobs.length === query.limit && count > 0;
      }
    }
  } finally {
    while (stepDeletions.length > 0)
      await Promise.all(stepDeletions.splice(-query.limit).map((deleteSteps) => deleteSteps()));
  }
  // This deletes nothing. Unlike a list, it throws if the server's row security hides the failed jobs.
  if (isEmpty) await backend.flushFailedBefore?.(new Date(0), queue);
  return deleted;
}

/** A second message can make a status differ from its failed job too, so only the backend can confirm a retry. */
async function hasFailedAnew(
  failed: FailedJobsBackend,
  { records }: Tracker,
  stored: StoredFailedJob,
  job: QueuedJob,
): Promise<boolean> {
  if (job.body.track === undefined) return false;
  if (isFailureOf(job, 'listed', (await records.read(job.id)).value?.failedDelivery)) return false;
  const current = await failed.findFailed(stored.id, stored.queue);
  return (
    current?.header?.serial !== stored.header?.serial || current?.body.toString() !== stored.body.toString()
  );
}

/** While a job is `listed`, a retry can lead to another failure. Once it is `deleted`, only a new push by its parent can. */
type Phase = 'listed' | 'deleted';

function isFailureOf(
  { header, body }: QueuedJob,
  phase: Phase,
  delivery: FailedDelivery | undefined,
): boolean {
  if (delivery === undefined) return true;
  if (delivery.pushedAt > body.pushedAt) return false;
  return phase === 'deleted' || (delivery.serial <= header.serial && delivery.wake === body.steps?.wake);
}

async function deleteData(
  { records, batches, scheduleRuns, outputs }: Tracker,
  job: QueuedJob,
  phase: Phase,
): Promise<void> {
  const { id, body } = job;
  const isDeleted = (delivery: FailedDelivery | undefined) => isFailureOf(job, phase, delivery);
  await batches.deleteCopies(body, isDeleted);
  await Promise.all([
    body.track && records.deleteData(id, isDeleted),
    deleteNotes(records, job, phase === 'listed'),
  ]);
  // A retry that wins would continue the output, so that goes last. Its status already hides it.
  if (body.track && phase === 'deleted') await outputs.deleteUnlessKept(id);
  if (body.schedule) await scheduleRuns.eraseError(body.schedule.name, id);
}
