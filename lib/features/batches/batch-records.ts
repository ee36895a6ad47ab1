import * as v from 'valibot';
import {
  type JobBody,
  nowOn,
  type ScannedRecord,
  type StateWrite,
  type StoredResult,
} from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import { deleteInBatches } from '../../internal/batcher.js';
import { eachPage } from '../../internal/each-page.js';
import type { QueueConnection } from '../../queue/index.js';
import {
  dueAtTime,
  ignoreUnreadable,
  type JobTemplate,
  Records,
  type StateView,
  type Storage,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
  WithEffects,
} from '../../state/index.js';
import { noteCancellation, type Tracker } from '../tracking/index.js';
import {
  batchIn,
  type BatchRecord,
  type BatchState,
  batchStatusOf,
  type BatchView,
  type Callback,
  concluded,
  countsOf,
  deadlineOf,
  dueCallbacks,
  hasCancelledJobs,
  hasDefaultDeadline,
  shownStateOf,
  withPushed,
  withTallies,
} from './batch-record.js';
import { type MemberFailure, pushedAtTime } from './member-failure.js';
import {
  chunkOf,
  type Dependent,
  FAILURE_RULES,
  MEMBER,
  type MemberState,
  MemberStates,
} from './member-states.js';

export const BATCH_PREFIX = timerPrefix('batch');
/** Batch ids are unique everywhere, so connections that share a store share this kind. */
export const PART_KIND = 'batch-part';

/** A batch that did not succeed can be retried, and keeps cancelled members from running, this long after its deadline. With the default deadline, it is kept this long after its end. */
const KEPT_MS = 30 * 24 * 3_600_000;
const DELETE_LIMIT = 1_000;
const MAX_CACHED_GRAPHS = 16;

/** Held jobs are read and pushed in groups of this many, which bounds the memory for them. */
export const PUSH_LIMIT = 100;

/** What happened to one member. */
export interface MemberReport {
  readonly index: number;
  readonly state: MemberState;
  readonly failure?: MemberFailure | undefined;
  readonly result?: MemberResult | undefined;
}

/** What a job of a flow returned, or why that could not be stored. */
export interface MemberResult extends StoredResult {
  readonly name: string;
  readonly problem?: string | undefined;
  /** Lets an erasure find the result of a job that has no status. A worker of version 0.6.0 leaves it out. */
  readonly owner?: Pick<JobBody, 'id' | 'metadata' | 'group' | 'key'> & {
    readonly name: string;
    readonly queue: string;
    readonly finishedAt: number;
  };
}

/** Runs of neighbouring members that differ only in their ids and their names in a flow. */
export type LabelPage = {
  readonly first: number;
  readonly job: string;
  readonly queue: string;
  readonly isChain: boolean;
  readonly ids: string[];
  readonly names: string[];
}[];

/** The records that belong to a batch, besides its own. They are numbered by member, by chunk or by page. */
interface Parts {
  /** A callback or a job of a flow that has not been pushed yet. */
  readonly held: JobTemplate;
  readonly failure: MemberFailure;
  /** By member. Null stands for a large result, which is a `result` of its own. */
  readonly results: Readonly<Record<number, MemberResult | null>>;
  readonly result: MemberResult;
  /** Lists of numbers, so that the largest graph fits into a record. Mode 1 is `runAnyway`, and `FAILURE_RULES` follow. */
  readonly graph: readonly (readonly [index: number, mode: number, ...after: number[]])[];
  readonly states: string;
  readonly labels: LabelPage;
}

const RESULT = v.object({ name: v.string() });
const PART_SCHEMAS: Readonly<Record<keyof Parts, v.GenericSchema>> = {
  held: TEMPLATE,
  failure: TEMPLATE,
  results: v.record(v.string(), v.nullable(RESULT)),
  result: RESULT,
  graph: v.array(v.array(v.number())),
  labels: v.array(v.object({ first: v.number(), ids: v.array(v.string()), names: v.array(v.string()) })),
  states: v.pipe(v.string(), v.regex(/^\d+:/)),
};
const SCHEMA = v.object({
  state: v.string(),
  deadlineMs: v.number(),
  tallies: v.object({}),
  callbacks: v.object({}),
});
const JOURNAL = {
  prefix: BATCH_PREFIX,
  schema: v.array(v.object({ index: v.number(), state: v.string() })),
  storage: (_: unknown, id: string) => ({
    due: { inMs: TIMER_LEASE_MS },
    expires: { inMs: lifetimeMs({ deadlineSeconds: 0 }) },
    listed: { group: `journals:${id.split(':')[0]}`, position: 0 },
  }),
};

/** When every record of a batch expires at the latest, counted from its creation. */
export function lifetimeMs({ deadlineSeconds }: Pick<BatchRecord, 'deadlineSeconds'>): number {
  return Math.ceil(deadlineSeconds * 1_000) + KEPT_MS;
}

/** What batches need from durable steps, whose parked members no worker would see. */
export interface BatchCancelListener {
  /** Called when this process has cancelled a batch. After an error or a crash, the cancellation's timer makes up for it. */
  onBatchCancelled(id: string): Promise<void>;
}

/** The records of one connection's batches: their names, their content and how long each is kept. A batch is a timer. */
export class BatchRecords extends Records<BatchRecord> {
  readonly journals = new Records<readonly MemberReport[]>(() => this.client, {
    kind: this.kind,
    ...JOURNAL,
  });
  /** Decrypts the results of a flow. */
  readonly keyring: Keyring;
  readonly #tracker: Tracker;
  readonly #steps: () => BatchCancelListener;
  readonly #retentionMs: number;
  /** By flow. The one that was used last comes last. */
  readonly #graphs = new Map<string, Promise<readonly Dependent[]>>();

  constructor(connection: QueueConnection, tracker: Tracker, steps: () => BatchCancelListener) {
    super(() => connection.state('A batch'), {
      kind: connection.timers.kind,
      prefix: BATCH_PREFIX,
      schema: SCHEMA,
      waitable: {
        subject: 'batch',
        queueOf: (view) => (batchIn(view)?.state === 'running' ? null : undefined),
      },
      storage: (batch, id) => this.#storageOf(batch, id),
    });
    this.keyring = connection.keyring;
    this.#tracker = tracker;
    this.#steps = steps;
    this.#retentionMs = Math.min(Math.ceil(connection.settings.history.maxAgeSeconds * 1_000), KEPT_MS);
  }

  /** The writer of a new batch does not know the store's time. */
  override creationOf(id: string, batch: BatchRecord): StateWrite {
    const isEmpty = batch.sealed && Object.keys(batch.tallies).length === 0;
    const times = {
      due: { inMs: isEmpty ? 0 : deadlineOf(batch) - batch.createdAt },
      expires: { inMs: lifetimeMs(batch) },
    };
    return super.creationOf(id, batch, { ...this.#storageOf(batch, id), ...times });
  }

  override async read(id: string, last?: BatchView): Promise<BatchView> {
    return this.withDeadline(id, await super.read(id, last));
  }

  /** Fails a batch whose deadline has passed, unless it succeeds by the outcomes that are still to be counted. */
  async withDeadline(id: string, view: BatchView): Promise<BatchView> {
    const batch = batchIn(view);
    if (batch?.state !== 'running' || view.now < deadlineOf(batch)) return view;
    // A journal is deleted after its chunks are written, so it is read first.
    const journals: (readonly MemberReport[])[] = [];
    await this.journals.forEach(`journals:${id}`, (_, { value }) => journals.push(value ?? []));
    const length = chunkOf(batch.numbered) + 1;
    const chunks = await Promise.all(Array.from({ length }, (_, chunk) => this.readStates(id, chunk)));
    for (const { index, state } of journals.flat()) chunks[chunkOf(index)]?.report(index, state);
    const tallies = chunks.map((states, chunk) => ({ chunk, tally: states.encode().tally }));
    if (concluded(withTallies(batch, tallies), view.now).state === 'succeeded') return view;
    return { ...view, value: { ...batch, state: 'failed' } };
  }

  /** Returns a page of the batches that are listed in a state. A running batch is written only when it makes progress. */
  async listStatuses(state: BatchState, limit: number, cursor?: string) {
    const page = await this.list(`batch:${state}`, limit, cursor);
    const read = async (view: BatchView & { readonly id: string }) => {
      const batch = batchIn((await this.withDeadline(view.id, view).catch(ignoreUnreadable)) ?? view);
      const writtenAt = new Date(view.record?.updatedAt ?? view.now);
      return batch === null ? [] : [{ status: batchStatusOf(view.id, batch), writtenAt }];
    };
    return { batches: (await Promise.all(page.views.map(read))).flat(), cursor: page.cursor };
  }

  /** Changes a batch unless it is unknown, and stores the state that follows. `due` has the callbacks that this made due. */
  async change(id: string, change: (batch: BatchRecord, now: number) => BatchRecord, known?: StateView) {
    let due: Callback[] = [];
    // An attempt that finds the batch cancelled already leaves this as the attempt before it has set it. So if two callers
    // cancel at once, both wake the parked members.
    let isCancelled = false;
    const view = await this.update(
      id,
      async (stored, current) => {
        const before = batchIn(await this.withDeadline(id, current));
        due = [];
        if (before === null || stored === null) return undefined;
        const batch = this.#withRetention(concluded(change(before, current.now), current.now));
        if (JSON.stringify(batch) === current.record?.value) return undefined;
        isCancelled = batch.state === 'cancelled' && stored.state !== 'cancelled';
        if (isCancelled) await noteCancellation(this.#tracker, id, { isBatch: true });
        due = dueCallbacks(batch).filter((name) => stored.callbacks[name] !== 'due');
        return new WithEffects(batch, { completion: () => this.#storing(id, due, withPushed(batch, due)) });
      },
      known ?? (await this.find(id)),
    );
    if (isCancelled && view.value?.state === 'cancelled')
      await this.#steps()
        .onBatchCancelled(id)
        .catch(() => undefined);
    return { view, due };
  }

  /** The process that ends a batch stores its retention, because the worker that gets its timer may have a shorter history. */
  #withRetention(batch: BatchRecord): BatchRecord {
    const needsRetention = batch.state === 'succeeded' && batch.retentionMs === undefined;
    return needsRetention ? { ...batch, retentionMs: this.#retentionMs } : batch;
  }

  /** Returns when a batch is removed, or Infinity if it is kept until its records expire. */
  removalAt(batch: BatchRecord): number {
    const { state, finishedAt, retentionMs } = batch;
    if (finishedAt === null) return Infinity;
    if (state === 'succeeded') return finishedAt + (retentionMs ?? this.#retentionMs);
    // The records of a batch with the default deadline expire only after more than a year.
    const longestMs = hasDefaultDeadline(batch) ? KEPT_MS : Infinity;
    // Members that are only late keep a failed batch, because it can still succeed.
    const isLate = state === 'failed' && countsOf(batch).pending > 0;
    return finishedAt + (isLate ? longestMs : (retentionMs ?? longestMs));
  }

  /** Deletes a batch whose removal has started. Its own record goes last, so that it is due again after a crash. */
  async finishRemoval(id: string): Promise<void> {
    for (const part of ['held', 'failure'] as const)
      await deleteInBatches(DELETE_LIMIT, (limit) =>
        this.client.store.trim(PART_KIND, groupOf(id, part), { keep: 0, limit }),
      );
    await this.update(id, (batch) =>
      batch && hasCancelledJobs(batch) ? { ...batch, name: null, removal: 'done' } : null,
    );
  }

  /** Returns one sort of a batch's parts. Only a write needs the batch. */
  parts<Name extends keyof Parts>(
    id: string,
    part: Name,
    batch = { deadlineSeconds: 0 },
  ): Records<Parts[Name]> {
    const storage = (_: unknown, key: string): Storage => ({
      expires: { inMs: lifetimeMs(batch) },
      listed: { group: groupOf(id, part), position: Number(key) || 0 },
    });
    const type = {
      kind: PART_KIND,
      prefix: `${id}:${part}:`,
      schema: PART_SCHEMAS[part],
      isText: part === 'states',
      keepsUnreadable: true,
      storage,
    };
    return new Records<Parts[Name]>(() => this.client, type);
  }

  async readPart<Name extends keyof Parts>(
    id: string,
    part: Name,
    key: number | Callback,
  ): Promise<Parts[Name] | null> {
    return (await this.parts(id, part).read(String(key))).value;
  }

  /** Reads all parts of a batch. */
  async *pagesOfParts(id: string): AsyncGenerator<Pick<ScannedRecord, 'kind' | 'name' | 'value'>[]> {
    for (const part of ['failure', 'held'] as const) {
      const pages = eachPage((start) =>
        this.client.store.list(PART_KIND, groupOf(id, part), { limit: PUSH_LIMIT, ...start }),
      );
      for await (const { records } of pages) yield records.map((record) => ({ kind: PART_KIND, ...record }));
    }
  }

  /** Returns a page of the failures, in the order of their members. */
  listFailures(id: string, limit: number, cursor?: string) {
    return this.parts(id, 'failure').list(groupOf(id, 'failure'), limit, cursor);
  }

  /** A graph never changes. Without the cache, each job of a flow would read a record that grows with the flow. */
  readGraph(id: string): Promise<readonly Dependent[]> {
    const graphs = this.#graphs;
    const graph =
      graphs.get(id) ??
      this.readPart(id, 'graph', 0).then((lists) =>
        (lists ?? []).map(([index, mode, ...after]) => ({
          index,
          runAnyway: mode === 1,
          onFailure: FAILURE_RULES[mode - 2],
          after,
        })),
      );
    graph.catch(() => graphs.delete(id));
    graphs.delete(id);
    graphs.set(id, graph);
    if (graphs.size > MAX_CACHED_GRAPHS) graphs.delete(graphs.keys().next().value as string);
    return graph;
  }

  async readStates(id: string, chunk: number): Promise<MemberStates> {
    return new MemberStates(chunk, (await this.readPart(id, 'states', chunk)) ?? undefined);
  }

  /**
   * Changes the states of one chunk. `change` is called again whenever another writer came first, and may name the jobs that it
   * releases. Returns the counts, the states, those of the jobs that must still be pushed, and the last result of `change`.
   */
  async updateStates<Facts extends { readonly released?: number[] } | void>(
    id: string,
    batch: BatchRecord,
    chunk: number,
    change: (states: MemberStates) => Facts,
  ) {
    const { facts: attempt, view } = await this.parts(id, 'states', batch).decide(
      String(chunk),
      ({ value }) => {
        const states = new MemberStates(chunk, value ?? undefined);
        const facts = change(states);
        return { states, facts, released: facts?.released ?? [], encoded: states.encode() };
      },
      ({ states, released, encoded }) => {
        if (!states.hasChanged) return undefined;
        if (released.length === 0) return encoded.value;
        states.markQueued(released, MEMBER.released);
        return new WithEffects(encoded.value, {
          completion: () => this.#storing(id, released, states.encode().value),
        });
      },
    );
    const after = new MemberStates(chunk, view.value ?? undefined);
    return {
      tally: attempt.encoded.tally,
      states: after,
      released: attempt.released.filter((index) => after.get(index) === MEMBER.released),
      facts: attempt.facts,
    };
  }

  /** Held jobs are tracked, so one that is pushed twice still succeeds once. */
  async heldJob(id: string, key: number | Callback): Promise<JobTemplate | null> {
    const job = await this.readPart(id, 'held', key);
    return job && this.releasedNow(job);
  }

  releasedNow(job: JobTemplate): JobTemplate {
    const dueAt = nowOn(this.#tracker.connection.backend) + (job.delaySeconds ?? 0) * 1_000;
    return dueAtTime(pushedAtTime(job, Date.now()), dueAt);
  }

  async #storing<Value>(id: string, keys: readonly (number | Callback)[], value: Value) {
    if (keys.length === 0 || keys.length > PUSH_LIMIT) return undefined;
    const jobs = await Promise.all(keys.map((key) => this.heldJob(id, key)));
    return jobs.every((job) => job !== null) ? this.#tracker.storing(jobs, value, true) : undefined;
  }

  #storageOf(batch: BatchRecord, id: string): Storage {
    const expires = { at: batch.createdAt + lifetimeMs(batch) };
    const afterLease = { inMs: TIMER_LEASE_MS };
    if (batch.removal !== undefined)
      return batch.removal === 'done' ? { expires } : { expires, due: afterLease };
    // An id begins with its time, so the newest batch is listed first.
    const listed = { group: `batch:${shownStateOf(id, batch)}`, position: -timeOfId(id) };
    const notifies = batch.state !== 'running';
    if (dueCallbacks(batch).length > 0) return { expires, listed, notifies, due: afterLease };
    const at = batch.state === 'running' ? deadlineOf(batch) : this.removalAt(batch);
    return at === Infinity ? { expires, listed, notifies } : { expires, listed, notifies, due: { at } };
  }
}

/** When the id of a batch or a job was created, by the producer's clock. */
export function timeOfId(id: string): number {
  return Number.parseInt(id.slice(0, 12), 16);
}

/** Only failures are listed. The other parts share a group, through which they are removed. */
function groupOf(id: string, part: keyof Parts): string {
  return part === 'failure' ? `${id}:${part}` : id;
}
