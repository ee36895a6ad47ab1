import { canBrowse, canListQueues, keepsFailedJobs } from '../../contract/index.js';
import { Keys } from '../../features/keys/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { Steps } from '../../features/steps/index.js';
import { formatJobs, formatWhen } from '../../internal/format.js';
import type { EntriesOf } from '../../internal/options.js';
import { hashUniqueKey, type QueueConnection, readEach, readsAtOnce } from '../../queue/index.js';
import { PAGE } from '../../state/index.js';
import { addToGroup, type RetryGroup } from './failed-selection.js';
import {
  isRetrying,
  JOB_FILTER,
  type JobFilter,
  matches,
  parseFilter,
  queuesOf,
  runFilterNotes,
  SEARCH_STATES,
  type SearchState,
  searchStateOf,
  statesOf,
} from './job-filter.js';
import { type ListOptions, Lists, summaryOfParked } from './job-lists.js';
import { errorPatternOf, type JobSummary, Summarizer } from './job-summary.js';
import { knownQueues } from './known-queues.js';
import type { ListedJob } from './list-readers.js';
import { locate, summaryOfLocated } from './locate.js';
import { whyNoArgs } from './missing-args.js';
import { mergeNewest } from './newest-first.js';
import { scan } from './scan.js';

/** The options of `QueueAdmin.search()`. Without `queue` or `queues`, it searches `QueueAdmin.queues()`. */
export interface JobSearchOptions extends JobFilter {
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

/** It leaves most of a connection pool to the application. */
const READS_AT_ONCE = 4;

const OPTIONS = { ...JOB_FILTER, ...PAGE } satisfies EntriesOf<JobSearchOptions>;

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

export const EMPTY_QUEUES_NOTE =
  'Without monitoring, a queue that is empty now may be left out. Name it to search its finished jobs.';

export async function mayMissEmptyQueues(connection: QueueConnection): Promise<boolean> {
  return connection.hasStateStore && !(await connection.feature(Monitoring).isOn());
}

export async function search(connection: QueueConnection, options: JobSearchOptions): Promise<JobSearchPage> {
  const query = parseFilter('search()', OPTIONS, options);
  const named = queuesOf(query);
  const queues = named ?? (await knownQueues(connection));
  const lists = new Lists(connection, new Summarizer(connection, query.showArgs), { since: query.since });
  const { notes } = lists;
  if (!named && (await mayMissEmptyQueues(connection))) notes.add(EMPTY_QUEUES_NOTE);
  // A key knows only its latest job, and no untracked one that has failed. A search for failed jobs must agree with `admin.failed`.
  const readsOnlyFailed = keepsFailedJobs(connection.backend) && statesOf(query).join() === 'failed';
  if (query.key !== undefined && !readsOnlyFailed) {
    const jobs = await latestOfKey(connection, queues, { ...query, key: query.key });
    return { jobs, scanned: jobs.length, cursor: null, stoppedAt: null, notes: [...notes] };
  }
  for (const state of statesOf(query)) lists.add(state, queues, named === undefined, query.parked);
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

/** Returns the job that has the key in each queue, or had it last, if that job matches the rest of the filter. */
export async function latestOfKey(
  connection: QueueConnection,
  queues: readonly string[],
  filter: JobFilter & { readonly key: string },
): Promise<JobSummary[]> {
  const summarizer = new Summarizer(connection, filter.showArgs);
  const jobs = await readEach(connection, queues, async (queue) => {
    const holder = await connection.feature(Keys).find(queue, filter.key);
    if (holder === null) return [];
    const located = await locate(connection, holder);
    const { state, stepsSeconds } = located.status?.value ?? {};
    const mayBeParked = state === 'waiting' && stepsSeconds !== undefined;
    const run = mayBeParked ? (await connection.feature(Steps).parking.records.read(holder.id)).value : null;
    const job =
      (run && run.state !== 'queued' && summaryOfParked(queue, run, summarizer)) ||
      summaryOfLocated(located, summarizer);
    return job && matches(job, filter, { keyHash: () => hashUniqueKey(filter.key) }) ? [job] : [];
  });
  return jobs.flat();
}

export interface NewestJobs extends Omit<JobSearchPage, 'jobs' | 'stoppedAt'> {
  /** `listedAt` is the time by which they are ordered. */
  readonly jobs: readonly (JobSummary & { readonly listedAt: Date | null })[];
  /**
   * The lists that could be read only in part in this order, such as `delayed jobs of "mail"`. That happens to:
   *
   * - More than 1,000 delayed or running jobs of a queue on Redis.
   * - More than 1,000 ready ones there, if they are in dozens of groups or priorities, or mixed with retried or formerly delayed jobs.
   * - More than 200 debounced jobs, or jobs in a list of a custom backend or store.
   */
  readonly withGaps: readonly string[];
}

/** Like `search()`, but newest first across the queues and states. Neither function takes a cursor of the other. */
export async function searchNewest(
  connection: QueueConnection,
  options: JobSearchOptions & { readonly queues: readonly string[] },
  how: ListOptions = {},
): Promise<NewestJobs> {
  const query = parseFilter('search()', OPTIONS, options);
  const { queues } = options;
  const states = statesOf(query);
  const lists = new Lists(connection, new Summarizer(connection, query.showArgs), {
    ...how,
    since: query.since,
  });
  const isUnfinished = (state: SearchState): boolean => ['ready', 'delayed', 'running'].includes(state);
  // One request saves several for each empty queue.
  const skipsEmpty = queues.length > 1 && canListQueues(connection.backend) && states.some(isUnfinished);
  const withJobs = skipsEmpty
    ? [...new Set(await connection.queues()).intersection(new Set(queues))]
    : queues;
  for (const state of states) lists.add(state, isUnfinished(state) ? withJobs : queues, false, query.parked);
  const { found, withGaps, ...page } = await readMatches(connection, query, queues, lists.notes, (isMatch) =>
    mergeNewest(lists.feeds, isMatch, query, readsAtOnce(connection, queues.length, READS_AT_ONCE)),
  );
  return {
    ...page,
    jobs: found.map(({ item, at }) => ({ ...item.job, listedAt: at ? new Date(at) : null })),
    withGaps: withGaps.map((key) => key.slice(1)),
    notes: [...lists.notes],
  };
}

/** The list decides the state. On a broker, for example, a delayed job is in the list of the ready ones. */
export function matchesListed({ job, keyHash }: ListedJob, filter: JobFilter): boolean {
  return matches(job, { ...filter, states: undefined }, { keyHash });
}

/** Passes the filter of a query to `read`, and adds to `notes` what that filter could not look at. */
async function readMatches<Result extends { readonly found: readonly unknown[] }>(
  connection: QueueConnection,
  query: JobFilter,
  queues: readonly string[],
  notes: Set<string>,
  read: (isMatch: (listed: ListedJob) => boolean) => Promise<Result>,
): Promise<Result> {
  for (const note of runFilterNotes(query)) notes.add(note);
  const wantsErrors = query.retrying ?? query.error ?? query.text;
  // A broker's jobs cannot be read, and a short backoff leaves no job to find.
  const mayMissJobs = !canBrowse(connection.backend) || (query.retrying && queues.length === 1);
  const withLostErrors = new Set(wantsErrors && mayMissJobs ? queues : []);
  const named = queuesOf(query);
  const isMatch = (listed: ListedJob): boolean => {
    const { job } = listed;
    if (named?.includes(job.queue) === false) return false;
    if (query.text !== undefined && job.args === null && job.name !== null) {
      for (const reason of whyNoArgs(connection, job, query.showArgs))
        notes.add(`The arguments of some jobs were not searched. ${reason}`);
    }
    if (wantsErrors && isRetrying(job) && !job.error) withLostErrors.add(job.queue);
    return matchesListed(listed, query);
  };
  const result = await read(isMatch);
  if (result.found.length === 0 && connection.hasStateStore && statesOf(query).includes('succeeded'))
    notes.add('A job that has succeeded is kept only with `track: true`, and until its retention ends.');
  const lost = await readEach(connection, [...withLostErrors], (queue) =>
    lostErrors(connection, queue, query.name, query.error ?? query.text),
  );
  for (const note of lost.flat()) notes.add(note);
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
