import * as v from 'valibot';
import { NAME, outcomesOf, parseArgument } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { BOOLEAN, type EntriesOf, oneOf, strictOptions } from '../../internal/options.js';
import { deletionOptions, type QueueConnection, timeAgo } from '../../queue/index.js';
import { assertWritten, PAGE } from '../../state/index.js';
import { HistoryTrimmer } from './history-trimmer.js';
import { type JobDetails, readDetails } from './job-details.js';
import type { OutputHooks } from './job-output.js';
import {
  claimLeftMs,
  FINISHED_STATES,
  type FinishedJobState,
  type JobStatus,
  statusOf,
} from './job-record.js';
import type { JobRecords } from './job-records.js';
import { removeExpiredOutcomes } from './outcome-expiry.js';

/** The options of `history.list()`. */
export interface HistoryListOptions {
  readonly queue: string;
  /** Defaults to `succeeded`. */
  readonly state?: FinishedJobState;
  /** Adds the fields of `JobDetails` to each job. Defaults to false. */
  readonly details?: boolean;
  /** The size of a page. Defaults to 50. */
  readonly limit?: number;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

const LIST_OPTIONS = strictOptions({
  queue: NAME,
  state: v.optional(oneOf(...FINISHED_STATES), 'succeeded'),
  details: v.optional(BOOLEAN, false),
  ...PAGE,
} satisfies EntriesOf<HistoryListOptions>);

/** The options of `history.clear()`. A job must match all that are set. */
export interface HistoryClearOptions {
  readonly queue: string;
  /** Defaults to all three states. */
  readonly state?: FinishedJobState | undefined;
  /** Selects the jobs that finished more than this many seconds ago. */
  readonly olderThanSeconds?: number | undefined;
}

const CLEAR_OPTIONS = deletionOptions({ queue: NAME, state: v.optional(oneOf(...FINISHED_STATES)) });

/**
 * The tracked jobs of one connection that have finished and are still retained.
 *
 * @publicApi
 */
export class JobHistory {
  readonly #records: JobRecords;
  readonly #outputs: OutputHooks;

  /** @internal */
  constructor(records: JobRecords, outputs: OutputHooks) {
    this.#records = records;
    this.#outputs = outputs;
  }

  /** Returns a page, newest first. `cursor` is null on the last page, and an earlier page may be short. */
  async list(options: HistoryListOptions): Promise<{
    readonly jobs: readonly (JobStatus & Partial<JobDetails>)[];
    readonly cursor: string | null;
  }> {
    const { queue, state, limit, cursor, details } = parseArgument('history.list()', LIST_OPTIONS, options);
    const page = await this.#records.list(this.#records.groupOf(queue, state), limit, cursor);
    const jobs = await Promise.all(
      page.views.map(async (view) =>
        details ? readDetails(this.#records, view.id, view) : statusOf(view.id, view),
      ),
    );
    return { jobs: jobs.filter((job) => job !== null), cursor: page.cursor };
  }

  /** Returns the number of jobs in each state. An expired job may count until a worker removes it. */
  async counts(queue: string): Promise<Readonly<Record<FinishedJobState, number>>> {
    parseArgument('history.counts(): queue', NAME, queue);
    return this.#records.counts(FINISHED_STATES, (state) => this.#records.groupOf(queue, state));
  }

  /** Deletes the statuses, results and output of finished jobs, and returns how many. The failed jobs themselves are kept. */
  async clear(options: HistoryClearOptions): Promise<number> {
    const { queue, state, olderThanSeconds } = parseArgument('history.clear()', CLEAR_OPTIONS, options);
    const before = olderThanSeconds === undefined ? null : timeAgo(olderThanSeconds).getTime();
    const { client, kind } = this.#records;
    let deleted = 0;
    for (const each of state === undefined ? FINISHED_STATES : [state]) {
      await this.#records.forEach(this.#records.groupOf(queue, each), async (name, view) => {
        const isTooNew = before !== null && (view.value?.finishedAt ?? Infinity) >= before;
        // The claim of a cancelled job keeps others from starting until its handler has ended.
        if (view.record === null || isTooNew || claimLeftMs(view) > 0) return;
        // A job that was retried since the read has another version, and keeps its status.
        const outcome = await client.write({ kind, name, ifVersion: view.record.version, put: null });
        assertWritten([outcome]);
        if (outcome.status === 'applied') deleted += 1;
        await this.#outputs.deleteUnlessKept(name);
      });
    }
    return deleted;
  }
}

const SWEEP_MS = 60_000;
const STOP_WAIT_MS = 1_000;
const DELETE_LIMIT = 1_000;

/** A worker's share of the retention: it trims the history of its own queues, and removes expired records of any kind. */
export class HistorySweeper {
  readonly trimmer: HistoryTrimmer;
  readonly #connection: QueueConnection;
  readonly #records: JobRecords;
  readonly #worker: { readonly queues: readonly string[] };
  readonly #sweeps = new InFlight();
  #sweptAt = -Infinity;

  constructor(
    connection: QueueConnection,
    records: JobRecords,
    worker: { readonly queues: readonly string[] },
  ) {
    this.trimmer = new HistoryTrimmer(connection.storedName, records);
    this.#connection = connection;
    this.#records = records;
    this.#worker = worker;
  }

  /** Returns the milliseconds until the next call. Each call removes one batch of expired records, so that a stop can end it. */
  sweep(signal: AbortSignal): Promise<number> {
    return this.#sweeps.track(this.#sweep(signal));
  }

  /** Gives the first sweep of a short-lived worker the time to end. Never rejects. */
  async finish(): Promise<void> {
    const handedOver = this.#sweeps.ended().then(() => this.trimmer.handOver());
    await endsWithin(STOP_WAIT_MS, handedOver);
  }

  async #sweep(signal: AbortSignal): Promise<number> {
    const isDue = performance.now() - this.#sweptAt >= SWEEP_MS;
    const hasMore = isDue && (await this.#removeExpired()) >= DELETE_LIMIT;
    if (isDue && !hasMore) {
      this.#sweptAt = performance.now();
      for (const queue of this.#worker.queues) this.trimmer.note(queue, 0);
    }
    const waitMs = await this.trimmer.trimDue(signal);
    return hasMore ? 0 : waitMs;
  }

  async #removeExpired(): Promise<number> {
    const { stateBackend, isOwnStateStore } = this.#connection;
    const removed = await this.#records.client.store.removeExpired(DELETE_LIMIT);
    const outcomes = stateBackend && outcomesOf(stateBackend);
    if (!outcomes) return removed;
    const ownQueues = isOwnStateStore ? this.#worker.queues : [];
    return (
      removed + (await removeExpiredOutcomes(this.#records, outcomes, { limit: DELETE_LIMIT, ownQueues }))
    );
  }
}
