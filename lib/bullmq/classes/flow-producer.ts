import { memberIdOf, newTreeId, readChildren } from '../../features/batches/index.js';
import { allowProxies } from '../../internal/bind-members.js';
import { copyOfSettings } from '../../internal/settings-key.js';
import { requestOf } from '../../queue/index.js';
import { oneJob, SOME_JOBS } from '../connection/calls.js';
import type { QueueBaseOptions } from '../connection/connection.js';
import { QueueBinding } from '../connection/queue-binding.js';
import { addingTrees, type Member } from '../flows/add-flows.js';
import { assertAddable } from '../jobs/add-jobs.js';
import { findJob } from '../jobs/find-jobs.js';
import { FAILURE_OPTIONS, failureOptionOf, type JobsOptions, unsupported } from '../jobs/job-options.js';
import { storedJobOf } from '../jobs/stored-job.js';
import { checkJobOptionNames } from '../names/option-names.js';
import type { Untyped } from '../names/untyped.js';
import type { JobsAddedMetricAttributes } from '../telemetry/telemetry-types.js';
import { loadJob } from './job.js';
import { Job, type JobInstance } from './public-job.js';
import { clientOwners, type IoredisListener, QueueBase } from './queue-base.js';
import { Queue, type QueueOptions } from './queue.js';

/** The options of `FlowProducer`. */
export interface FlowProducerOptions extends QueueBaseOptions {
  jobsAddedMetricAttributes?: JobsAddedMetricAttributes;
}

/** A job that runs after its children. */
export interface FlowJob {
  name: string;
  queueName: string;
  data?: Untyped;
  prefix?: string;
  opts?: Omit<JobsOptions, (typeof NOT_IN_FLOWS)[number]> & { transaction?: null };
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

/** The events of a `FlowProducer`. */
export interface FlowProducerListener extends IoredisListener {
  error: (error: Error) => void;
}

const NOT_IN_FLOWS = ['parent', 'deduplication', 'debounce', 'transaction', 'repeat'] as const;

/**
 * BullMQ's `FlowProducer`, for trees whose jobs are all known when they are added.
 *
 * @publicApi
 */
export class FlowProducer extends QueueBase<Required<FlowProducerListener>> {
  readonly opts: FlowProducerOptions;
  /** The returned jobs make their calls through these. */
  readonly #queues = new Map<string, Queue>();

  constructor(given?: FlowProducerOptions) {
    const opts = { prefix: 'bull', ...given, connection: copyOfSettings(given?.connection ?? {}) };
    super('flow-producer', opts);
    this.opts = opts;
    // Bull Board creates a producer from `queue.client` and never closes it, which would keep the process alive.
    const ownerClosed = clientOwners.get(opts.connection)?.closeController.signal;
    ownerClosed?.addEventListener('abort', () => void this.close().catch(this.emitAsError), {
      signal: this.closeController.signal,
    });
  }

  /** Stores the whole tree or none of it. If a `jobId` is taken, it throws unless every job of the tree exists. */
  async add(flow: FlowJob, opts?: FlowOpts): Promise<JobNode> {
    const span = this.tracing?.startFlow(flow.queueName, flow.name);
    const [root] = await (span ? span.around(() => this.#add([flow], opts)) : this.#add([flow], opts));
    return root as JobNode;
  }

  /** Checks all trees before it stores any. Each tree is stored whole or not at all. */
  async addBulk(flows: FlowJob[], opts?: FlowOpts): Promise<JobNode[]> {
    const span = this.tracing?.startFlows(flows.map(({ name }) => name));
    return span ? span.around(() => this.#add(flows, opts)) : this.#add(flows, opts);
  }

  async #add(flows: FlowJob[], opts: FlowOpts | undefined): Promise<JobNode[]> {
    if (this.closing) throw new Error('Connection is closed.');
    const trees = flows.map((flow) => this.#treeOf(flow, opts));
    const addTrees = addingTrees(trees);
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
      if (!flows.every((flow) => flow.opts?.transaction === null)) {
        await binding.connection.transactions?.assertOutside(() =>
          unsupported('A flow in a transaction', 'Add it after the commit, or use the native queue.flow().'),
        );
      }
      await addTrees(binding, bindings);
    });
    const roots = trees.map(({ root }) => root);
    this.jobMeter?.countAdded(roots.flatMap(jobsIn), this.opts.jobsAddedMetricAttributes);
    return roots;
  }

  /** As in BullMQ, it returns undefined for an unknown job. */
  getFlow({ id: rootId, depth = 10, maxChildren = 20, ...root }: NodeOpts): Promise<JobNode> {
    return this.readBinding(async ({ client, connection }) => {
      const read = async (nativeName: string, id: string, level: number): Promise<JobNode[]> => {
        const binding = new QueueBinding(client, nativeName);
        const entry = await findJob(binding, id);
        if (entry === null) return [];
        const job = (await loadJob(this.#queueOf(entry.label.flow ?? root), binding, entry)) as JobInstance;
        const all =
          level < depth && entry.label.flow?.isParent && (await readChildren(connection, entry.nativeId));
        if (!all || all.length === 0) return [{ job }];
        const children = all.slice(0, maxChildren).map((child) => read(child.queue, child.id, level + 1));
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
    return this.#queues.getOrInsertComputed(`${prefix}:${queueName}`, () =>
      new Queue(queueName, { connection: this.opts.connection, prefix }).on('error', this.emitAsError),
    );
  }

  /** Checks the options, and numbers the jobs so that each follows its children. */
  #treeOf(root: FlowJob, flowOpts: FlowOpts | undefined) {
    const [treeId, timestamp, members] = [newTreeId(), Date.now(), [] as Member[]];
    const visit = (node: FlowJob, parent?: JobsOptions['parent'], siblings: number[] = []): JobNode => {
      const [{ name, data, queueName }, queue] = [node, this.#queueOf(node)];
      const given = { ...flowOpts?.queuesOptions?.[queueName]?.defaultJobOptions, ...node.opts };
      checkJobOptionNames('FlowProducer', given);
      const rejected = NOT_IN_FLOWS.find((option) => Reflect.get(given, option));
      if (rejected) throw unsupported(`The option ${rejected} in a flow`, 'Remove it, or use queue.add().');
      const index = members.length + sizeOf(node) - 1;
      const [id, after] = [memberIdOf(treeId, index), [] as number[]];
      const self = { id: given.jobId || id, queue: queue.qualifiedName };
      const span = this.tracing?.startNode(queueName, name, self.id);
      const visitChildren = (): JobNode[] => node.children?.map((child) => visit(child, self, after)) ?? [];
      const children = span ? span.aroundSync(visitChildren) : visitChildren();
      const failsWithChild = children.some(({ job }) => job.opts.failParentOnFailure);
      const flow = {
        queueName,
        prefix: queue.opts.prefix as string,
        isParent: after.length > 0,
        failsWithChild,
      };
      const opts = { ...(span ? span.propagate(given) : given), ...(parent && { parent }) };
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

function jobsIn({ job, children = [] }: JobNode): Job[] {
  return [job, ...children.flatMap(jobsIn)];
}

function sizeOf({ children }: FlowJob): number {
  return (children ?? []).reduce((sum, child) => sum + sizeOf(child), 1);
}

allowProxies(FlowProducer);
