// A tree of jobs is one native flow. Each member is named by its BullMQ key, and its native id says where it is in that flow.
import type { JobBody } from '../contract/index.js';
import { Batches, batchIn, MEMBER, memberIdOf, placeOf } from '../features/batches/index.js';
import type { Keep } from './job-options.js';
import type { QueueBinding } from './queue-binding.js';
import type { Label } from './stored-job.js';

type Member = { readonly nativeId: string; readonly label: Label };

/** How long a flow outlasts its root. Even the shortest time must cover a repair, which could otherwise repeat a job. */
const KEPT_SECONDS = { removed: 60, byCount: 3_600, longest: 30 * 24 * 3_600 };

/**
 * Finds a job that has not reached its queue. A tree is accepted once it has taken a `jobId`, so a lookup starts the tree in
 * case its producer has crashed. A list also sees trees that are not accepted yet, and leaves them out.
 */
export async function findHeld(
  binding: QueueBinding,
  nativeId: string,
  isListing = false,
): Promise<JobBody | null> {
  const place = placeOf(nativeId);
  if (place === null) return null;
  const [{ id, index }, batches] = [place, binding.connection.feature(Batches)];
  const [view, states] = await Promise.all([batches.records.read(id), batches.records.readStates(id, 0)]);
  const state = (batchIn(view)?.state ?? 'cancelled') === 'cancelled' ? null : states.get(index);
  if (state !== MEMBER.held && state !== MEMBER.skipped && state !== MEMBER.released) {
    if (isListing) await binding.parents.update(nativeId, () => null);
    return null;
  }
  if (states.get(0) === MEMBER.held && isListing) return null;
  // In data of version 0.3.0, a parent is skipped after any failure. A start decides about it again.
  if (states.get(0) === MEMBER.held || state === MEMBER.skipped)
    return batches.startTree(id).then(() => findHeld(binding, nativeId, true));
  if (state === MEMBER.released && (await binding.statuses.read(nativeId)).value?.startedAt) return null;
  const job = await batches.records.readPart(id, 'held', index);
  return job?.queue === binding.queue ? job.body : null;
}

/** Call when a member has ended or was removed. Resolves when its parent has moved on. Without `keep`, it may be retried. */
export async function afterMember(
  binding: QueueBinding,
  { nativeId, label }: Member,
  keep?: Keep,
): Promise<void> {
  const place = placeOf(nativeId);
  if (place === null) return;
  const batches = binding.connection.feature(Batches);
  await batches.applied(place.id);
  if (label.flow?.isParent) await binding.parents.update(nativeId, () => null);
  if (label.opts.parent || keep === undefined) return;
  const { removed, byCount, longest } = KEPT_SECONDS;
  const seconds = keep.count === 0 ? 0 : (keep.age ?? (keep.count ? byCount : longest));
  const retentionMs = Math.ceil(Math.min(Math.max(seconds, removed), longest)) * 1_000;
  await batches.progress.update(place.id, (batch) => ({ ...batch, retentionMs }));
}

/** Removes a job that waits for its children. Returns false if it was released meanwhile. */
export async function removeHeld(binding: QueueBinding, nativeId: string): Promise<boolean> {
  const [place, batches] = [placeOf(nativeId), binding.connection.feature(Batches)];
  if (place === null) return true;
  const { id, index } = place;
  await batches.applyDurably(id, [{ index, state: MEMBER.skipped }]);
  return (await batches.records.readStates(id, 0)).get(index) === MEMBER.cancelled;
}

/** Returns the jobs of this queue that wait only for the given ones or for each other, each before its children. */
export async function parentsOf(binding: QueueBinding, entries: readonly Member[]): Promise<JobBody[]> {
  const { records } = binding.connection.feature(Batches);
  const leaving = new Set(entries.map(({ nativeId }) => nativeId));
  const parents: JobBody[] = [];
  for (const id of new Set([...leaving].flatMap((each) => placeOf(each)?.id ?? []))) {
    const [graph, states] = await Promise.all([records.readGraph(id), records.readStates(id, 0)]);
    for (const { index, after } of graph) {
      const pending = after.filter((child) => states.isAwaited(child, graph));
      if (pending.length === 0 || !pending.every((child) => leaving.has(memberIdOf(id, child)))) continue;
      const parent = await findHeld(binding, memberIdOf(id, index));
      if (parent === null) continue;
      leaving.add(parent.id);
      parents.push(parent);
    }
  }
  return parents.toReversed();
}
