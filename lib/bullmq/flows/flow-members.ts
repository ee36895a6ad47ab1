// A tree of jobs is one native flow. Each member is named by its BullMQ key, and its native id says where it is in that flow.
import type { JobBody } from '../../contract/index.js';
import { Batches, batchIn, isRetried, MEMBER, memberIdOf, placeOf } from '../../features/batches/index.js';
import { Tracker } from '../../features/tracking/index.js';
import { inParts } from '../../queue/index.js';
import type { JobTemplate } from '../../state/index.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import type { Keep } from '../jobs/job-options.js';
import { type Label, labelOf } from '../jobs/stored-job.js';

type Member = { readonly nativeId: string; readonly label: Label };

/** How long a flow outlasts its root. Even the shortest time must cover a repair, which could otherwise repeat a job. */
const KEPT_SECONDS = { removed: 60, byCount: 3_600, longest: 30 * 24 * 3_600 };
/** A parent is listed before its tree is stored, and an outage can come in between. */
const STORING_MS = 24 * 3_600_000;
const TREES_AT_ONCE = 100;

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
    if (isListing) await unlist(binding, nativeId, view.record === null ? STORING_MS : 0);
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

async function unlist({ parents }: QueueBinding, nativeId: string, minAgeMs: number): Promise<void> {
  await parents.update(nativeId, (_, { record, now }) =>
    record && now - record.updatedAt >= minAgeMs ? null : undefined,
  );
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

/**
 * Takes held and cancelled jobs out of their trees, with one write for each tree. Returns the ids of the held ones, without
 * those that were released meanwhile.
 */
export async function leaveTrees(
  binding: QueueBinding,
  heldIds: readonly string[],
  cancelledIds: readonly string[] = [],
): Promise<Set<string>> {
  const batches = binding.connection.feature(Batches);
  const [heldByTree, cancelled] = [byTree(heldIds), byTree(cancelledIds)];
  const leave = async (id: string): Promise<string[]> => {
    const held = heldByTree.get(id) ?? [];
    await batches.applyDurably(id, [
      ...held.map((index) => ({ index, state: MEMBER.skipped })),
      ...(cancelled.get(id) ?? []).map((index) => ({ index, state: MEMBER.cancelled })),
    ]);
    const states = await batches.records.readStates(id, 0);
    return held
      .filter((index) => states.get(index) === MEMBER.cancelled)
      .map((index) => memberIdOf(id, index));
  };
  const trees = new Set([...heldByTree.keys(), ...cancelled.keys()]);
  return new Set((await Promise.all([...trees].map(leave))).flat());
}

/** Returns the numbers of these members in each of their trees. */
function byTree(nativeIds: readonly string[]): Map<string, number[]> {
  const trees = new Map<string, number[]>();
  for (const { id, index } of nativeIds.flatMap((each) => placeOf(each) ?? []))
    trees.getOrInsert(id, []).push(index);
  return trees;
}

/** Returns the jobs of this queue that wait only for the given ones or for each other. */
export async function parentsOf(binding: QueueBinding, nativeIds: readonly string[]): Promise<JobBody[]> {
  const { connection } = binding;
  const { records } = connection.feature(Batches);
  const parents: JobBody[] = [];
  const search = async ([id, indexes]: [string, number[]]): Promise<void> => {
    const leaving = new Set(indexes);
    const [graph, states] = await Promise.all([records.readGraph(id), records.readStates(id, 0)]);
    const isPending = async (child: number): Promise<boolean> =>
      states.isIgnored(child, graph)
        ? isRetried(connection.feature(Tracker), id, child)
        : states.isAwaited(child, graph);
    const find = (index: number) => findHeld(binding, memberIdOf(id, index));
    // Most parents are direct ones, whose lookups can share their requests.
    const direct = states.heldParents(graph).filter(({ after }) => after.some((child) => leaving.has(child)));
    const held = new Map(
      await Promise.all(direct.map(async ({ index }) => [index, await find(index)] as const)),
    );
    for (const { index, after } of graph) {
      if (!after.some((child) => leaving.has(child))) continue;
      const arePending = await Promise.all(after.map(isPending));
      const pending = after.filter((_, place) => arePending[place]);
      if (pending.length === 0 || !pending.every((child) => leaving.has(child))) continue;
      const parent = held.has(index) ? held.get(index) : await find(index);
      if (!parent) continue;
      leaving.add(index);
      parents.push(parent);
    }
  };
  for (const part of inParts(byTree(nativeIds), { maxCount: TREES_AT_ONCE }))
    await Promise.all(part.map(search));
  return parents;
}

/** Emits the event of a parent that has left the state `waiting-children`. */
export function announceRelease(
  { events }: QueueBinding,
  { body, delaySeconds }: JobTemplate,
  at: number,
): void {
  const id = labelOf(body.metadata)?.id ?? body.id;
  // It follows the other events of that millisecond, and precedes the parent's start.
  const order = at + 0.5;
  if (delaySeconds) events.publish('delayed', id, { delay: at + delaySeconds * 1_000 }, order);
  else events.publish('waiting', id, { prev: 'waiting-children' }, order);
}
