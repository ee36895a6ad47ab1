// The short way of `remove()`. The status of most jobs says all that their removal needs, so one commit deletes the job with its
// records. That commit applies only if no record has changed since it was read, and if no worker has reserved the job.
import { SETTLING_MS } from '../../api/inspect/index.js';
import {
  canComplete,
  type CommitOutcome,
  ID_PATTERN,
  inKnownQueue,
  type StateWrite,
} from '../../contract/index.js';
import { Keys } from '../../features/keys/index.js';
import { hasOtherRecords, type JobRecord, stageOfStatus } from '../../features/tracking/index.js';
import { Batcher } from '../../internal/batcher.js';
import { hashUniqueKey } from '../../queue/index.js';
import { ignoreUnreadable } from '../../state/index.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { entryOfStatus, hasEnded, type JobEntry } from './find-jobs.js';
import { keepOf } from './job-options.js';
import { deleteRecords } from './remove-jobs.js';
import { keyOf } from './stored-job.js';

/** A job that one commit can remove. */
export interface ShortRemoval {
  readonly entry: JobEntry;
  /** Returns false if the job has changed, or if the server cannot apply the commit. */
  readonly remove: () => Promise<boolean>;
}

/** `forget` takes a job with a `jobId` out of the record of its key. */
type Target = { readonly id: string; readonly nativeId: string; readonly forget?: StateWrite };

const batchers = new WeakMap<QueueBinding, Batcher<string, ShortRemoval | undefined>>();

/** Returns undefined if the caller must look for the job, which may still exist. The calls of one tick share their requests. */
export function shortRemovalOf(binding: QueueBinding, id: string): Promise<ShortRemoval | undefined> {
  const send = (ids: string[]) => prepareAll(binding, ids);
  return batchers.getOrInsertComputed(binding, () => new Batcher({ send })).add(id);
}

async function prepareAll(binding: QueueBinding, ids: readonly string[]) {
  const { connection, statuses, notes } = binding;
  const { commits, store } = statuses.client;
  // An outbox may hold a second copy of a job.
  if (commits.backend === null || connection.staging !== null) return [];
  const targets = await targetsOf(binding, ids);
  if (targets.length === 0) return [];
  const [{ now, records }, noted] = await Promise.all([
    store.read(
      statuses.kind,
      targets.map(({ nativeId }) => statuses.nameOf(nativeId)),
    ),
    store.read(
      notes.kind,
      targets.map(({ nativeId }) => notes.nameOf(nativeId)),
    ),
  ]);
  const removals = new Map<string, ShortRemoval>();
  for (const [index, { id, nativeId, forget }] of targets.entries()) {
    const status = statuses.viewOf({ now, record: records[index] ?? null });
    const entry = entryOfStatus(nativeId, status);
    if (entry?.id !== id || !isSelfContained(binding, entry, status.value as JobRecord)) continue;
    const writes = [statuses.replacementOf(nativeId, status, null)];
    const record = noted.records[index];
    if (record) writes.push(notes.replacementOf(nativeId, { now, record }, null));
    if (forget) writes.push(forget);
    removals.set(id, { entry, remove: () => deleteWithRecords(binding, entry, writes) });
  }
  return ids.map((id) => removals.get(id));
}

async function targetsOf({ connection, queue }: QueueBinding, ids: readonly string[]): Promise<Target[]> {
  const byKey = async (id: string): Promise<Target[]> => {
    const job = await connection.feature(Keys).soleJobOf(queue, keyOf(id)).catch(ignoreUnreadable);
    return job ? [{ id, nativeId: job.id, forget: job.forget }] : [];
  };
  const keyed = await Promise.all(ids.filter((id) => !ID_PATTERN.test(id)).map(byKey));
  return [...ids.filter((id) => ID_PATTERN.test(id)).map((id) => ({ id, nativeId: id })), ...keyed.flat()];
}

/** Whether the job is at rest, and no flow, scheduler, chain or steps must learn of its removal. */
function isSelfContained(
  { queue, connection }: QueueBinding,
  { label }: JobEntry,
  record: JobRecord,
): boolean {
  // A status does not show a chain. Only a native push has one, and that may have copied the label of another job.
  if (record.queue !== queue || label.name !== record.name || label.flow || label.scheduler) return false;
  if (hasOtherRecords(label.id === undefined ? record : { ...record, uniqueKey: undefined })) return false;
  switch (stageOfStatus(record)) {
    case 'waiting':
      // The handler of an earlier attempt may still call `complete()`.
      return record.startedAt === undefined || !canComplete(connection.backend);
    case 'succeeded':
      return keepOf(label.opts.removeOnComplete).count !== 0;
    case 'failed':
      return true;
    default:
      return false;
  }
}

async function deleteWithRecords(
  binding: QueueBinding,
  entry: JobEntry,
  writes: StateWrite[],
): Promise<boolean> {
  const remove = hasEnded(entry.state) ? undefined : { queue: binding.queue, id: entry.nativeId };
  const commit = () => binding.statuses.client.commits.atOnce({ writes, remove }).then(isApplied);
  if (remove) return commit();
  if (entry.id !== entry.nativeId && (await hasSuccessor(binding, entry))) return false;
  return (entry.state === 'failed' ? deleteFailed : deleteCompleted)(binding, entry, commit);
}

/** An untracked native push can take the key of an ended job, and leaves the key's record as it is. The `jobId` then means that job. */
async function hasSuccessor({ browser, queue }: QueueBinding, { id, nativeId }: JobEntry): Promise<boolean> {
  const key = hashUniqueKey(keyOf(id));
  const holder = browser?.uniqueKeyHolder
    ? await browser.uniqueKeyHolder(queue, key)
    : (await browser?.findByKey?.(queue, key))?.id;
  return (holder ?? nativeId) !== nativeId;
}

/** A commit cannot delete a failed job. Once that is gone, its records must follow even if they have changed. */
async function deleteFailed(binding: QueueBinding, entry: JobEntry, commit: () => Promise<boolean>) {
  const { failedJobs, queue } = binding;
  if (failedJobs === null || !(await inKnownQueue(failedJobs).forgetFailed(entry.nativeId, queue)))
    return false;
  if (!(await commit())) await deleteRecords(binding, entry, 'failed');
  return true;
}

/** Until its worker has acked a completed job, only the status keeps a redelivery from running it again. */
async function deleteCompleted(
  binding: QueueBinding,
  { nativeId, status }: JobEntry,
  commit: () => Promise<boolean>,
) {
  const isSettling = status?.record && status.now - status.record.updatedAt < SETTLING_MS;
  if (isSettling && (await binding.browser?.findJob(binding.queue, nativeId, 'newest'))) return false;
  return commit();
}

function isApplied(outcome: CommitOutcome): boolean {
  if (outcome.status === 'unknown') throw outcome.error;
  return outcome.status === 'applied';
}
