// No record stops an untracked job, so its batch and its chain are told only after it is removed. A timer that is written
// first makes up for a caller that crashes in between.
import { canBrowse, inKnownQueue, keepsFailedJobs, type QueuedJob } from '../../contract/index.js';
import { uniqueText } from '../../internal/random.js';
import { jobIn, type WaitingJobs } from '../../queue/index.js';
import {
  assertWritten,
  encodeTemplate,
  type JobTemplate,
  NEW_VERSION,
  newJobOf,
  Records,
  type RecordType,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerKind,
  timerPrefix,
} from '../../state/index.js';
import { keptFor, UNFINISHED_SECONDS } from './job-records.js';
import { neverStored } from './job-status.js';
import type { Tracker } from './tracker.js';

const REMOVAL = { prefix: timerPrefix('removal'), schema: TEMPLATE };
/** How late the request of a removal may reach its server. */
export const LATE_MS = 60_000;

/** The timers with which a worker finishes a call whose process has crashed, or whose job belongs to the connection `elsewhere`. */
export function repairTimers<Value>(
  { records, connection }: Tracker,
  type: Pick<RecordType<Value>, 'prefix' | 'schema'> & { dueAtOf?(value: Value): number | undefined },
  elsewhere?: string,
): Records<Value> {
  return new Records<Value>(() => records.client, {
    ...type,
    kind: timerKind(elsewhere ?? connection.storedName),
    storage(value) {
      const at = type.dueAtOf?.(value);
      const due = at === undefined ? { inMs: elsewhere ? 250 : TIMER_LEASE_MS } : { at };
      return { due, expires: keptFor(UNFINISHED_SECONDS) };
    },
  });
}

export function recordRemoval(tracker: Tracker, job: QueuedJob): Promise<void> {
  return tracker.finish(async () => {
    await tracker.records.cancelLaterLinks(job.body);
    await tracker.connection.recordEnd(job, { state: 'cancelled' });
  });
}

export async function removeUntracked(
  tracker: Tracker,
  place: WaitingJobs,
  job: QueuedJob,
): Promise<boolean> {
  const [removals, id] = [repairTimers<JobTemplate>(tracker, REMOVAL), uniqueText()];
  const chain = job.body.chain.map((link) => ({ ...link, args: {} }));
  const creation = removals.creationOf(
    id,
    encodeTemplate(job.queue, { ...job.body, args: {}, chain }, job.header),
  );
  await tracker.finish(async () => assertWritten([await removals.client.write(creation)]));
  const isRemoved = await place.removeJob(job.queue, job.id);
  if (isRemoved) await recordRemoval(tracker, job);
  await removals.deleteIf(id, NEW_VERSION);
  return isRemoved;
}

export function repairRemovals(tracker: Tracker): void {
  const removals = repairTimers<JobTemplate>(tracker, REMOVAL);
  tracker.connection.timers.on(REMOVAL.prefix, removals, async (id, view) => {
    const { value, record, now } = removals.viewOf(view);
    const job = value && jobIn(newJobOf(value));
    // One search can miss a job that is being retried.
    if (job && !(await hasTrace(tracker, job)) && !(await hasTrace(tracker, job))) {
      // A later job without a status may have succeeded and left the history.
      for (const link of job.body.chain)
        await tracker.records.update(link.id, (status) =>
          status ? neverStored(status, Date.now()) : undefined,
        );
      await tracker.connection.recordEnd(job, { state: 'cancelled' });
    } else if (now - (record?.updatedAt ?? 0) < LATE_MS) return;
    await removals.deleteIf(id, NEW_VERSION);
  });
}

/** Follows the way of a chain. A member that has succeeded leaves no trace either, but a success outranks a cancellation. */
async function hasTrace({ records, connection: { backend } }: Tracker, job: QueuedJob): Promise<boolean> {
  for (const { id, queue } of [job, ...job.body.chain]) {
    if (canBrowse(backend) && (await backend.findJob(queue, id))) return true;
    if (keepsFailedJobs(backend) && (await inKnownQueue(backend).findFailed(id, queue))) return true;
    if ((await records.read(id)).value?.startedAt !== undefined) return true;
  }
  return false;
}

/** Whether a job that has failed is certainly neither among the failed jobs nor back in its queue. */
export async function isDeleted(
  { records, connection: { backend } }: Tracker,
  id: string,
  queue: string,
): Promise<boolean> {
  if (backend.capabilities.failedJobs === 'scan' || backend.capabilities.failedJobs === 'elsewhere')
    return false;
  if (!canBrowse(backend))
    return !keepsFailedJobs(backend) && (await records.unsettled.read(id)).value === null;
  const isListed = async () =>
    keepsFailedJobs(backend) && (await inKnownQueue(backend).findFailed(id, queue)) !== null;
  // The job can move either way between the requests. A search of a long queue gives up.
  return (
    !(await isListed()) &&
    (await (backend.locateJob?.(queue, id, true) ?? backend.findJob(queue, id))) === null &&
    !(await isListed())
  );
}
