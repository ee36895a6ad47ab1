import { type ClearScope, isInGroup } from '../../queue/index.js';
import {
  cancelUnlessRunning,
  claimLeftMs,
  hasBegunSteps,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import { redeliveryTime } from './holders.js';
import { groupOf, type KeyView, withEnd } from './key-record.js';
import type { KeyParts } from './keyed-pushes.js';

/** Cancels the jobs that wait for a key, and those whose key would outlive their message. Returns how many waited. */
export async function clearKeys(parts: KeyParts, queue: string, filter: ClearScope): Promise<number> {
  const { connection, tracker, nextJobs, intents } = parts;
  if (!connection.hasStateStore) return 0;
  await intents.applyDue();
  await forEachSent(parts, queue, filter, (_, id, status) =>
    cancelIf(tracker, id, status, redeliveryTime(status), filter),
  );
  let count = 0;
  await nextJobs.records.forEach(groupOf(queue, 'waiting'), async (key, view) => {
    if (filter.group !== undefined && view.value?.next?.template.body.group !== filter.group) return;
    const job = await nextJobs.waitingIn(view.value);
    if (!job?.status || !(await cancelIf(tracker, job.id, job.status, Number(job.runAt), filter))) return;
    count += 1;
    await nextJobs.advance(key, view);
  });
  return count;
}

/** Frees the keys of the jobs that were sent while the queue was being cleared, and starts the retention of all. */
export async function freeClearedKeys(parts: KeyParts, queue: string, filter: ClearScope): Promise<void> {
  const { tracker, nextJobs } = parts;
  const isWhole = filter.state === undefined && filter.pushedBefore === undefined;
  const purged = { pushedBefore: new Date(Date.now() + 1), ...filter };
  await forEachSent(parts, queue, filter, async (key, id, status) => {
    if (!(await cancelIf(tracker, id, status, redeliveryTime(status), purged)) || !isWhole) return;
    await tracker.records.dequeued(id);
    const keepSeconds = status.value?.retentionSeconds ?? tracker.records.historyOf(queue).maxAgeSeconds;
    await nextJobs.records.update(
      key,
      (state) => state && withEnd(state, id, { state: 'cancelled', keepSeconds }),
    );
  });
}

async function forEachSent(
  { connection, holders, nextJobs }: KeyParts,
  queue: string,
  { group }: ClearScope,
  visit: (key: string, id: string, status: StatusView) => Promise<unknown>,
): Promise<void> {
  const visitAll = (key: string, { value }: KeyView) =>
    Promise.all(
      (value?.sent ?? []).map(async ({ id }) => {
        if (group === undefined || (await isInGroup(connection.backend, queue, id, group)))
          await visit(key, id, await holders.readStatus(id));
      }),
    );
  for (const stage of holders.areInStateStore ? (['waiting', 'sent'] as const) : [])
    await nextJobs.records.forEach(groupOf(queue, stage), visitAll);
}

/** Returns whether the job matches the filter, is cancelled now and has no running handler. */
async function cancelIf(
  tracker: Tracker,
  id: string,
  { value, now }: StatusView,
  dueAt: number,
  { state, pushedBefore }: ClearScope,
): Promise<boolean> {
  // Such a job must undo its steps, and frees its key then.
  if (hasBegunSteps(value)) return false;
  if (state !== undefined && (state === 'delayed') !== dueAt > now) return false;
  if (pushedBefore !== undefined && (value?.pushedAt ?? Infinity) >= pushedBefore.getTime()) return false;
  const after = await cancelUnlessRunning(tracker, id, null);
  return after.value?.state === 'cancelled' && claimLeftMs(after) === 0;
}
