// Adding a tree has three phases: it is stored, it takes its `jobId`s, and it starts. The trees of one call pass each phase
// together, so that they share its requests.
import type { StateWrite } from '../../contract/index.js';
import {
  Batches,
  levelByLevel,
  memberIdOf,
  type NewTree,
  prepareTree,
  startTrees,
  storeTrees,
  type TreeMember,
} from '../../features/batches/index.js';
import { Keys } from '../../features/keys/index.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import type { QueueBase } from '../classes/queue-base.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { findJob, findNative } from '../jobs/find-jobs.js';
import { unsupported } from '../jobs/job-options.js';
import { applyToEach } from '../jobs/remove-jobs.js';
import { keyOf, type Label } from '../jobs/stored-job.js';

export type Member = TreeMember & {
  readonly owner: QueueBase;
  readonly queue: string;
  readonly label: Label;
};

/** By the native name of the queue. */
type Bindings = ReadonlyMap<string, QueueBinding>;
type Operation = () => Promise<unknown>;

const PART = {
  maxSize: 1_000,
  sizeOf: ({ members }: TreeToAdd) => members.length,
  /** Of two trees with the same `jobId`, the later one must find the earlier one complete. */
  newFilter() {
    const seen = new Set<string>();
    return ({ members }: TreeToAdd) => members.every(({ name }) => !seen.has(name) && seen.add(name));
  },
};

/**
 * Returns the work of `addBulk()`. If it is repeated, it goes on with the operation that failed, because storing a tree again
 * after it has finished would run it twice.
 */
export function addingTrees(given: readonly { id: string; members: readonly Member[] }[]) {
  let operations: Operation[] | undefined;
  return async ({ connection }: QueueBinding, bindings: Bindings): Promise<void> => {
    if (operations === undefined) {
      const trees = given.map(
        ({ id, members }) => new TreeToAdd(prepareTree(connection, id, members), members, bindings),
      );
      const checking = connection.eviction.checkPush();
      if (checking !== undefined) await checking;
      const fresh = await applyToEach(trees, (tree) => tree.isNew());
      operations = inParts(fresh, PART).flatMap((part) => operationsOf(connection, part));
    }
    for (; operations[0] !== undefined; operations.shift()) await operations[0]();
  };
}

/** Each operation is safe to repeat. */
function operationsOf(connection: QueueConnection, trees: readonly TreeToAdd[]): Operation[] {
  const accepted = () => trees.filter(({ lost }) => lost === undefined);
  return [
    () =>
      storeTrees(
        connection,
        trees.map(({ encoded }) => encoded),
        trees.flatMap((tree) => tree.listings()),
      ),
    () => Promise.all(trees.map((tree) => tree.takeIds())),
    async () => accepted().forEach((tree) => tree.announce()),
    () =>
      startTrees(
        connection,
        accepted().map(({ encoded }) => encoded),
      ),
    () => Promise.all(trees.filter(({ lost }) => lost).map((tree) => tree.withdraw(connection))),
  ];
}

class TreeToAdd {
  /** A member whose `jobId` another job has taken since the check. */
  lost: Member | undefined;
  readonly #root: Member;
  /** The members that have a `jobId`, from the root on. */
  readonly #named: readonly Member[];
  readonly #parents: readonly Member[];

  constructor(
    readonly encoded: NewTree,
    readonly members: readonly Member[],
    private readonly bindings: Bindings,
  ) {
    this.#root = members.at(-1) as Member;
    this.#named = members.filter(({ label }) => label.id !== undefined).toReversed();
    this.#parents = members.filter(({ after }) => after.length > 0);
  }

  /** Returns false for a duplicate, and throws if only some of the `jobId`s are taken. */
  async isNew(): Promise<boolean> {
    const taken = await applyToEach(this.#named, (member) => this.#isTaken(member));
    // A root takes its id first, so it is looked up last.
    if (taken.length > 0 && (await this.#isTaken(this.#root))) {
      await this.#dropAsDuplicate();
      return false;
    }
    const repeatsId = new Set(this.#named.map(({ name }) => name)).size < this.#named.length;
    if (repeatsId || taken.some((member) => member !== this.#root)) throw conflict();
    return true;
  }

  /** The writes that list the parents as `waiting-children`. */
  listings(): StateWrite[] {
    return this.#parents.map((parent) => this.#bindingOf(parent).parents.creationOf(parent.id, {}));
  }

  async takeIds(): Promise<void> {
    // The first id alone decides between two calls with the same tree.
    for (const part of [this.#named.slice(0, 1), this.#named.slice(1)])
      this.lost ??= (await applyToEach(part, (member) => this.#losesId(member)))[0];
  }

  announce(): void {
    for (const member of levelByLevel(this.members)) {
      const { id: jobId = member.id, name = member.request.definition.name, opts } = member.label;
      const { events } = this.#bindingOf(member);
      if (member.after.length === 0) {
        events.added(jobId, name, opts.delay && Date.now() + opts.delay);
      } else {
        events.publish('added', jobId, { name });
        events.publish('waiting-children', jobId);
      }
    }
  }

  /** Deletes a tree that has lost an id, and throws unless it is a duplicate. */
  async withdraw(connection: QueueConnection): Promise<void> {
    const dropped = { state: 'cancelled', reason: 'not-stored', retentionMs: 1 } as const;
    await connection.feature(Batches).progress.update(this.encoded.id, (batch) => ({ ...batch, ...dropped }));
    await applyToEach(this.#parents, (parent) =>
      this.#bindingOf(parent).parents.update(parent.id, () => null),
    );
    if (this.lost !== this.#root) throw conflict();
    await this.#dropAsDuplicate();
  }

  async #dropAsDuplicate(): Promise<void> {
    const holder = await findJob(this.#bindingOf(this.#root), this.#root.label.id);
    // The other tree may not have taken the ids of its children yet.
    const added = await applyToEach([...this.members.slice(0, -1).entries()], async ([index, child]) => {
      const twin = holder && (await findNative(this.#bindingOf(child), memberIdOf(holder.nativeId, index)));
      return !(twin && twin.id === child.label.id) && !(await this.#isTaken(child));
    });
    if (added.length > 0) throw conflict();
    for (const member of levelByLevel(this.members))
      this.#bindingOf(member).events.publish('duplicated', member.label.id as string);
  }

  async #isTaken(member: Member): Promise<boolean> {
    return (await findJob(this.#bindingOf(member), member.label.id)) !== null;
  }

  async #losesId(member: Member): Promise<boolean> {
    const { queue, label, id } = member;
    const binding = this.#bindingOf(member);
    const isKept = async (other: string) => (await findNative(binding, other)) !== null;
    const key = keyOf(label.id as string);
    if (!(await binding.connection.feature(Keys).takeLast(queue, key, id, isKept))) return true;
    // A job that is not tracked has its key only in the backend.
    return ((await binding.client.queue.find(key, { queue }))?.id ?? id) !== id;
  }

  #bindingOf({ queue }: Member): QueueBinding {
    return this.bindings.get(queue) as QueueBinding;
  }
}

function conflict(): Error {
  return unsupported(
    'A flow with both a taken jobId and a new job',
    'Use another id, or remove the job that has it.',
  );
}
