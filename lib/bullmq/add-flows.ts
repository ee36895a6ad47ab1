import { Batches, memberIdOf, prepareTree, type TreeMember } from '../features/batches/index.js';
import { Keys } from '../features/keys/index.js';
import { findJob, findNative } from './find-jobs.js';
import { unsupported } from './job-options.js';
import type { QueueBase } from './queue-base.js';
import type { QueueBinding } from './queue-binding.js';
import { inParts } from './remove-jobs.js';
import { keyOf, type Label } from './stored-job.js';

export type Member = TreeMember & {
  readonly owner: QueueBase;
  readonly queue: string;
  readonly label: Label;
};

export function addingTrees(trees: readonly { id: string; members: Member[] }[]) {
  let operations: (() => Promise<void>)[] | undefined;
  return async (binding: QueueBinding, bindings: Map<string, QueueBinding>): Promise<void> => {
    operations ??= (
      await Promise.all(trees.map(({ id, members }) => operationsOf(binding, bindings, id, members)))
    ).flat();
    // A repeated call goes on with the operation that failed. Storing a tree again after it has finished would run it twice.
    for (; operations[0] !== undefined; operations.shift()) await operations[0]();
  };
}

function announce({ events }: QueueBinding, { id, label, request, after }: Member): void {
  const { id: jobId = id, name = request.definition.name, opts } = label;
  if (after.length === 0) return events.added(jobId, name, opts.delay && Date.now() + opts.delay);
  events.publish('added', jobId, { name });
  events.publish('waiting-children', jobId);
}

/** Checks a tree, and returns the operations that add it. Each is safe to repeat. */
async function operationsOf(
  { connection, client }: QueueBinding,
  bindings: Map<string, QueueBinding>,
  treeId: string,
  members: readonly Member[],
) {
  const bindingOf = (queue: string) => bindings.get(queue) as QueueBinding;
  const storeTree = prepareTree(connection, treeId, members);
  const [batches, keys] = [connection.feature(Batches), connection.feature(Keys)];
  const root = members.at(-1) as Member;
  const isTaken = async ({ queue, label }: Member) => (await findJob(bindingOf(queue), label.id)) !== null;
  const isLost = async ({ queue, label, id }: Member): Promise<boolean> => {
    const isKept = async (other: string) => (await findNative(bindingOf(queue), other)) !== null;
    const key = keyOf(label.id as string);
    if (!(await keys.takeLast(queue, key, id, isKept))) return true;
    // A job that is not tracked has its key only in the backend.
    return ((await client.queue.find(key, { queue }))?.id ?? id) !== id;
  };
  const conflict = () =>
    unsupported(
      'A flow with both a taken jobId and a new job',
      'Use another id, or remove the job that has it.',
    );
  const dropAsDuplicate = async (): Promise<void> => {
    const holder = await findJob(bindingOf(root.queue), root.label.id);
    // The other tree may not have taken the ids of its children yet.
    const added = await inParts([...members.slice(0, -1).entries()], async ([index, child]) => {
      const twin = holder && (await findNative(bindingOf(child.queue), memberIdOf(holder.nativeId, index)));
      return !(twin && twin.id === child.label.id) && !(await isTaken(child));
    });
    if (added.length > 0) throw conflict();
    bindingOf(root.queue).events.publish('duplicated', root.label.id as string);
  };
  // A root takes its id first, so it is looked up last.
  const named = members.filter(({ label }) => label.id !== undefined).toReversed();
  const taken = await inParts(named, isTaken);
  if (await isTaken(root)) return dropAsDuplicate().then(() => []);
  if (taken.some((each) => each !== root) || new Set(named.map(({ name }) => name)).size < named.length)
    throw conflict();
  let lost: Member | undefined;
  const stage = async (): Promise<void> => {
    await storeTree();
    await inParts(
      members.filter(({ after }) => after.length > 0),
      ({ queue, id }) => bindingOf(queue).parents.update(id, () => ({})),
    );
  };
  const takeIds = async (): Promise<void> => {
    // The first id alone decides between two calls with the same tree.
    lost ??= (await inParts(named.slice(0, 1), isLost))[0] ?? (await inParts(named.slice(1), isLost))[0];
    if (lost === undefined) return members.forEach((member) => announce(bindingOf(member.queue), member));
    const dropped = { state: 'cancelled', reason: 'not-stored', retentionMs: 1 } as const;
    await batches.progress.update(treeId, (batch) => ({ ...batch, ...dropped }));
    if (lost !== root) throw conflict();
    await dropAsDuplicate();
  };
  return [stage, takeIds, () => batches.startTree(treeId)];
}
