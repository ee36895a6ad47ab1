import { canBrowse, type ClearScope } from '../../contract/index.js';
import { Batches } from '../batches/index.js';
import {
  cancelUnlessRunning,
  claimLeftMs,
  hasBegunSteps,
  isIdleSince,
  redeliveryTime,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import type { KeyParts } from './key-entries.js';
import { hasNext, keyGroupOf, type KeyView, postponedUntil, type SentJob, withEnd } from './key-record.js';
import { ownerOf } from './ownership.js';

/** Cancels the jobs that wait for a key, and those whose key would outlive their message. Returns how many waited. */
export async function clearKeys(parts: KeyParts, queue: string, filter: ClearScope): Promise<number> {
  const { connection, tracker, nextJobs, intents } = parts;
  if (!connection.hasStateStore) return 0;
  await intents.applyDue();
  await forEachSent(parts, queue, filter, (_, { id }, status) =>
    cancelIf(tracker, id, status, redeliveryTime(status) > status.now, filter),
  );
  let count = 0;
  await nextJobs.records.forEach(keyGroupOf(queue, 'waiting'), async (key, view) => {
    if (filter.group !== undefined && view.value?.next?.template.body.group !== filter.group) return;
    const job = ownerOf({ next: (await parts.holders.inRecord(view.value)).next }, 'join');
    if (!job?.status || !(await cancelIf(tracker, job.id, job.status, job.runAt !== null, filter))) return;
    count += 1;
    await nextJobs.advance(key, view);
  });
  return count;
}

/** Frees the keys of the jobs that were sent during a purge. For all jobs, it tells their batches and starts their retention. */
export async function freeClearedKeys(
  parts: KeyParts,
  queue: string,
  filter: ClearScope,
  purgedAt: number,
): Promise<void> {
  const { connection, tracker, nextJobs } = parts;
  const isWhole = filter.state === undefined && filter.pushedBefore === undefined;
  await forEachSent(parts, queue, filter, async (key, job, status, view) => {
    const { id, dueAt, batch } = job;
    const isLater = postponedUntil(job) === 0 && dueAt > purgedAt;
    if (isLater || (status.value?.state !== 'cancelled' && !isIdleSince(status, purgedAt))) return;
    const wasDelayed = redeliveryTime(status) > purgedAt;
    if (!(await cancelIf(tracker, id, status, wasDelayed, filter))) return;
    await connection.feature(Batches).recordPurge(batch ?? status.value?.batch);
    if (!isWhole) return;
    // Its push has not ended, so only its status can stop it.
    if (hasNext(view.value, id)) return nextJobs.advance(key, view);
    await tracker.records.purged(id);
    const keepSeconds = status.value?.retentionSeconds ?? tracker.records.historyOf(queue).maxAgeSeconds;
    await nextJobs.records.update(
      key,
      (state) => state && withEnd(state, id, { state: 'cancelled', keepSeconds }),
    );
  });
}

/** Visits the keyed jobs of a broker, which cannot identify the jobs that it deletes. */
async function forEachSent(
  { connection, holders, nextJobs }: KeyParts,
  queue: string,
  { group }: ClearScope,
  visit: (key: string, job: SentJob, status: StatusView, view: KeyView) => Promise<unknown>,
): Promise<void> {
  if (!holders.areInStateStore || canBrowse(connection.backend) || group !== undefined) return;
  const visitAll = (key: string, view: KeyView) =>
    Promise.all(
      (view.value?.sent ?? []).map(async (job) => visit(key, job, await holders.readStatus(job.id), view)),
    );
  for (const stage of ['waiting', 'sent'] as const)
    await nextJobs.records.forEach(keyGroupOf(queue, stage), visitAll);
}

/** Returns whether the job matches the filter, is cancelled now and has no running handler. */
async function cancelIf(
  tracker: Tracker,
  id: string,
  { value }: StatusView,
  isDelayed: boolean,
  { state, pushedBefore }: ClearScope,
): Promise<boolean> {
  // Such a job must undo its steps, and frees its key then.
  if (hasBegunSteps(value)) return false;
  if (state !== undefined && (state === 'delayed') !== isDelayed) return false;
  if (pushedBefore !== undefined && (value?.pushedAt ?? Infinity) >= pushedBefore.getTime()) return false;
  const after = await cancelUnlessRunning(tracker, id, null);
  return after.value?.state === 'cancelled' && claimLeftMs(after) === 0;
}
