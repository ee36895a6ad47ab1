import * as v from 'valibot';
import { canBrowse, canListQueues, NAME, parseArgument, UNIQUE_KEY } from '../../contract/index.js';
import { Keys } from '../../features/keys/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { formatJobs, formatWhen } from '../../internal/format.js';
import { BOOLEAN, type EntriesOf, must, oneOf, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import { PAGE } from '../../state/index.js';
import { addToGroup, type RetryGroup } from './failed-selection.js';
import { type ListOptions, Lists, SEARCH_STATES, type SearchState } from './job-lists.js';
import {
  errorPatternOf,
  JOB_FILTER,
  type JobFilter,
  type JobSummary,
  matches,
  runFilterNotes,
  Summarizer,
} from './job-summary.js';
import { knownQueues } from './known-queues.js';
import type { ListedJob } from './list-readers.js';
import { locate, summaryOfLocated } from './locate.js';
import { whyNoArgs } from './missing-args.js';
import { mergeNewest } from './newest-first.js';
import { scan } from './scan.js';

/** The options of `QueueAdmin.search()`. */
export interface JobSearchOptions extends JobFilter {
  /** Defaults to `QueueAdmin.queues()`. */
  readonly queues?: readonly string[] | undefined;
  /** Defaults to all. */
  readonly states?: readonly SearchState[] | undefined;
  /** Selects the waiting jobs that have failed an attempt, also of a step, or that no worker could rebuild. */
  readonly retrying?: boolean | undefined;
  /** Of the delayed jobs, true selects only those that are parked between their steps, and false only the others. */
  readonly parked?: boolean | undefined;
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
  retrying: v.optional(BOOLEAN),
  parked: v.optional(BOOLEAN),
} satisfies EntriesOf<JobSearchOptions>);

type Query = v.InferOutput<typeof OPTIONS>;

/** The lists that the dashboard's tabs and `--state` name. */
export const LIST_NAMES = [
  'ready',
  'running',
  'delayed',
  'parked',
  'retrying',
  'failed',
  'succeeded',
  'cancelled',
] as const;

export function listOptions(name: string): JobSearchOptions {
  if (name === 'retrying') return { states: ['delayed', 'ready'], retrying: true };
  if (name === 'parked' || name === 'delayed') return { states: ['delayed'], parked: name === 'parked' };
  return { states: SEARCH_STATES.filter((state) => name === 'all' || state === name) };
}

const STATES_BY_REASON = Object.entries({
  stalled: ['stalled'],
  parked: ['step'],
  skipped: ['skipped'],
  blocked: ['flow', 'not-queued'],
  delayed: ['delayed', 'backoff', 'debounced'],
});

/** The name that a job's state has on every page and in every command's text. */
export function stateNameOf(
  job: JobSummary & { readonly reasons?: readonly { readonly code: string }[] },
): string {
  if (job.state === 'cancelled') return job.state;
  const [named] =
    STATES_BY_REASON.find(([, codes]) => job.reasons?.some(({ code }) => codes.includes(code))) ?? [];
  return named ?? (job.parkedFor === undefined ? searchStateOf(job) : 'parked');
}

export function isRetrying({ state, attempts, error }: JobSummary): boolean {
  return state === 'waiting' && (attempts > 0 || error !== null);
}

function searchStateOf({ state, runAt }: JobSummary): SearchState {
  return state !== 'waiting' ? state : runAt === null ? 'ready' : 'delayed';
}

export async function search(connection: QueueConnection, options: JobSearchOptions): Promise<JobSearchPage> {
  const query = parseArgument('search()', OPTIONS, options);
  const queues = query.queues ?? (await knownQueues(connection));
  const summarizer = new Summarizer(connection, query.showArgs);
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
      if (job && isSelected(job, query) && query.states.includes(searchStateOf(job))) jobs.push(job);
    }
    return { jobs, scanned: jobs.length, cursor: null, stoppedAt: null, notes: [...notes] };
  }
  for (const state of query.states) lists.add(state, queues, query.queues === undefined, query.parked);
  const { found, scanned, cursor, stoppedAt } = await readMatches(
    connection,
    query,
    queues,
    notes,
    (isMatch) => scan(lists.sources, isMatch, query),
  );
  return {
    jobs: found.map(({ job }) => job),
    scanned,
    cursor,
    stoppedAt: stoppedAt?.slice(1) ?? null,
    notes: [...notes],
  };
}

export interface NewestJobs extends Omit<JobSearchPage, 'jobs' | 'stoppedAt'> {
  /** `listedAt` is the time by which they are ordered. */
  readonly jobs: readonly (JobSummary & { readonly listedAt: Date | null })[];
  /** The lists that could be read only in part in this order, such as `delayed jobs of "mail"`. */
  readonly withGaps: readonly string[];
}

/** Like `search()`, but newest first across the queues and states. Neither function takes a cursor of the other. */
export async function searchNewest(
  connection: QueueConnection,
  options: JobSearchOptions & { readonly queues: readonly string[] },
  how: ListOptions = {},
): Promise<NewestJobs> {
  const query = parseArgument('search()', OPTIONS, options);
  const { queues } = options;
  const lists = new Lists(connection, new Summarizer(connection, query.showArgs), how);
  const isUnfinished = (state: SearchState): boolean => ['ready', 'delayed', 'running'].includes(state);
  // One request saves several for each empty queue.
  const skipsEmpty =
    queues.length > 1 && canListQueues(connection.backend) && query.states.some(isUnfinished);
  const withJobs = skipsEmpty
    ? (await connection.queues()).filter((queue) => queues.includes(queue))
    : queues;
  for (const state of query.states)
    lists.add(state, isUnfinished(state) ? withJobs : queues, false, query.parked);
  const { found, withGaps, ...page } = await readMatches(connection, query, queues, lists.notes, (isMatch) =>
    mergeNewest(lists.feeds, isMatch, query),
  );
  return {
    ...page,
    jobs: found.map(({ item, at }) => ({ ...item.job, listedAt: at ? new Date(at) : null })),
    withGaps: withGaps.map((key) => key.slice(1)),
    notes: [...lists.notes],
  };
}

function isSelected(job: JobSummary, query: Query): boolean {
  return matches(job, query) && isRetrying(job) === (query.retrying ?? isRetrying(job));
}

/** Passes the filter of a query to `read`, and adds to `notes` what that filter could not look at. */
async function readMatches<Result extends { readonly found: readonly unknown[] }>(
  connection: QueueConnection,
  query: Query,
  queues: readonly string[],
  notes: Set<string>,
  read: (isMatch: (listed: ListedJob) => boolean) => Promise<Result>,
): Promise<Result> {
  for (const note of runFilterNotes(query)) notes.add(note);
  const wantsErrors = query.retrying ?? query.error ?? query.text;
  // A broker's jobs cannot be read, and a short backoff leaves no job to find.
  const mayMissJobs = !canBrowse(connection.backend) || (query.retrying && queues.length === 1);
  const withLostErrors = new Set(wantsErrors && mayMissJobs ? queues : []);
  const isMatch = ({ job }: ListedJob): boolean => {
    if (query.queues?.includes(job.queue) === false) return false;
    if (query.text !== undefined && job.args === null && job.name !== null) {
      for (const reason of whyNoArgs(connection, job, query.showArgs))
        notes.add(`The arguments of some jobs were not searched. ${reason}`);
    }
    if (wantsErrors && isRetrying(job) && !job.error) withLostErrors.add(job.queue);
    return isSelected(job, query);
  };
  const result = await read(isMatch);
  if (result.found.length === 0 && connection.hasStateStore && query.states.includes('succeeded'))
    notes.add('A job that has succeeded is kept only with `track: true`, and until its retention ends.');
  for (const queue of withLostErrors)
    for (const note of await lostErrors(connection, queue, query.name, query.error ?? query.text))
      notes.add(note);
  return result;
}

/** Groups the retrying jobs of one page of a search by job name and error, largest first. */
export async function retrySummary(
  connection: QueueConnection,
  options: JobSearchOptions,
): Promise<{ readonly groups: readonly RetryGroup[]; readonly notes: readonly string[] }> {
  const page = await search(connection, { ...options, ...listOptions('retrying'), limit: 10_000 });
  const groups = new Map<string, RetryGroup>();
  for (const job of page.jobs) addToGroup(groups, job, job.error ? errorPatternOf(job) : '(not kept)', {});
  return {
    groups: [...groups.values()].sort((a, b) => b.count - a.count),
    notes: [...page.notes, ...describeStop(page)],
  };
}

export function describeStop({ stoppedAt, scanned }: Pick<JobSearchPage, 'stoppedAt' | 'scanned'>): string[] {
  return stoppedAt === null ? [] : [`The search stopped in the ${stoppedAt}, after ${formatJobs(scanned)}.`];
}

/** An untracked job does not store the error of an attempt, but monitored workers report samples. */
export async function lostErrors(
  connection: QueueConnection,
  queue: string,
  name?: string | null,
  part = '',
): Promise<string[]> {
  // This fails without a state store, and while it is down.
  const samples = await connection
    .feature(Monitoring)
    .errors(queue, 86_400)
    .catch(() => []);
  return [
    'A job that waits for its retry keeps its error only with `track: true`. With `monitoring`, workers report samples.',
    ...samples
      .filter(
        (each) =>
          !each.isTracked &&
          each.name === (name ?? each.name) &&
          each.error.toLowerCase().includes(part.toLowerCase()),
      )
      .slice(0, 5)
      .map(
        (each) =>
          `An attempt of ${each.name} in "${queue}" failed ${formatWhen(new Date(each.at))} with ${each.error}`,
      ),
  ];
}
