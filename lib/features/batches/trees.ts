// A tree is a flow whose jobs are all held at first, so that one write starts all of it. The BullMQ classes create them.
import type { StateWrite } from '../../contract/index.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import { assertWritten, type JobTemplate, newJobOf, newView } from '../../state/index.js';
import { type JobRecord, Tracker } from '../tracking/index.js';
import type { NewTree } from './batch-producer.js';
import { batchIn, memberIdOf, placeOf } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { Batches } from './batches.js';
import { propertyOf, readResults } from './flow-results.js';
import type { MemberFailure } from './member-failure.js';
import { type MemberLabel, readLabels } from './member-labels.js';
import { type Dependent, MEMBER, type MemberState, MemberStates } from './member-states.js';

/** The limits of one request that pushes leaves. */
const PUSH = { maxCount: 1_000, maxSize: 2_000_000 };

/** Stores trees without starting them. `others` are created together with their parts. It is safe to repeat. */
export async function storeTrees(
  connection: QueueConnection,
  trees: readonly NewTree[],
  others: readonly StateWrite[],
): Promise<void> {
  const { records } = connection.feature(Batches);
  const parts = trees.flatMap((tree) => tree.parts).concat(others);
  const batches = trees.map(({ id, batch }) => records.creationOf(id, batch));
  for (const writes of [parts, batches])
    assertWritten(await Promise.all(writes.map((write) => records.client.write(write))));
}

/** Pushes the leaves of stored trees in their order, with requests that all of the trees share. It is safe to repeat. */
export async function startTrees(connection: QueueConnection, trees: readonly NewTree[]): Promise<void> {
  if (trees.length === 0 || (await startInOneCommit(connection, trees))) return;
  const ids = trees.map(({ id }) => id);
  await connection.feature(Batches).startDurably(ids, () => startSeparately(connection, trees));
}

async function startInOneCommit(connection: QueueConnection, trees: readonly NewTree[]): Promise<boolean> {
  const { records } = connection.feature(Batches);
  const leaves = leavesOf(records, trees);
  const size = trees.reduce((sum, tree) => sum + tree.size, 0);
  if (records.client.commits.backend === null || leaves.length > PUSH.maxCount || size > PUSH.maxSize)
    return false;
  const { store, writes: statuses = [] } = connection.feature(Tracker).storing(leaves, null, true) ?? {};
  const starts = trees.map((tree) => startOf(records, tree, MEMBER.queued));
  return (
    (await records.client.commits.atOnce({ store, writes: [...starts, ...statuses] })).status === 'applied'
  );
}

/** Returns false if a leaf is left to push. */
async function startSeparately(connection: QueueConnection, trees: readonly NewTree[]): Promise<boolean> {
  const { records } = connection.feature(Batches);
  const starts = await Promise.all(
    trees.map((tree) => records.client.write(startOf(records, tree, MEMBER.released))),
  );
  assertWritten(starts);
  // Whoever has started one of the other trees has left a journal for it.
  const started = trees.filter((_, place) => starts[place]?.status === 'applied');
  const jobs = leavesOf(records, started).map(newJobOf);
  const pushed = new Set<string>();
  for (const part of inParts(jobs, { ...PUSH, sizeOf: ({ body }) => body.length })) {
    const outcomes = await connection.feature(Tracker).push(part);
    for (const [place, { id }] of part.entries()) if (outcomes[place]?.status === 'applied') pushed.add(id);
    if (outcomes.some((outcome) => 'error' in outcome)) break;
  }
  await Promise.all(
    started.map(({ id, batch, leaves }) => {
      const indexes = [...leaves.keys()].filter((index) => pushed.has(memberIdOf(id, index)));
      return records.updateStates(id, batch, 0, (states) => states.markQueued(indexes, MEMBER.released));
    }),
  );
  return pushed.size === jobs.length;
}

function leavesOf(records: BatchRecords, trees: readonly NewTree[]): JobTemplate[] {
  return trees.flatMap(({ leaves }) => [...leaves.values()].map((job) => records.releasedNow(job)));
}

/** The write that gives the leaves a state, unless the tree has started. No count changes, so the revision stays the first. */
function startOf(records: BatchRecords, { id, batch, leaves }: NewTree, state: MemberState): StateWrite {
  const states = new MemberStates(0);
  for (let index = 0; index < batch.numbered; index += 1)
    states.set(index, leaves.has(index) ? state : MEMBER.held);
  return records.parts(id, 'states', batch).replacementOf('0', newView(''), states.encode().value);
}

/** A job of a tree, as its parent sees it. */
export interface TreeChild extends Pick<Dependent, 'index' | 'onFailure'> {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly state: 'held' | 'pushed' | 'succeeded' | 'failed' | 'cancelled';
  /** Its last failure, even if it has been retried since. It is not read for a child that blocks its parent. */
  readonly failure: Pick<MemberFailure, 'error' | 'failedAt'> | null;
  /** It is read only if it may be ahead of the tree. */
  readonly status: JobRecord | null;
}

/** Returns the children of a member without those that were removed or dropped, or null if the tree is unknown. */
export async function readChildren(connection: QueueConnection, jobId: string): Promise<TreeChild[] | null> {
  const isDropped = ({ onFailure, failure }: TreeChild): boolean => onFailure === 'drop' && failure !== null;
  const all = await readAllChildren(connection, jobId);
  return all && all.filter((child) => child.state !== 'cancelled' && !isDropped(child));
}

export async function readAllChildren(
  connection: QueueConnection,
  jobId: string,
): Promise<TreeChild[] | null> {
  const [place, { records }] = [placeOf(jobId), connection.feature(Batches)];
  if (place === null) return null;
  const [view, states] = await Promise.all([records.read(place.id), records.readStates(place.id, 0)]);
  if (batchIn(view) === null) return null;
  const graph = await records.readGraph(place.id);
  const indexes = graph[place.index]?.after ?? [];
  const labelling = labelsOf(records, place.id, graph);
  const read = async (index: number): Promise<TreeChild> => {
    const [id, member, onFailure] = [memberIdOf(place.id, index), states.get(index), graph[index]?.onFailure];
    const [labels, status, stored] = await Promise.all([
      labelling,
      member in CERTAIN
        ? null
        : connection
            .feature(Tracker)
            .records.read(id)
            .then(({ value }) => value),
      onFailure === 'block' ? null : records.readPart(place.id, 'failure', index),
    ]);
    const { name = '', queue = '' } = labels.get(index) ?? {};
    return {
      index,
      id,
      name,
      queue,
      onFailure,
      status,
      state: stateOf(member, status),
      failure: failureIn(status) ?? stored,
    };
  };
  return Promise.all(indexes.map(read));
}

/** The labels of a tree never change, and each of its parents needs them. They are cached for as long as its graph is. */
const cachedLabels = new WeakMap<readonly Dependent[], Promise<Map<number, MemberLabel>>>();

function labelsOf(
  records: BatchRecords,
  id: string,
  graph: readonly Dependent[],
): Promise<Map<number, MemberLabel>> {
  const labels = cachedLabels.get(graph) ?? readLabels(records, id, [...graph.keys()]);
  cachedLabels.set(graph, labels);
  labels.catch(() => cachedLabels.delete(graph));
  return labels;
}

/** The states to which a status adds nothing. */
const CERTAIN: Partial<Record<MemberState, TreeChild['state']>> = {
  [MEMBER.held]: 'held',
  [MEMBER.skipped]: 'held',
  [MEMBER.succeeded]: 'succeeded',
  [MEMBER.cancelled]: 'cancelled',
};

/** A status shows an outcome before the tree does, and only it shows a retry. */
function stateOf(member: MemberState, status: JobRecord | null): TreeChild['state'] {
  if (status === null) return CERTAIN[member] ?? (member === MEMBER.failed ? 'failed' : 'pushed');
  return status.state === 'waiting' || status.state === 'running' ? 'pushed' : status.state;
}

function failureIn(status: JobRecord | null): TreeChild['failure'] {
  return status?.state === 'failed' && status.error
    ? { error: status.error, failedAt: status.finishedAt ?? 0 }
    : null;
}

/** Returns the results of the children that have succeeded, by name. One that could not be stored throws when it is read. */
export async function readChildResults(
  connection: QueueConnection,
  children: readonly TreeChild[],
): Promise<Record<string, unknown>> {
  const succeeded = children.filter(({ state }) => state === 'succeeded');
  const place = succeeded[0] && placeOf(succeeded[0].id);
  if (!place) return {};
  const results = await readResults(
    connection.feature(Batches).records,
    place.id,
    succeeded.map(({ index }) => index),
  );
  for (const { name, status } of succeeded.filter((child) => !Object.hasOwn(results, child.name))) {
    const property = propertyOf(
      {
        ...status,
        name,
        result: status?.result ?? null,
        problem: status?.error?.message,
      },
      connection.keyring,
    );
    Object.defineProperty(results, name, { ...property, enumerable: true });
  }
  return results;
}
