// `remove()` of a job with its descendants. One commit cancels all their statuses, and from then on none of them can start.
// Only then do the jobs leave their tree and their queues, which takes several requests.
import { readChildren } from '../../features/batches/index.js';
import { cancelTogether, stageOfStatus, Tracker, waitingRecord } from '../../features/tracking/index.js';
import { QueueBinding } from '../connection/queue-binding.js';
import { findNative, type JobEntry } from '../jobs/find-jobs.js';
import { deleteRecords, applyToEach, removeJob } from '../jobs/remove-jobs.js';
import { findHeld, leaveTrees } from './flow-members.js';

interface Found {
  readonly binding: QueueBinding;
  readonly entry: JobEntry;
}

const isHeld = ({ entry }: Found): boolean => entry.state === 'waiting-children';

/** Returns false, and removes nothing, if one of the jobs is active or a single job has changed its state. */
export async function removeTree(
  binding: QueueBinding,
  entry: JobEntry,
  withChildren: boolean,
): Promise<boolean> {
  const root = { binding, entry };
  if (!entry.label.flow?.isParent) {
    const isRemoved = await removeJob(binding, entry);
    if (isRemoved) announceRemoval(root, false);
    return isRemoved;
  }
  const jobs = withChildren ? await withDescendants(root) : [root];
  if (jobs.some((job) => job.entry.state === 'active')) return false;
  // A second search would miss the cancelled jobs, so each operation waits out an outage by itself.
  if (!(await binding.calls.outlast(() => cancelAll(binding, jobs)))) return false;
  // The id of a member ends with its number, so this puts children before their parents, as BullMQ's events do.
  for (const job of jobs.toSorted((a, b) => (a.entry.nativeId < b.entry.nativeId ? -1 : 1)))
    announceRemoval(job, withChildren);
  await cleanUp(binding, jobs);
  const others = new Set(jobs.map((job) => job.binding).filter((each) => each !== binding));
  await Promise.all([...others].map(({ events }) => events.flush()));
  return true;
}

/** Each parent comes before its children. */
async function withDescendants(root: Found): Promise<Found[]> {
  const { client, connection, calls } = root.binding;
  const bindings = new Map([[root.binding.queue, root.binding]]);
  const jobs = [root];
  const addChildren = async ({ entry: parent }: Found): Promise<void> => {
    await applyToEach((await readChildren(connection, parent.nativeId)) ?? [], async ({ id, queue }) => {
      const binding = bindings.get(queue) ?? new QueueBinding(client, queue, calls.patience);
      bindings.set(queue, binding);
      const entry = await findNative(binding, id);
      if (entry !== null) jobs.push({ binding, entry });
    });
  };
  for (let searched = 0; searched < jobs.length;) {
    const parents = jobs.slice(searched).filter(({ entry }) => entry.label.flow?.isParent);
    searched = jobs.length;
    await applyToEach(parents, addChildren);
  }
  return jobs;
}

/** A held parent gets a status too, because a worker that drops its cancelled children would release it. */
async function cancelAll({ connection }: QueueBinding, jobs: readonly Found[]): Promise<boolean> {
  const statusOf = async (job: Found) => {
    const held = isHeld(job) ? await findHeld(job.binding, job.entry.nativeId) : null;
    return { id: job.entry.nativeId, first: held ? waitingRecord(held, job.binding.queue) : undefined };
  };
  return cancelTogether(connection.feature(Tracker), await Promise.all(jobs.map(statusOf)));
}

async function cleanUp(root: QueueBinding, jobs: readonly Found[]): Promise<void> {
  const { calls, statuses } = root;
  const idsOf = (some: readonly Found[]) => some.map(({ entry }) => entry.nativeId);
  const isCancelled = async ({ entry }: Found) =>
    stageOfStatus((await statuses.read(entry.nativeId)).value) === 'dequeuing';
  const cancelled = await calls.outlast(() => applyToEach(jobs, isCancelled));
  const pushed = cancelled.filter((job) => !isHeld(job));
  const neverPushed = await calls.outlast(() => leaveTrees(root, idsOf(jobs.filter(isHeld)), idsOf(pushed)));
  const isDequeued = async ({ binding, entry: { nativeId } }: Found) =>
    neverPushed.has(nativeId) ||
    (await calls.outlast(() => binding.browser?.removeJob(binding.queue, nativeId, 'newest')));
  // A cancelled job that has reached a worker keeps its status, and that worker drops it.
  const direct = cancelled.filter((job) => !isHeld(job) || neverPushed.has(job.entry.nativeId));
  await applyToEach(await applyToEach(direct, isDequeued), ({ binding, entry }) =>
    calls.outlast(async () => {
      await statuses.dequeued(entry.nativeId);
      await deleteRecords(binding, entry, 'cancelled');
    }),
  );
  const handled = new Set(direct);
  await applyToEach(
    jobs.filter((job) => !handled.has(job)),
    (job) => calls.outlast(() => removeAlone(job)),
  );
}

/** For a job that had finished, or has changed its state since it was found. */
async function removeAlone({ binding, entry }: Found): Promise<void> {
  if (await removeJob(binding, isHeld({ binding, entry }) ? { ...entry, state: 'waiting' } : entry)) return;
  const moved = await findNative(binding, entry.nativeId);
  if (moved?.state === 'active') await binding.client.queue.job(entry.nativeId).cancel();
  else if (moved !== null) await removeJob(binding, moved);
}

/** BullMQ removes the children first, so their parent is waiting for a moment. */
export function announceRemoval(
  { binding: { events }, entry: { id, state } }: Found,
  withChildren: boolean,
): void {
  const isReleased = withChildren && state === 'waiting-children';
  if (isReleased) events.publish('waiting', id, { prev: state });
  events.publish('removed', id, { prev: isReleased || state === 'waiting' ? 'wait' : state });
}
