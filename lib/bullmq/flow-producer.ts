import {
  Batches,
  memberIdOf,
  newTreeId,
  prepareTree,
  readChildren,
  type TreeMember,
} from '../features/batches/index.js';
import { Keys } from '../features/keys/index.js';
import { allowProxies } from '../internal/bind-members.js';
import { requestOf } from '../queue/index.js';
import { assertAddable } from './add-jobs.js';
import { oneJob, SOME_JOBS } from './calls.js';
import type { QueueBaseOptions, Untyped } from './connection.js';
import { findJob, findNative } from './find-jobs.js';
import { FAILURE_OPTIONS, failureOptionOf, type JobsOptions, unsupported } from './job-options.js';
import { loadJob } from './job.js';
import { Job } from './public-job.js';
import { QueueBase } from './queue-base.js';
import { Queue, type QueueOptions } from './queue.js';
import { inParts } from './remove-jobs.js';
import { QueueBinding } from './queue-binding.js';
import { keyOf, type Label, storedJobOf } from './stored-job.js';

/** A job that runs after its children. */
export interface FlowJob {
  name: string;
  queueName: string;
  data?: Untyped;
  prefix?: string;
  opts?: Omit<JobsOptions, (typeof NOT_IN_FLOWS)[number]>;
  children?: FlowJob[];
}

/** The `defaultJobOptions` of a flow's jobs, by the name of their queue. */
export interface FlowOpts {
  queuesOptions: Record<string, Omit<QueueOptions, 'connection' | 'prefix'>>;
}

/** A stored job with its children. */
export interface JobNode {
  job: Job;
  children?: JobNode[];
}

/** Where `getFlow()` begins. It reads 10 levels and 20 children of each job by default. */
export interface NodeOpts extends Pick<FlowJob, 'queueName' | 'prefix'> {
  id: string;
  depth?: number;
  maxChildren?: number;
}

type Member = TreeMember & { readonly owner: Queue; readonly queue: string; readonly label: Label };

const NOT_IN_FLOWS = ['parent', 'deduplication', 'transaction', 'repeat'] as const;

/**
 * BullMQ's `FlowProducer`, for trees whose jobs are all known when they are added.
 *
 * @publicApi
 */
export class FlowProducer extends QueueBase<{ error: (error: Error) => void }> {
  readonly opts: QueueBaseOptions;
  /** The returned jobs make their calls through these. */
  readonly #queues = new Map<string, Queue>();

  constructor(opts?: QueueBaseOptions);
  /** Version 0.3.0 declared this type. */
  constructor(opts?: unknown);
  constructor(given?: QueueBaseOptions) {
    const opts = { prefix: 'bull', ...given, connection: given?.connection ?? {} };
    super('flow-producer', opts);
    this.opts = opts;
  }

  /** Stores the whole tree or none of it. If a `jobId` is taken, it throws unless every job of the tree exists. */
  async add(flow: FlowJob, opts?: FlowOpts): Promise<JobNode> {
    return (await this.addBulk([flow], opts))[0] as JobNode;
  }

  /** Checks all trees, and then stores one after another. */
  async addBulk(flows: FlowJob[], opts?: FlowOpts): Promise<JobNode[]> {
    if (this.closing) throw new Error('Connection is closed.');
    const trees = flows.map((flow) => this.#treeOf(flow, opts));
    let operations: (() => Promise<void>)[] | undefined;
    const all = trees.flatMap(({ members }) => members);
    // The earlier calls for these jobs come first.
    const opening = Promise.all(
      all.map(({ owner, label }) =>
        owner.withStore((binding) => binding, label.id === undefined ? SOME_JOBS : oneJob(label.id)),
      ),
    );
    opening.catch(() => undefined);
    await this.withStore(async (binding) => {
      const bindings = new Map((await opening).map((each) => [each.queue, each]));
      if (binding.browser === null)
        throw unsupported('FlowProducer on a broker', 'Use the native queue.flow().');
      operations ??= (
        await Promise.all(trees.map(({ id, members }) => operationsOf(binding, bindings, id, members)))
      ).flat();
      // A repeated call goes on with the operation that failed. Storing a tree again after it has finished would run it twice.
      for (; operations[0] !== undefined; operations.shift()) await operations[0]();
    });
    return trees.map(({ root }) => root);
  }

  /** As in BullMQ, it returns undefined for an unknown job. */
  getFlow({ id: rootId, depth = 10, maxChildren = 20, ...root }: NodeOpts): Promise<JobNode> {
    return this.readBinding(async ({ client, connection }) => {
      const read = async (nativeName: string, id: string, level: number): Promise<JobNode[]> => {
        const binding = new QueueBinding(client, nativeName);
        const entry = await findJob(binding, id);
        if (entry === null) return [];
        const job = await loadJob(this.#queueOf(entry.label.flow ?? root), binding, entry);
        const all =
          level < depth && entry.label.flow?.isParent && (await readChildren(connection, entry.nativeId));
        if (!all || all.length === 0) return [{ job }];
        const children = all
          .slice(0, maxChildren)
          .map((child) => read(child.queue as string, child.id as string, level + 1));
        return [{ job, children: (await Promise.all(children)).flat() }];
      };
      return (await read(this.#queueOf(root).nativeName, rootId, 1))[0] as JobNode;
    });
  }

  protected override async releaseStore(): Promise<void> {
    await super.releaseStore();
    await Promise.all([...this.#queues.values()].map((queue) => queue.close()));
  }

  #queueOf({ queueName, prefix = this.opts.prefix ?? 'bull' }: Pick<FlowJob, 'queueName' | 'prefix'>): Queue {
    const key = `${prefix}:${queueName}`;
    const queue = this.#queues.get(key) ?? new Queue(queueName, { connection: this.opts.connection, prefix });
    if (!this.#queues.has(key)) this.#queues.set(key, queue.on('error', this.emitAsError));
    return queue;
  }

  /** Checks the options, and numbers the jobs so that each follows its children. */
  #treeOf(root: FlowJob, flowOpts: FlowOpts | undefined) {
    const [treeId, timestamp, members] = [newTreeId(), Date.now(), [] as Member[]];
    const visit = (node: FlowJob, parent?: JobsOptions['parent'], siblings: number[] = []): JobNode => {
      const [{ name, data, queueName }, queue] = [node, this.#queueOf(node)];
      const given = { ...flowOpts?.queuesOptions?.[queueName]?.defaultJobOptions, ...node.opts };
      const rejected = NOT_IN_FLOWS.find((option) => Reflect.get(given, option));
      if (rejected) throw unsupported(`The option ${rejected} in a flow`, 'Remove it, or use queue.add().');
      const index = members.length + sizeOf(node) - 1;
      const [id, after] = [memberIdOf(treeId, index), [] as number[]];
      const self = { id: given.jobId || id, queue: queue.qualifiedName };
      const children = node.children?.map((child) => visit(child, self, after)) ?? [];
      const failsWithChild = children.some(({ job }) => job.opts.failParentOnFailure);
      const flow = {
        queueName,
        prefix: queue.opts.prefix as string,
        isParent: after.length > 0,
        failsWithChild,
      };
      const opts = { ...given, ...(parent && { parent }) };
      const form = storedJobOf(queue.nativeName, { name, data, opts, timestamp, flow });
      assertAddable(given);
      const option = failureOptionOf(given);
      const onFailure = option ? FAILURE_OPTIONS[option].rule : 'block';
      const request = requestOf('add()', { job: form.job, ...form.options }, {});
      const key = `${self.queue}:${self.id}`;
      members.push({
        id,
        owner: queue,
        queue: queue.nativeName,
        name: key,
        label: form.label,
        request,
        after,
        onFailure,
      });
      siblings.push(index);
      const job = new Job(queue, name, data, form.label.opts, self.id);
      job.timestamp = opts.timestamp || timestamp;
      return flow.isParent ? { job, children } : { job };
    };
    return { id: treeId, members, root: visit(root) };
  }
}

function announce({ events }: QueueBinding, { id, label, request, after }: Member): void {
  const { id: jobId = id, name = request.definition.name, opts } = label;
  if (after.length === 0) return events.added(jobId, name, opts.delay && Date.now() + opts.delay);
  events.publish('added', jobId, { name });
  events.publish('waiting-children', jobId);
}

function sizeOf({ children }: FlowJob): number {
  return (children ?? []).reduce((sum, child) => sum + sizeOf(child), 1);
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

allowProxies(FlowProducer);
