import * as v from 'valibot';
import {
  type BrowsingBackend,
  type FailedJobsBackend,
  type FailedParent,
  type Failure,
  InvalidQueueArgumentException,
  isCompleted,
  JOB_ID,
  type JobState,
  MAX_FAILED_SCAN,
  NAME,
  parseArgument,
  QUEUE_OPTION,
  type QueuedJob,
  QueueNotAdministrableException,
  type RetryAllResult,
  type RetryOutcome,
  type StoredFailedJob,
  type StoredJob,
} from '../contract/index.js';
import { type Keyring, NO_KEYS, withOpenedArguments } from '../encryption/index.js';
import { unwrapped } from '../features/outbox/index.js';
import { RetriedChildren, type Steps, stillFailed } from '../features/steps/index.js';
import type { FailedJobChanges, OnRetried, Removal } from '../features/tracking/index.js';
import { type Hints, must, oneOf, strictOptions } from '../internal/options.js';
import { changeOptions, deletionOptions, jobIn, timeAgo } from '../queue/index.js';
import { PAGE } from '../state/index.js';
import {
  BULK_OPTIONS,
  type BulkOptions,
  type BulkResult,
  FAILED_FILTER,
  type FailedJobsSelection,
  FailedSelection,
  failedSource,
  type FailureSummary,
  keyHashOf,
  matches,
  parseChangeFilter,
  parseFilter,
  queuesOf,
  scan,
  Summarizer,
  type Viewer,
} from './inspect/index.js';

const VIEW_FIELDS = [
  'id',
  'class',
  'args',
  'queue',
  'attempts',
  'maxAttempts',
  'priority',
  'deferrals',
  'pushedAt',
  'metadata',
] as const;

/** The fields of a stored job. Arguments are not redacted. Without their key, encrypted ones are `[encrypted]`. */
export type JobView = Pick<QueuedJob, (typeof VIEW_FIELDS)[number]> & {
  /** It is undefined if the job has no group. */
  readonly group?: string | undefined;
};

interface StoredJobView {
  readonly id: string;
  readonly queue: string;
  /** Null if the body cannot be decoded. */
  readonly job: JobView | null;
  /** The body as it is stored. Arguments are not redacted. */
  readonly body: string | Uint8Array;
}

/** A job that failed permanently. */
export interface FailedJob extends StoredJobView {
  readonly failure: Failure;
  readonly failedAt: Date;
}

/** A ready, delayed or reserved job. */
export interface BrowsedJob extends StoredJobView {
  readonly state: JobState;
  /** When a delayed job becomes ready, or when a lease expires. Null for a ready job. */
  readonly dueAt: Date | null;
}

/** Selects the failed jobs of one queue. */
export interface FailedJobsFilter {
  /** Defaults to all queues. It is required if the backend scans its failed jobs (`failedJobs: 'scan'`). */
  readonly queue?: string | undefined;
}

/** The options of `failed.retry()`. */
export interface FailedJobRetryOptions extends FailedJobsFilter {
  /** Called before the call returns, if the job is a child whose failed parent needs a retry too. By default, that is logged. */
  readonly onFailedParent?: ((parent: FailedParent) => void) | undefined;
}

/** The options of `failed.list()`. */
export interface FailedJobsListOptions extends FailedJobsFilter {
  /** Lists only the jobs that match. A page then reads about 10,000 jobs at most, so it may be short or empty. */
  readonly filter?: FailedJobsSelection;
  /** The size of a page. Defaults to 50. */
  readonly limit?: number;
  /** The cursor of the previous page. It is not supported if the backend scans its failed jobs. */
  readonly cursor?: string | undefined;
}

/** The options of `failed.flush()`. */
export interface FailedJobsFlushOptions extends FailedJobsFilter {
  /** Selects the jobs that failed more than this many seconds ago. */
  readonly olderThanSeconds?: number | undefined;
}

/** The options of `browse.list()`. */
export interface BrowseOptions {
  readonly queue: string;
  /** Defaults to `ready`, which includes jobs whose delay or lease has ended. */
  readonly state?: JobState;
  /** The size of a page. Defaults to 50. */
  readonly limit?: number;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

type Page<Job> = { readonly jobs: readonly Job[]; readonly cursor: string | null };

/** What a state store adds to the changes of the backend. */
interface WithRecords {
  readonly steps: Steps;
  changesWith(onRetried?: OnRetried): FailedJobChanges;
}

const RETRY_OPTIONS = strictOptions({
  ...QUEUE_OPTION.entries,
  onFailedParent: v.optional(must('a function', v.function())),
});
const LIST_OPTIONS = strictOptions({
  ...QUEUE_OPTION.entries,
  ...PAGE,
  filter: v.optional(v.unknown(), {}),
});
const ONE_JOB = v.object({ queue: NAME, id: JOB_ID });
const FLUSH_OPTIONS = deletionOptions(QUEUE_OPTION.entries, filtersGoTo('forgetMatching()'));
const RETRY_ALL_OPTIONS = changeOptions(QUEUE_OPTION.entries, filtersGoTo('retryMatching()'));
const BROWSE_QUERY = strictOptions({
  queue: NAME,
  ...PAGE,
  state: v.optional(oneOf('ready', 'delayed', 'reserved'), 'ready'),
});

/**
 * The jobs of one connection that failed permanently.
 *
 * @publicApi
 */
export class FailedJobs {
  readonly #backend: FailedJobsBackend;
  readonly #changes: FailedJobChanges;
  readonly #records: WithRecords | undefined;
  readonly #viewer: Viewer;

  /** @internal */
  constructor(
    backend: FailedJobsBackend,
    records?: WithRecords,
    viewer: Viewer = { registry: undefined, keyring: NO_KEYS },
  ) {
    this.#viewer = viewer;
    this.#records = records;
    this.#changes = records?.changesWith() ?? backend;
    this.#backend = backend;
  }

  /** Returns a page, newest first, or oldest first if the backend scans. `cursor` is null on the last page. */
  async list(options: FailedJobsListOptions = {}): Promise<Page<FailedJob>> {
    const { queue, limit, cursor, ...given } = parseArgument('failed.list()', LIST_OPTIONS, options);
    const filter = parseFilter('failed.list(): filter', FAILED_FILTER, given.filter);
    const queues = queuesOf({ queue, queues: queuesOf(filter) });
    this.#checkQueue('failed.list()', queues);
    if (Object.entries(filter).some(([field, value]) => field !== 'showArgs' && value !== undefined)) {
      const summarizer = new Summarizer(this.#viewer, filter.showArgs);
      // The list of all queues keeps several queues in one order.
      const lists = queues && (this.#scans || queues.length < 2) ? queues : [undefined];
      const sources = new Map(
        lists.map((name) => [`failed ${name}`, failedSource(this.#backend, name, filter.since)]),
      );
      const isMatch = (job: StoredFailedJob): boolean =>
        matches(summarizer.ofStored(job), filter, { keyHash: () => keyHashOf(job) });
      const result = await scan(sources, isMatch, { limit, cursor });
      return {
        jobs: result.found.map((job) => failedJobOf(job, this.#viewer.keyring)),
        cursor: result.cursor,
      };
    }
    if (this.#scans && (limit > MAX_FAILED_SCAN || cursor !== undefined)) {
      const problem = cursor === undefined ? `limit must be at most ${MAX_FAILED_SCAN}` : 'omit cursor';
      throw new InvalidQueueArgumentException(
        `failed.list(): ${problem}. The backend "${this.#backend.driver}" can read only the oldest failed jobs. ` +
          'Retry or delete those to see the next ones.',
      );
    }
    const page = await this.#backend.listFailed({
      limit,
      ...(queue === undefined ? {} : { queue }),
      ...(cursor === undefined ? {} : { cursor }),
    });
    return { jobs: page.jobs.map((job) => failedJobOf(job, this.#viewer.keyring)), cursor: page.cursor };
  }

  /** Returns a failed job, or null if there is none with this id. */
  async find(id: string, options: FailedJobsFilter = {}): Promise<FailedJob | null> {
    const queue = this.#queueOfJob('failed.find()', id, options);
    const stored = await this.#backend.findFailed(id, queue);
    return stored === null ? null : failedJobOf(stored, this.#viewer.keyring);
  }

  /**
   * Moves a job back to its queue and resets its attempts. If another job now has its unique key, the job stays failed
   * and the outcome is `duplicate`.
   */
  async retry(id: string, options: FailedJobRetryOptions = {}): Promise<RetryOutcome> {
    const { onFailedParent, ...filter } = parseArgument('failed.retry()', RETRY_OPTIONS, options);
    const queue = this.#queueOfJob('failed.retry()', id, filter);
    const { changes, children } = this.#beginRetries();
    const outcome = await changes.retryFailed(id, queue);
    if (onFailedParent === undefined) await children?.warn();
    else for (const parent of (await children?.failedParents()) ?? []) onFailedParent(parent);
    return outcome;
  }

  /** Retries all failed jobs, or those of one queue. */
  async retryAll(options: FailedJobsFilter = {}): Promise<RetryAllResult> {
    const { queue } = parseArgument('failed.retryAll()', RETRY_ALL_OPTIONS, options);
    this.#checkQueue('failed.retryAll()', queue);
    const { changes, children } = this.#beginRetries();
    return withParents(await changes.retryAllFailed(queue), children);
  }

  /** Deletes a failed job. Returns false if there is none with this id. */
  async forget(id: string, options: FailedJobsFilter = {}): Promise<boolean> {
    const queue = this.#queueOfJob('failed.forget()', id, options);
    return this.#changes.forgetFailed(id, queue);
  }

  /** Deletes all failed jobs, or those that match the options. Returns how many it deleted. */
  async flush(options: FailedJobsFlushOptions = {}): Promise<number> {
    const { queue, olderThanSeconds } = parseArgument('failed.flush()', FLUSH_OPTIONS, options);
    this.#checkQueue('failed.flush()', queue);
    if (olderThanSeconds === undefined) return this.#changes.flushFailed(queue);
    if (this.#changes.flushFailedBefore !== undefined)
      return this.#changes.flushFailedBefore(timeAgo(olderThanSeconds), queue);
    throw new QueueNotAdministrableException(
      `failed.flush(): the backend "${this.#backend.driver}" cannot delete failed jobs by age. List them, and call ` +
        'forget() for the old ones.',
    );
  }

  /** Groups the failed jobs by queue, job name and error. */
  async summary(filter: FailedJobsSelection = {}): Promise<FailureSummary> {
    return this.#select('failed.summary()', parseFilter('failed.summary()', FAILED_FILTER, filter)).summary();
  }

  /** Retries the failed jobs that match, oldest first. */
  async retryMatching(filter: FailedJobsSelection, options: BulkOptions = {}): Promise<BulkResult> {
    const { changes, children } = this.#beginRetries();
    const retry = async (id: string, queue: string): Promise<boolean | 'duplicate'> => {
      const outcome = await changes.retryFailed(id, queue);
      return outcome === 'duplicate' ? outcome : outcome === 'retried';
    };
    const selection = this.#selectForChange('failed.retryMatching()', filter, options);
    return withParents(await selection.change(retry, options, { keepsOrder: true }), children);
  }

  /** Deletes the failed jobs that match. */
  async forgetMatching(filter: FailedJobsSelection, options: BulkOptions = {}): Promise<BulkResult> {
    return this.#selectForChange('failed.forgetMatching()', filter, options).change(
      (id, queue) => this.#changes.flushOne?.(id, queue) ?? this.#changes.forgetFailed(id, queue),
      options,
    );
  }

  /** @internal Leaves out the parents that were retried after a call had named them. */
  async stillFailed(parents: readonly FailedParent[]): Promise<FailedParent[]> {
    return this.#records ? stillFailed(this.#records.steps, parents) : [];
  }

  #beginRetries(): { changes: FailedJobChanges; children?: RetriedChildren } {
    if (this.#records === undefined) return { changes: this.#changes };
    const children = new RetriedChildren(this.#records.steps);
    return { changes: this.#records.changesWith(children.add), children };
  }

  #select(call: string, filter: FailedJobsSelection): FailedSelection {
    this.#checkQueue(call, queuesOf(filter));
    return new FailedSelection(this.#backend, this.#viewer, filter);
  }

  #selectForChange(call: string, filter: FailedJobsSelection, options: BulkOptions): FailedSelection {
    const parsed = parseChangeFilter(call, FAILED_FILTER, filter);
    parseArgument(call, BULK_OPTIONS, options);
    return this.#select(call, parsed);
  }

  get #scans(): boolean {
    return this.#backend.capabilities.failedJobs === 'scan';
  }

  #queueOfJob(call: string, id: string, options: FailedJobsFilter): string | undefined {
    parseArgument(`${call}: id`, JOB_ID, id);
    const { queue } = parseArgument(call, QUEUE_OPTION, options);
    this.#checkQueue(call, queue);
    return queue;
  }

  #checkQueue(call: string, queue: string | readonly string[] | undefined): void {
    if (queue !== undefined || !this.#scans) return;
    throw new InvalidQueueArgumentException(
      `${call}: queue is required, because the backend "${this.#backend.driver}" reads the failed jobs of one queue ` +
        'at a time. Pass { queue }.',
    );
  }
}

/**
 * Lists, finds, removes and promotes the jobs of one connection.
 *
 * @publicApi
 */
export class JobBrowser {
  readonly #backend: BrowsingBackend;
  readonly #removal: Removal;
  readonly #keyring: Keyring;

  constructor(backend: BrowsingBackend, removal: Removal, keyring: Keyring) {
    this.#keyring = keyring;
    this.#removal = removal;
    this.#backend = backend;
  }

  /** Returns a page of jobs in queue order. `cursor` is null on the last page. */
  async list(options: BrowseOptions): Promise<Page<BrowsedJob>> {
    const { cursor, ...query } = parseArgument('browse.list()', BROWSE_QUERY, options);
    const page = await this.#backend.listJobs(cursor === undefined ? query : { ...query, cursor });
    return { jobs: page.jobs.map((job) => browsedJobOf(job, this.#keyring)), cursor: page.cursor };
  }

  /** Returns a job, or null if the queue has none with this id. */
  async find(queue: string, id: string): Promise<BrowsedJob | null> {
    parseArgument('browse.find()', ONE_JOB, { queue, id });
    const stored = await this.#backend.findJob(queue, id);
    return stored === null ? null : browsedJobOf(stored, this.#keyring);
  }

  /**
   * Deletes a ready or delayed job, and cancels it if it is tracked. Returns false if the job does not exist, is reserved, or
   * has committed `delivery.complete()`.
   */
  async remove(queue: string, id: string): Promise<boolean> {
    parseArgument('browse.remove()', ONE_JOB, { queue, id });
    return !(await isCompleted(this.#backend, queue, id)) && this.#removal.removeJob(queue, id);
  }

  /** Makes a delayed job ready now. Returns false if there is no such delayed job. */
  async promote(queue: string, id: string): Promise<boolean> {
    parseArgument('browse.promote()', ONE_JOB, { queue, id });
    return this.#backend.promoteJob(queue, id);
  }
}

async function withParents<Result extends RetryAllResult | BulkResult>(
  result: Result,
  children: RetriedChildren | undefined,
): Promise<Result> {
  const parents = await children?.failedParents();
  return parents?.length ? { ...result, parents } : result;
}

function filtersGoTo(method: string): Hints {
  return {
    adviceFor: (key) => (Object.hasOwn(FAILED_FILTER, key) ? `Pass this filter to ${method}.` : undefined),
  };
}

function failedJobOf(stored: StoredFailedJob, keyring: Keyring): FailedJob {
  const { id, queue, body, failure, failedAt } = stored;
  return { id, queue, job: viewOf(stored, keyring), body, failure, failedAt };
}

function browsedJobOf(stored: StoredJob, keyring: Keyring): BrowsedJob {
  const { id, queue, state, body, dueAt } = stored;
  return { id, queue, state, job: viewOf(stored, keyring), body, dueAt };
}

function viewOf(stored: StoredJob | StoredFailedJob, keyring: Keyring): JobView | null {
  const job = jobIn(unwrapped(stored));
  if (job === null) return null;
  withOpenedArguments(keyring, job);
  const view = Object.fromEntries(VIEW_FIELDS.map((name) => [name, job[name]])) as JobView;
  return job.body.group === undefined ? view : { ...view, group: job.body.group };
}
