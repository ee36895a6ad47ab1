import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument } from '../../contract/index.js';
import { eachPage } from '../../internal/each-page.js';
import { must, oneOf, strictOptions } from '../../internal/options.js';
import type { InCall, Usage } from '../../jobs/index.js';
import {
  inParts,
  NO_OPTIONS,
  parseDefaults,
  type PushManyOptions,
  type QueueConnection,
} from '../../queue/index.js';
import { PAGE, type ResultOptions, type WatchOptions } from '../../state/index.js';
import { type BatchNode, MAX_NODES, NodeReader } from './batch-nodes.js';
import { type BatchEntry, parseMembers } from './batch-options.js';
import { addMembers, unknownBatch } from './batch-producer.js';
import {
  BATCH_STATES,
  batchIn,
  type BatchRecord,
  type BatchState,
  type BatchStatus,
  batchStatusOf,
  type BatchView,
  countsOf,
  deadlinesAfter,
  hasDefaultDeadline,
} from './batch-record.js';
import { type BatchRecords, lifetimeMs, PUSH_LIMIT } from './batch-records.js';
import { Batches } from './batches.js';
import { readResults } from './flow-results.js';
import { isDeletedMember, shownErrorOf } from './member-failure.js';
import { CHUNK_SIZE, chunkOf, COUNTS, MEMBER, type MemberStates, statesCountedAs } from './member-states.js';

/** After a retry, a batch has at least this long between its deadline and its expiry, so that its callbacks are pushed. */
const EXPIRY_MARGIN_MS = 3_600_000;
const MAX_SEARCHED = 200_000;

/** A member that failed permanently. It has none of the job's arguments. */
export interface FailedMember {
  /** The job's id. In a chain, it is the id of the job that failed. */
  readonly id: string;
  /** The job's name. */
  readonly name: string;
  /** The member's name in its flow, or null in a batch. */
  readonly node: string | null;
  readonly queue: string;
  /** The job's metadata, which can say what the member was for, such as a row's number. */
  readonly metadata: Readonly<Record<string, string>>;
  readonly attempts: number;
  readonly error: { readonly name: string; readonly message: string };
  readonly failedAt: Date;
}

/** The options of `batch.failed()` and `batches.nodes()`. */
export interface BatchPageOptions {
  /** The size of a page. Defaults to 50. */
  readonly limit?: number;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

/** The options of `batches.list()`. */
export interface BatchListOptions extends BatchPageOptions {
  /** Defaults to `running`. */
  readonly state?: BatchState;
}

const PAGE_OPTIONS = strictOptions(PAGE);
const NODE_OPTIONS = strictOptions({
  ...PAGE,
  state: v.optional(oneOf(...COUNTS)),
  cursor: v.optional(must('the cursor of the previous page', v.pipe(v.string(), v.regex(/^\d{1,9}$/))), '0'),
});
const LIST_OPTIONS = strictOptions({ ...PAGE, state: v.optional(oneOf(...BATCH_STATES), 'running') });

/**
 * A batch or a flow, from `queue.batch()` or `queue.flow()`. It works in any process that has the batch's connection.
 *
 * @publicApi
 */
export class Batch {
  readonly id: string;
  readonly #connection: QueueConnection;
  /** The handle was created from a delivery of one of the batch's jobs. */
  readonly #isOwnJob: boolean;
  readonly #batches: Batches;
  readonly #records: BatchRecords;

  /** @internal */
  constructor(connection: QueueConnection, id: string, isOwnJob = false) {
    this.id = id;
    this.#connection = connection;
    this.#isOwnJob = isOwnJob;
    this.#batches = connection.feature(Batches);
    this.#records = this.#batches.records;
    connection.state('batch()');
  }

  /** Reads one small record, however many members there are. Returns null if the batch is unknown or its retention has ended. */
  async status(): Promise<BatchStatus | null> {
    return statusIn(this.id, await this.#records.find(this.id));
  }

  /**
   * Waits until the batch has succeeded, failed or was cancelled, and returns its status. It keeps waiting through an outage
   * of the state store. If the signal aborts, it rejects with the signal's reason.
   *
   * @throws UnknownBatchException or ResultTimeoutException
   */
  async wait(options: ResultOptions = {}): Promise<BatchStatus> {
    this.#assertCommitted('wait()');
    const hasEnded = (view: BatchView): boolean => batchIn(view)?.state !== 'running';
    const status = statusIn(this.id, await this.#records.poll.result(this.id, 'wait()', options, hasEnded));
    if (status === null) throw unknownBatch('wait()');
    return status;
  }

  /**
   * Yields the status now and after each change. It ends after a status that is not `running`, or
   * when the signal aborts.
   *
   * @throws UnknownBatchException
   */
  async *watch(options: WatchOptions = {}): AsyncGenerator<BatchStatus, void, undefined> {
    this.#assertCommitted('watch()');
    for await (const status of this.#records.poll.changes(this.id, options, (view) =>
      statusIn(this.id, view),
    )) {
      if (status === null) throw unknownBatch('watch()');
      yield status;
      if (status.state !== 'running') return;
    }
  }

  /**
   * Adds up to 100,000 members, and returns their ids in order, with null for each duplicate. `options` are defaults for the
   * entries. The batch must be open, unless the handle is from `queue.batch(delivery)`.
   *
   * @throws UnknownBatchException, BatchClosedException, or PushManyException if only some members were stored and added
   */
  async add<Use extends Usage = 'call'>(
    entries: readonly InCall<Use, BatchEntry>[],
    options: PushManyOptions = NO_OPTIONS,
  ): Promise<(string | null)[]> {
    const members = parseMembers('add()', entries, parseDefaults('add()', options));
    return this.#batches.calls.track(addMembers(this.#connection, this.id, members, this.#isOwnJob));
  }

  /**
   * Lets an open batch finish. Call it after every `add()` has resolved. Calling it again does nothing.
   *
   * @throws UnknownBatchException
   */
  async seal(): Promise<void> {
    this.#assertCommitted('seal()');
    const { progress } = this.#batches;
    if ((await progress.update(this.id, (batch) => ({ ...batch, sealed: true }))) === null)
      throw unknownBatch('seal()');
  }

  /**
   * Cancels the members that have not finished, and pushes `onFinish`. Waiting members do not run, and the signals of running
   * ones abort. Returns false if the batch is unknown, was cancelled before, or has no member left to cancel.
   */
  async cancel(): Promise<boolean> {
    this.#assertCommitted('cancel()');
    let isCancelled = false;
    // The callback should see the outcomes that this process has recorded, such as the failure that caused this call.
    await this.#batches.applied(this.id);
    await this.#batches.progress.update(this.id, (batch) => {
      isCancelled = batch.state !== 'cancelled' && (!batch.sealed || countsOf(batch).pending > 0);
      return isCancelled ? { ...batch, state: 'cancelled', reason: 'cancelled' } : batch;
    });
    return isCancelled;
  }

  /**
   * Pushes the failed members again with fresh attempts, restarts the deadline, and returns how many there were. A flow
   * continues with the jobs that it skipped. A member that you have deleted from the failed jobs stays failed. It does
   * nothing if the batch is unknown or was cancelled.
   */
  async retry(): Promise<number> {
    const batches = this.#batches;
    await batches.applied(this.id);
    const batch = await batches.progress.update(this.id, (current, now) => {
      if (current.state === 'cancelled' || countsOf(current).failed === 0) return current;
      const seconds = hasDefaultDeadline(current) ? undefined : current.deadlineSeconds;
      const deadlines = deadlinesAfter(now - current.createdAt, seconds);
      return {
        ...current,
        ...deadlines,
        isRetried: true,
        deadlineMs: Math.min(deadlines.deadlineMs, lifetimeMs(current) - EXPIRY_MARGIN_MS),
      };
    });
    if (batch === null || batch.state === 'cancelled') return 0;
    let count = 0;
    for (const [chunk, { failed }] of Object.entries(batch.tallies)) {
      if (failed === 0) continue;
      const indexes = (await this.#records.readStates(this.id, Number(chunk))).indexesOf(MEMBER.failed);
      for (const part of inParts(indexes, { maxCount: PUSH_LIMIT })) {
        const failures = await Promise.all(
          part.map((index) => this.#records.readPart(this.id, 'failure', index)),
        );
        const reports = part
          .filter((_, place) => !isDeletedMember(failures[place] ?? null))
          .map((index) => ({ index, state: MEMBER.retried }));
        if (reports.length > 0) await batches.applyDurably(this.id, reports);
        count += reports.length;
      }
    }
    return count;
  }

  /**
   * Deletes a batch that has ended, with its results and its copies of jobs. Returns false if the batch is unknown. Members
   * that are still queued run, unless the batch was cancelled.
   *
   * @throws InvalidQueueArgumentException if the batch is running
   */
  async remove(): Promise<boolean> {
    const hasEnded = ({ state, kind }: BatchRecord): boolean => {
      if (state !== 'running') return true;
      throw new InvalidQueueArgumentException(
        `remove(): the ${kind} ${this.id} is still running. Cancel it first.`,
      );
    };
    return this.#batches.progress.remove(this.id, hasEnded, await this.#records.find(this.id));
  }

  /** Returns a page of the failed members, in the order in which they were added. `cursor` is null on the last page. */
  async failed(
    options: BatchPageOptions = {},
  ): Promise<{ readonly members: readonly FailedMember[]; readonly cursor: string | null }> {
    const { limit, cursor: start } = parseArgument('failed()', PAGE_OPTIONS, options);
    const members: FailedMember[] = [];
    if (!(await this.status())?.failed) return { members, cursor: null };
    const chunks = new Map<number, MemberStates>();
    for await (const page of eachPage(
      ({ cursor }) => this.#records.listFailures(this.id, limit, cursor),
      start,
    )) {
      const failures = page.views.flatMap(({ value }) => value ?? []);
      for (const failure of failures) {
        const { queue, body, attempts, failedAt } = failure;
        const { index = 0, name: node = null } = body.batch ?? {};
        const states =
          chunks.get(chunkOf(index)) ?? (await this.#records.readStates(this.id, chunkOf(index)));
        chunks.set(chunkOf(index), states);
        // The failure of a member that was retried stays until the batch is removed.
        if (states.get(index) === MEMBER.failed)
          members.push({
            id: body.id,
            name: body.class,
            node,
            queue,
            metadata: body.metadata,
            attempts,
            error: shownErrorOf(failure),
            failedAt: new Date(failedAt),
          });
      }
      if (members.length > 0) return { members, cursor: page.cursor };
    }
    return { members, cursor: null };
  }

  /**
   * Returns what the jobs of a flow have returned so far, by name. A batch keeps no results. If a result could not be
   * stored, reading its property throws `UnserializableResultException`.
   *
   * @throws UnknownBatchException
   */
  async results<Results extends object = Record<string, unknown>>(): Promise<Results> {
    const batch = batchIn(await this.#records.find(this.id));
    if (batch === null) throw unknownBatch('results()');
    const indexes = Array.from({ length: batch.kind === 'flow' ? batch.numbered : 0 }, (_, index) => index);
    return (await readResults(this.#records, this.id, indexes)) as Results;
  }

  #assertCommitted(call: string): void {
    this.#connection.transactions?.assertCommitted(call, this.id);
  }
}

/**
 * The batches and flows of one connection that are still retained.
 *
 * @publicApi
 */
export class BatchList {
  readonly #records: BatchRecords;
  readonly #connection: QueueConnection;

  /** @internal */
  constructor(connection: QueueConnection) {
    this.#connection = connection;
    this.#records = connection.feature(Batches).records;
  }

  /**
   * Returns a page, newest first. `cursor` is null on the last page, and an earlier page may be short. A batch stays among
   * the running ones until a worker has noticed its deadline, although its status is already `failed`.
   */
  async list(
    options: BatchListOptions = {},
  ): Promise<{ readonly batches: readonly BatchStatus[]; readonly cursor: string | null }> {
    const { state, limit, cursor } = parseArgument('batches.list()', LIST_OPTIONS, options);
    const page = await this.#records.listStatuses(state, limit, cursor);
    return { batches: page.batches.map(({ status }) => status), cursor: page.cursor };
  }

  /**
   * Returns a page of up to 1,000 members with their states, each after its dependencies, or null if the batch is unknown.
   * `cursor` is null on the last page, and an earlier page may be short. `state` selects the members behind one count of the
   * status, and one call searches up to 200,000 members for them.
   */
  async nodes(
    id: string,
    options: BatchPageOptions & { readonly state?: (typeof COUNTS)[number] | undefined } = {},
  ): Promise<{ readonly nodes: readonly BatchNode[]; readonly cursor: string | null } | null> {
    parseArgument('batches.nodes(): id', must('a string', v.string()), id);
    const { limit, cursor, state } = parseArgument('batches.nodes()', NODE_OPTIONS, options);
    const batch = batchIn(await this.#records.find(id));
    if (batch === null) return null;
    const wanted = state && statesCountedAs(state, batch.state === 'cancelled');
    const indexes: number[] = [];
    let states: MemberStates | undefined;
    let next = Number(cursor);
    for (const end = Math.min(next + MAX_SEARCHED, batch.numbered); next < end; next += 1) {
      if (wanted) {
        if (!states || next % CHUNK_SIZE === 0) states = await this.#records.readStates(id, chunkOf(next));
        if (!wanted.includes(states.get(next))) continue;
      }
      if (indexes.length === Math.min(limit, MAX_NODES)) break;
      indexes.push(next);
    }
    const nodes = await new NodeReader(this.#connection, id, batch).read(indexes);
    return { nodes, cursor: next < batch.numbered ? String(next) : null };
  }

  /** Returns the number of batches in each state. An expired batch may count until a worker removes it. */
  async counts(): Promise<Readonly<Record<BatchState, number>>> {
    return this.#records.counts(BATCH_STATES, (state) => `batch:${state}`);
  }
}

function statusIn(id: string, view: BatchView): BatchStatus | null {
  const batch = batchIn(view);
  return batch && batchStatusOf(id, batch);
}
