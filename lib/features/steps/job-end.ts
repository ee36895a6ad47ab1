// What happens to the records of a job with steps, or of a child, once its status has an outcome. All of it is safe to repeat.
import type { QueuedJob } from '../../contract/index.js';
import type { JobEnd } from '../../queue/index.js';
import { isSameEnd, isUndoing, type JobRecord, undone } from '../tracking/index.js';
import type { Journal } from './journal.js';
import type { LastDelivery } from './parking.js';
import type { StepsParts } from './stopped-jobs.js';
import { keptTimeline } from './timeline.js';

/** A job that has ended without success. */
interface Stop {
  readonly job: QueuedJob;
  readonly state: 'failed' | 'cancelled';
  readonly journal: Journal;
}

/** Deletes the job's steps unless they are still needed, and wakes its parent. */
export async function endJob(
  steps: StepsParts,
  job: QueuedJob,
  state: JobEnd['state'],
  last: LastDelivery = {},
): Promise<void> {
  const { children, parking } = steps;
  const { id, parent } = job.body;
  // A parent that parks after this read sees the success itself. Any other end may show only after the writes below.
  const reading = parent && state === 'succeeded' ? parking.records.read(parent.id) : undefined;
  const [kept, parentRun] = await Promise.all([
    parent && children.keepOutcome(id, parent, last.status, reading),
    reading,
  ]);
  if (job.body.steps !== undefined) {
    const journal = last.journal ?? (await parking.readJournal(id));
    const isKept = state !== 'succeeded' && (await stop(steps, { job, state, journal }, last));
    if (!isKept)
      await Promise.all([
        children.forget(journal.relatives, kept?.outcome?.leftovers?.failed, last),
        journal.delete(last.ack),
        parking.end(job.body, last),
      ]);
  }
  if (parent && !kept?.hasWokenParent) await parking.childEnded(parent.id, id, parentRun);
}

/** Returns whether the journal stays: for a retry of the job or of its parent, or for an owed undo. */
async function stop(steps: StepsParts, stopping: Stop, last: LastDelivery): Promise<boolean> {
  const { tracker, children, stopped, parking } = steps;
  const { job, state, journal } = stopping;
  const { value: status } = await tracker.records.readKept(job.id);
  if (wasRetriedSince(status, state, last)) return true;
  const isCurrent = async () => isSameEnd((await tracker.records.readKept(job.id)).value, status);
  const canResume = state === 'failed' || status?.isSuspended;
  // A delivery that has reached the outcome itself has already waited for the children.
  const isOwnOutcome = last.journal !== undefined;
  if (!isOwnOutcome) await children.stop(journal, { isSuspended: canResume, isCurrent });
  const isKept = canResume || (await retireTree(steps, stopping));
  warnOfLastingChildren(steps, stopping);
  if (isKept) await stopped.note(job, journal, state, isCurrent);
  else await stopped.records.update(job.id, () => null);
  if (state === 'cancelled') {
    const { value: after } = await tracker.records.update(job.id, (record, view) =>
      isSameEnd(record, status) ? undone(record, view, keptTimeline(journal)) : undefined,
    );
    // A worker has claimed the job meanwhile, and needs its records to end it.
    if (isUndoing(after) && !isOwnOutcome) return true;
  }
  if (isKept) await parking.keepForRetry(job.body, journal);
  return isKept;
}

/** A slow call may come after a retry, whose records it must leave alone. */
function wasRetriedSince(status: JobRecord | null, state: Stop['state'], last: LastDelivery): boolean {
  // Only the status of a cancelled job can leave the history before the job's message is settled.
  const hasOtherState = status === null ? state !== 'cancelled' : status.state !== state;
  return hasOtherState || (last.journal !== undefined && status?.run !== last.status?.run);
}

/** Retires the descendants of a job that was cancelled on request. Returns whether its journal is needed for an owed undo. */
async function retireTree({ stopped }: StepsParts, { job, journal }: Stop): Promise<boolean> {
  const hasDebtsBelow = await stopped.retireChildren(journal, { isCancelled: true });
  // Only this journal leads the parent to the debts below it, which come before its next round.
  return journal.owed.length > 0 || (hasDebtsBelow && job.body.parent !== undefined);
}

function warnOfLastingChildren({ tracker }: StepsParts, { job, journal }: Stop): void {
  const lasting = [...journal.steps.values()].filter(({ leftovers }) => leftovers?.hadUndos);
  if (lasting.length === 0) return;
  tracker.connection.reporter.warn(
    `Job ${job.class} (${job.id}) has stopped, but ${lasting.length} of its children, such as ${lasting[0]?.child}, have ` +
      'succeeded and are not undone. Put work that must be undone with a job in one of its own steps.',
  );
}
