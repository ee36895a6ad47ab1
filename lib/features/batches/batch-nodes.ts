import { canBrowse } from '../../contract/index.js';
import { ignoreOutage, type QueueConnection } from '../../queue/index.js';
import { Tracker } from '../tracking/index.js';
import type { BatchRecord } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import { Batches } from './batches.js';
import { shownErrorOf } from './member-failure.js';
import { labelOf, type MemberLabel, readLabels } from './member-labels.js';
import { chunkOf, type Dependent, MEMBER, type MemberState } from './member-states.js';

/** The most nodes on a page. */
export const MAX_NODES = 1_000;
/** How many reserved jobs of a queue are searched for untracked members. */
const MAX_RESERVED = 500;

/**
 * The state of one member of a batch or flow.
 * - `blocked`: it has not been pushed, because a dependency is unfinished or did not succeed.
 * - `queued`: it is waiting or running, and the backend cannot tell which.
 */
export type BatchNodeState =
  | 'blocked'
  | 'queued'
  | 'waiting'
  | 'running'
  | 'succeeded'
  | 'failed'
  | 'cancelled';

/**
 * One member of a batch or flow, without its arguments. A chain shows its first job, or the one that failed. `id`, `job` and
 * `queue` are null if they were not stored, as by a producer of version 0.2.0.
 *
 * @publicApi
 */
export interface BatchNode {
  /** The member's name in its flow, or else its number, from "0". */
  readonly name: string;
  /** The job's name. */
  readonly job: string | null;
  /** The job's id. */
  readonly id: string | null;
  readonly queue: string | null;
  readonly state: BatchNodeState;
  /** A `blocked` member counts as skipped once a dependency has not succeeded. */
  readonly isSkipped?: true;
  /** The names of its dependencies. */
  readonly after: readonly string[];
  /** The queue of each dependency, in the order of `after`. It is absent if there is none. */
  readonly afterQueues?: readonly (string | null)[];
  /** The dependencies that block it now. One that has failed blocks it until a retry succeeds. */
  readonly waitsFor: readonly string[];
  /** Why it failed, or why the previous attempt of a tracked job did. */
  readonly error: { readonly name: string; readonly message: string } | null;
}

const ENDED: Partial<Record<MemberState, BatchNodeState>> = {
  [MEMBER.succeeded]: 'succeeded',
  [MEMBER.failed]: 'failed',
  [MEMBER.cancelled]: 'cancelled',
};

type Progress = Pick<BatchNode, 'state' | 'error'>;
type Reserved = { readonly ids: ReadonlySet<string>; readonly isComplete: boolean };

/** Reads the members of one batch, for one request. */
export class NodeReader {
  readonly #connection: QueueConnection;
  readonly #records: BatchRecords;
  readonly #id: string;
  readonly #batch: BatchRecord;
  readonly #reserved = new Map<string, Promise<Reserved | void>>();

  constructor(connection: QueueConnection, id: string, batch: BatchRecord) {
    this.#connection = connection;
    this.#records = connection.feature(Batches).records;
    this.#id = id;
    this.#batch = batch;
  }

  /** Leaves out the numbers that have no member, such as those of duplicates. */
  async read(indexes: readonly number[]): Promise<BatchNode[]> {
    const [records, id] = [this.#records, this.#id];
    const graph = this.#batch.kind === 'flow' ? await records.readGraph(id) : [];
    const dependents = new Map(graph.map((each) => [each.index, each]));
    const chunks = new Map(
      await Promise.all(
        [...new Set(indexes.map(chunkOf))].map(
          async (key) => [key, await records.readStates(id, key)] as const,
        ),
      ),
    );
    const stateOf = (index: number): MemberState => chunks.get(chunkOf(index))?.get(index) ?? MEMBER.absent;
    const named = new Set([...indexes, ...indexes.flatMap((index) => dependents.get(index)?.after ?? [])]);
    const labels = await this.#labels([...named], dependents);
    const nameOf = (index: number): string => labels.get(index)?.name ?? String(index);
    const nodeOf = async (index: number): Promise<BatchNode> => {
      const failure = stateOf(index) === MEMBER.failed ? await records.readPart(id, 'failure', index) : null;
      const label = failure === null ? labels.get(index) : labelOf(failure);
      const { state, error } = await this.#progress(stateOf(index), label);
      const { after = [], runAnyway = false } = dependents.get(index) ?? {};
      return {
        name: nameOf(index),
        job: label?.job ?? null,
        id: label?.id ?? null,
        queue: label?.queue ?? null,
        state,
        ...(state === 'blocked' && stateOf(index) === MEMBER.skipped && { isSkipped: true }),
        after: after.map(nameOf),
        ...(after.length > 0 && { afterQueues: after.map((each) => labels.get(each)?.queue ?? null) }),
        waitsFor:
          state === 'blocked' ? after.filter((each) => blocks(stateOf(each), runAnyway)).map(nameOf) : [],
        error: failure === null ? error : shownErrorOf(failure),
      };
    };
    return Promise.all(indexes.filter((index) => stateOf(index) !== MEMBER.absent).map(nodeOf));
  }

  /** A flow without labels still has the copies of its jobs with dependencies. */
  async #labels(
    indexes: readonly number[],
    dependents: ReadonlyMap<number, Dependent>,
  ): Promise<Map<number, MemberLabel>> {
    const labels = await readLabels(this.#records, this.#id, indexes);
    const missing = indexes.filter((index) => !labels.has(index) && dependents.has(index));
    await Promise.all(
      missing.slice(0, MAX_NODES).map(async (index) => {
        const held = await this.#records.readPart(this.#id, 'held', index);
        if (held !== null) labels.set(index, labelOf(held));
      }),
    );
    return labels;
  }

  async #progress(member: MemberState, label: MemberLabel | undefined): Promise<Progress> {
    const only = (state: BatchNodeState): Progress => ({ state, error: null });
    const ended = ENDED[member];
    if (ended !== undefined) return only(ended);
    if (this.#batch.state === 'cancelled') return only('cancelled');
    if (member === MEMBER.held || member === MEMBER.skipped) return only('blocked');
    if (label === undefined) return only('queued');
    const status = await this.#connection.feature(Tracker).status(label.id);
    if (status?.state === 'waiting' || status?.state === 'running') return status;
    // The end of a chain's first link says nothing about the later ones, and a retry is about to replace a failure.
    if (status !== null) return label.isChain || member === MEMBER.retried ? only('queued') : status;
    return only(await this.#stateInQueue(label));
  }

  /** Only its queue shows whether a member without a status is running. */
  async #stateInQueue({ id, queue, isChain }: MemberLabel): Promise<BatchNodeState> {
    const reserved = await this.#reserved.getOrInsertComputed(queue, () =>
      this.#listReserved(queue).catch(ignoreOutage),
    );
    if (reserved?.ids.has(id)) return 'running';
    return reserved?.isComplete && !isChain ? 'waiting' : 'queued';
  }

  async #listReserved(queue: string): Promise<Reserved> {
    const { backend } = this.#connection;
    const page = canBrowse(backend)
      ? await backend.listJobs({ queue, state: 'reserved', limit: MAX_RESERVED })
      : null;
    return { ids: new Set(page?.jobs.map(({ id }) => id)), isComplete: page?.cursor === null };
  }
}

function blocks(dependency: MemberState, runAnyway: boolean): boolean {
  return runAnyway
    ? !(dependency in ENDED) && dependency !== MEMBER.skipped
    : dependency !== MEMBER.succeeded;
}
