import {
  ID_PATTERN,
  type StateOutcome,
  type StatePut,
  type StateWrite,
  type StoredResult,
  type StoreOutcome,
} from '../../contract/index.js';
import { deleteInBatches } from '../../internal/batcher.js';
import {
  RecordPoll,
  type StateClient,
  type StateView,
  TIMER_LEASE_MS,
  timerName,
} from '../../state/index.js';
import type { JobTemplate } from '../tracking/index.js';
import {
  batchIn,
  type BatchRecord,
  type Callback,
  concluded,
  deadlineOf,
  dueCallbacks,
} from './batch-record.js';
import { type Dependent, MemberStates, type Tally } from './member-states.js';

/** Batch ids are unique everywhere, so connections that share a store share this kind. */
const PART_KIND = 'batch-part';

/** A batch that did not succeed can be retried, and keeps cancelled members from running, this long after its deadline. */
const KEPT_MS = 30 * 24 * 3_600_000;
const DELETE_LIMIT = 1_000;
const MAX_CACHED_GRAPHS = 16;
const ABSENT: StateView = { now: 0, record: null };

/** A callback or a job of a flow that has not been pushed yet. */
export interface HeldJob extends JobTemplate {
  readonly delaySeconds: number;
}

/** A member that failed permanently. It has a copy of the job, because not every backend keeps failed jobs. */
export interface MemberFailure extends JobTemplate {
  readonly attempts: number;
  readonly error: { readonly name: string; readonly message: string };
  readonly failedAt: number;
  /** Set before the copy is pushed, so that a repair does not apply this failure a second time. */
  readonly isRetried?: true;
}

/** What a job of a flow returned, or why that could not be stored. */
export interface MemberResult extends StoredResult {
  readonly name: string;
  readonly problem?: string | undefined;
}

/** The records that belong to a batch, besides its own. They are numbered by member, by chunk or by page. */
interface Parts {
  readonly held: HeldJob;
  readonly failure: MemberFailure;
  /** By member. Null stands for a large result, which is a `result` of its own. */
  readonly results: Readonly<Record<number, MemberResult | null>>;
  readonly result: MemberResult;
  readonly graph: readonly (readonly [index: number, runAnyway: number, ...after: number[]])[];
  readonly states: string;
}

type Part = keyof Parts;
type PartKey = number | Callback;

/** When every record of a batch expires at the latest, counted from its creation. */
export function lifetimeMs({ deadlineSeconds }: Pick<BatchRecord, 'deadlineSeconds'>): number {
  return Math.ceil(deadlineSeconds * 1_000) + KEPT_MS;
}

export function assertWritten(outcomes: readonly (StateOutcome | StoreOutcome)[]): void {
  for (const outcome of outcomes) if ('error' in outcome) throw outcome.error;
}

/** The records of one connection's batches: their names, their content and how long each is kept. */
export class BatchRecords {
  readonly client: StateClient;
  /** The kind of a batch's own record, which is a timer. */
  readonly kind: string;
  readonly poll = new RecordPoll((id) => this.read(id));
  readonly #retentionMs: number;
  /** By flow. The one that was used last comes last. */
  readonly #graphs = new Map<string, Promise<readonly Dependent[]>>();

  constructor(client: StateClient, kind: string, retentionSeconds: number) {
    this.client = client;
    this.kind = kind;
    this.#retentionMs = Math.min(Math.ceil(retentionSeconds * 1_000), KEPT_MS);
  }

  /** An id may come from a URL. One that no batch can have is not sent to the store, where it could fail other reads. */
  async read(id: string): Promise<StateView> {
    return ID_PATTERN.test(id) ? this.client.read(this.kind, timerName('batch', id)) : ABSENT;
  }

  /** The write that creates a batch. */
  creationOf(id: string, batch: BatchRecord): StateWrite {
    const isEmpty = batch.sealed && Object.keys(batch.tallies).length === 0;
    const put = {
      version: 'new',
      value: JSON.stringify(batch),
      due: { inMs: isEmpty ? 0 : batch.deadlineMs },
      expires: { inMs: lifetimeMs(batch) },
      listed: { group: `batch:${batch.state}`, position: positionOf(id) },
    };
    return { kind: this.kind, name: timerName('batch', id), ifVersion: null, put };
  }

  /**
   * Changes a batch unless it is unknown, and stores the state that follows. `change` is called again whenever another
   * writer came first. `due` has the callbacks that this very write made due.
   */
  async update(id: string, change: (batch: BatchRecord, now: number) => BatchRecord, known?: StateView) {
    let due: Callback[] = [];
    const view = await this.client.update(
      this.kind,
      timerName('batch', id),
      (current) => {
        const before = batchIn(current);
        due = [];
        if (before === null || current.record === null) return undefined;
        const batch = concluded(change(before, current.now), current.now);
        const content = this.#contentOf(id, batch);
        if (content.value === current.record.value) return undefined;
        const wereDue = dueCallbacks(JSON.parse(current.record.value) as BatchRecord);
        due = dueCallbacks(batch).filter((name) => !wereDue.includes(name));
        return content;
      },
      known ?? (await this.read(id)),
    );
    if (view !== known) this.poll.publish(id, view);
    return { view, due };
  }

  /** Returns when a batch that succeeded is removed. */
  removalAt({ state, finishedAt }: BatchRecord): number {
    return state === 'succeeded' ? (finishedAt ?? 0) + this.#retentionMs : Infinity;
  }

  /** The batch's own record goes last, so that it is due again after a crash. */
  async remove(id: string, known: StateView): Promise<void> {
    for (const part of ['held', 'failure'] as const) {
      await deleteInBatches(DELETE_LIMIT, (limit) =>
        this.client.store.trim(PART_KIND, groupOf(id, part), { keep: 0, limit }),
      );
    }
    await this.client.update(this.kind, timerName('batch', id), () => null, known);
  }

  async readPart<Name extends Part>(id: string, part: Name, key: PartKey): Promise<Parts[Name] | null> {
    const { record } = await this.client.read(PART_KIND, nameOf(id, part, key));
    return record && (JSON.parse(record.value) as Parts[Name]);
  }

  /** `change` is called again whenever another writer came first. */
  async updatePart<Name extends 'failure' | 'results'>(
    id: string,
    batch: BatchRecord,
    part: Name,
    key: number,
    change: (stored: Parts[Name] | null) => Parts[Name],
  ): Promise<void> {
    await this.client.update(PART_KIND, nameOf(id, part, key), ({ record }) => {
      const value = JSON.stringify(change(record && (JSON.parse(record.value) as Parts[Name])));
      return value === record?.value ? undefined : partContent(id, batch, part, key, value);
    });
  }

  /** Returns a page of the failures, in the order of their members. */
  async listFailures(id: string, limit: number, cursor?: string) {
    const query = cursor === undefined ? { limit } : { limit, cursor };
    const page = await this.client.store.list(PART_KIND, groupOf(id, 'failure'), query);
    return {
      failures: page.records.map(({ value }) => JSON.parse(value) as MemberFailure),
      cursor: page.cursor,
    };
  }

  /** The write that creates a part, unless it exists. */
  partCreation<Name extends 'held' | 'result'>(
    id: string,
    batch: BatchRecord,
    part: Name,
    key: PartKey,
    content: Parts[Name],
  ): StateWrite {
    return creationOf(id, batch, part, key, JSON.stringify(content));
  }

  statesCreation(id: string, batch: BatchRecord, chunk: number, encoded: string): StateWrite {
    return creationOf(id, batch, 'states', chunk, encoded);
  }

  /** The graph is stored as lists of numbers, so that the largest one fits into a record. */
  graphCreation(id: string, batch: BatchRecord, dependents: readonly Dependent[]): StateWrite {
    const lists = dependents.map(({ index, runAnyway, after }) => [index, Number(runAnyway), ...after]);
    return creationOf(id, batch, 'graph', 0, JSON.stringify(lists));
  }

  /** A graph never changes. Without the cache, each job of a flow would read a record that grows with the flow. */
  readGraph(id: string): Promise<readonly Dependent[]> {
    const graphs = this.#graphs;
    const graph =
      graphs.get(id) ??
      this.readPart(id, 'graph', 0).then((lists) =>
        (lists ?? []).map(([index, runAnyway, ...after]) => ({ index, runAnyway: runAnyway === 1, after })),
      );
    graph.catch(() => graphs.delete(id));
    graphs.delete(id);
    graphs.set(id, graph);
    if (graphs.size > MAX_CACHED_GRAPHS) graphs.delete(graphs.keys().next().value as string);
    return graph;
  }

  async readStates(id: string, chunk: number): Promise<MemberStates> {
    const { record } = await this.client.read(PART_KIND, nameOf(id, 'states', chunk));
    return new MemberStates(chunk, record?.value);
  }

  /** Changes the states of one chunk, and returns its counts. `change` is called again whenever another writer came first. */
  async updateStates(
    id: string,
    batch: BatchRecord,
    chunk: number,
    change: (states: MemberStates) => void,
  ): Promise<Tally> {
    let tally!: Tally;
    await this.client.update(PART_KIND, nameOf(id, 'states', chunk), ({ record }) => {
      const states = new MemberStates(chunk, record?.value);
      change(states);
      const encoded = states.encode();
      tally = encoded.tally;
      return states.hasChanged ? partContent(id, batch, 'states', chunk, encoded.value) : undefined;
    });
    return tally;
  }

  #contentOf(id: string, batch: BatchRecord): Omit<StatePut, 'version'> {
    const content = {
      value: JSON.stringify(batch),
      expires: { at: batch.createdAt + lifetimeMs(batch) },
      listed: { group: `batch:${batch.state}`, position: positionOf(id) },
    };
    if (dueCallbacks(batch).length > 0) return { ...content, due: { inMs: TIMER_LEASE_MS } };
    const at = batch.state === 'running' ? deadlineOf(batch) : this.removalAt(batch);
    return at === Infinity ? content : { ...content, due: { at } };
  }
}

/** An id begins with its time, so the newest batch is listed first. */
function positionOf(id: string): number {
  return -Number.parseInt(id.slice(0, 12), 16);
}

function nameOf(id: string, part: Part, key: PartKey): string {
  return `${id}:${part}:${key}`;
}

/** Only failures are listed. The other parts share a group, through which they are removed. */
function groupOf(id: string, part: Part): string {
  return part === 'failure' ? `${id}:${part}` : id;
}

function partContent(id: string, batch: BatchRecord, part: Part, key: PartKey, value: string) {
  const listed = { group: groupOf(id, part), position: typeof key === 'number' ? key : 0 };
  return { value, expires: { inMs: lifetimeMs(batch) }, listed };
}

function creationOf(id: string, batch: BatchRecord, part: Part, key: PartKey, value: string): StateWrite {
  const put = { version: 'new', ...partContent(id, batch, part, key, value) };
  return { kind: PART_KIND, name: nameOf(id, part, key), ifVersion: null, put };
}
