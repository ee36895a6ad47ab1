import * as v from 'valibot';
import {
  canBrowse,
  type JobState,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  NAME,
  parseArgument,
  type StoredFailedJob,
  type StoredJob,
  UNIQUE_KEY,
} from '../../contract/index.js';
import { DEBOUNCE } from '../../features/debounce/index.js';
import { Keys } from '../../features/keys/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { outboxOf } from '../../features/outbox/index.js';
import { runGroupOf, Steps } from '../../features/steps/index.js';
import { type TrackedJobState, Tracker } from '../../features/tracking/index.js';
import { formatCount } from '../../internal/format.js';
import { type EntriesOf, must, oneOf, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import { PAGE, type Records, type RecordView } from '../../state/index.js';
import { JOB_FILTER, type JobFilter, type JobSummary, matches, Summarizer } from './job-summary.js';
import { knownQueues } from './known-queues.js';
import { debounceRecords, locate, stagedJobOf, summaryOfLocated } from './locate.js';
import { failedSource, queuedSource, scan, type Scanned, type Source } from './scan.js';

/** In the order of a search. A backlog can be the longest list by far, so it comes last. */
export const SEARCH_STATES = ['running', 'failed', 'succeeded', 'cancelled', 'delayed', 'ready'] as const;

/** The lists that a search reads. Only tracked jobs are kept once they have succeeded or were cancelled. */
export type SearchState = (typeof SEARCH_STATES)[number];

/** The options of `QueueAdmin.search()`. */
export interface JobSearchOptions extends JobFilter {
  /** Defaults to `QueueAdmin.queues()`. */
  readonly queues?: readonly string[] | undefined;
  /** Defaults to all. */
  readonly states?: readonly SearchState[] | undefined;
  /** A whole unique key. It needs no scan. */
  readonly key?: string | undefined;
  /** The most jobs on a page. Defaults to 50. */
  readonly limit?: number | undefined;
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined;
}

/** One page of a search, which reads about 10,000 jobs at most. It can be empty although later pages have matches. */
export interface JobSearchPage {
  readonly jobs: readonly JobSummary[];
  readonly scanned: number;
  /** Null if the search has reached the end. */
  readonly cursor: string | null;
  /** The list in which the search stopped, such as `ready jobs of "mail"`. */
  readonly stoppedAt: string | null;
  /** Sentences that say what could not be searched, and why. */
  readonly notes: readonly string[];
}

const OPTIONS = strictOptions({
  ...JOB_FILTER,
  ...PAGE,
  queues: v.optional(must('an array of queue names', v.array(NAME))),
  states: v.optional(must('an array of states', v.array(oneOf(...SEARCH_STATES))), [...SEARCH_STATES]),
  key: v.optional(UNIQUE_KEY),
} satisfies EntriesOf<JobSearchOptions>);

interface Entry extends Scanned {
  readonly job: JobSummary;
}

export function searchStateOf({ state, runAt }: JobSummary): SearchState {
  return state !== 'waiting' ? state : runAt === null ? 'ready' : 'delayed';
}

export async function search(connection: QueueConnection, options: JobSearchOptions): Promise<JobSearchPage> {
  const query = parseArgument('search()', OPTIONS, options);
  const queues = query.queues ?? (await knownQueues(connection));
  const summarizer = new Summarizer(connection.registry, query.showArgs);
  const lists = new Lists(connection, summarizer);
  const { notes } = lists;
  if (!query.queues && connection.hasStateStore && !(await connection.feature(Monitoring).isOn()))
    notes.add(
      'Without monitoring, a queue that is empty now may be left out. Name it to search its finished jobs.',
    );
  if (query.key !== undefined) {
    const jobs: JobSummary[] = [];
    for (const queue of queues) {
      const holder = await connection.feature(Keys).find(queue, query.key);
      const job = holder && summaryOfLocated(await locate(connection, holder), summarizer);
      if (job && matches(job, query) && query.states.includes(searchStateOf(job))) jobs.push(job);
    }
    return { jobs, scanned: jobs.length, cursor: null, stoppedAt: null, notes: [...notes] };
  }
  for (const state of query.states) lists.add(state, queues, query.queues === undefined);
  const isMatch = ({ job }: Entry): boolean => {
    if (query.queues?.includes(job.queue) === false) return false;
    if (query.text !== undefined && job.args === null && job.name !== null) notes.add(whyNoArgs(job));
    return matches(job, query);
  };
  const { found, scanned, cursor, stoppedAt } = await scan(lists.sources, isMatch, query);
  return {
    jobs: found.map(({ job }) => job),
    scanned,
    cursor,
    stoppedAt: stoppedAt?.slice(1) ?? null,
    notes: [...notes],
  };
}

function whyNoArgs({ state }: JobSummary): string {
  return state === 'succeeded' || state === 'cancelled'
    ? 'The arguments of some finished jobs were not searched. They are kept only with `track: { args: true }`.'
    : 'The arguments of some jobs were not searched, because this process cannot tell which are sensitive. Use showArgs or --show-args.';
}

/** Collects the lists in which a connection has its jobs. A key is a digit for the order, and then a description. */
class Lists {
  readonly sources = new Map<string, Source<Entry>>();
  readonly notes = new Set<string>();

  constructor(
    private readonly connection: QueueConnection,
    private readonly summarizer: Summarizer,
  ) {}

  add(state: SearchState, queues: readonly string[], areAll: boolean): void {
    const { backend, hasStateStore } = this.connection;
    const add = (where: string, source: Source<Entry> | null): void => {
      if (source !== null) this.sources.set(`${SEARCH_STATES.indexOf(state)}${state} jobs ${where}`, source);
    };
    if (
      state === 'failed' &&
      areAll &&
      keepsFailedJobs(backend) &&
      backend.capabilities.failedJobs !== 'scan'
    )
      return add('of all queues', this.#stored(failedSource(backend, undefined)));
    for (const queue of queues) add(`of "${queue}"`, this.#of(state, queue));
    const outbox = outboxOf(this.connection);
    if (outbox && (state === 'ready' || state === 'delayed'))
      add('in the outbox', this.#stored(queuedSource(outbox.backend, outbox.queue, state), true));
    if (outbox && state === 'ready')
      add(
        'in the relay of the outbox',
        this.#stored(queuedSource(outbox.backend, outbox.queue, 'reserved'), true),
      );
    if (state !== 'delayed' || !hasStateStore) return;
    const debounced = recordSource(
      debounceRecords(this.connection),
      DEBOUNCE,
      (_, { waiting }) =>
        waiting &&
        this.summarizer.ofBody(waiting.template.queue, waiting.template.body, new Date(waiting.dueAt)),
    );
    add('that are debounced', debounced);
    // On a broker, they are among the tracked jobs that wait.
    for (const queue of canBrowse(backend) ? queues : []) {
      const { records } = this.connection.feature(Steps).parking;
      const parked = recordSource(records, runGroupOf(queue, 'parked'), (_, { job, waits, deadlineAt }) =>
        job
          ? this.summarizer.ofBody(queue, job.body, new Date(Math.min(waits?.until ?? Infinity, deadlineAt)))
          : null,
      );
      add(`between steps in "${queue}"`, parked);
    }
  }

  #of(state: SearchState, queue: string): Source<Entry> | null {
    const { backend, driver } = this.connection;
    if (state === 'succeeded' || state === 'cancelled') return this.#tracked(state, queue);
    if (state === 'failed') {
      if (backend.capabilities.failedJobs === 'scan')
        this.notes.add(
          `The ${driver} backend can read only the oldest ${formatCount(MAX_FAILED_SCAN)} failed jobs of a queue.`,
        );
      if (keepsFailedJobs(backend)) return this.#stored(failedSource(backend, queue));
      this.notes.add(`The ${driver} backend cannot list its failed jobs, so only tracked ones are found.`);
      return this.#tracked(state, queue);
    }
    const stored: JobState = state === 'running' ? 'reserved' : state;
    if (canBrowse(backend)) return this.#stored(queuedSource(backend, queue, stored));
    this.notes.add(
      `The ${driver} backend cannot list waiting or running jobs. Only tracked ones are found, and delayed ones count as ready.`,
    );
    return state === 'delayed' ? null : this.#tracked(state === 'ready' ? 'waiting' : state, queue);
  }

  #stored(source: Source<StoredJob | StoredFailedJob>, isOutbox = false): Source<Entry> {
    return async (page) => {
      const { jobs, cursor } = await source(page);
      const entries = jobs.map((stored) => {
        const job = (isOutbox && 'state' in stored && stagedJobOf(stored)) || stored;
        return { id: stored.id, body: stored.body, job: this.summarizer.ofStored(job) };
      });
      return { jobs: entries, cursor };
    };
  }

  #tracked(state: TrackedJobState, queue: string): Source<Entry> | null {
    const { records } = this.connection.feature(Tracker);
    if (this.connection.hasStateStore)
      return recordSource(records, records.groupOf(queue, state), (...given) =>
        this.summarizer.ofRecord(...given),
      );
    this.notes.add(
      'Finished jobs are not kept. Add `stateStore` to the connection and `track: true` to the job.',
    );
    return null;
  }
}

function recordSource<Value>(
  records: Records<Value>,
  group: string,
  jobOf: (id: string, value: Value, view: RecordView<Value>) => JobSummary | null,
): Source<Entry> {
  return async (page) => {
    const { views, cursor } = await records.list(group, page.limit, page.cursor);
    const jobs = views.flatMap((view) => {
      const job = view.value && jobOf(view.id, view.value, view);
      return job ? [{ id: job.id, body: view.record?.value ?? '', job }] : [];
    });
    return { jobs, cursor };
  };
}
