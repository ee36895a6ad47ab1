import { setImmediate } from 'node:timers/promises';
import * as v from 'valibot';
import {
  canListQueues,
  InvalidQueueArgumentException,
  parseArgument,
  QueueNotAdministrableException,
} from '../../contract/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import {
  JOB_FILTER,
  type JobFilter,
  parseFilter,
  queuesOf,
  type SearchState,
  statesOf,
} from './job-filter.js';
import { Lists } from './job-lists.js';
import { type JobSummary, Summarizer } from './job-summary.js';
import { knownQueues, queuesWithHistory } from './known-queues.js';
import type { ListedJob } from './list-readers.js';
import { hidesArgs, whyNoArgs } from './missing-args.js';
import { pagesOf, type Source } from './scan.js';
import { EMPTY_QUEUES_NOTE, latestOfKey, matchesListed, mayMissEmptyQueues } from './search.js';

/** The options of `QueueAdmin.searchAll()`. */
export interface SearchAllOptions {
  /** Called with each reason why matching jobs may be missing. Without it, the loop throws. */
  readonly onIncomplete?: ((reason: string) => void) | undefined;
}

const OPTIONS = strictOptions({
  onIncomplete: v.optional(must('a function', v.function())),
} satisfies EntriesOf<SearchAllOptions>);

/**
 * The order in which a job moves, so one that moves on meanwhile is still found. The failed jobs come last. If the caller
 * retries one, it moves through lists that have been read, and a new failure is in front of the cursor.
 */
const ORDER: readonly SearchState[] = ['delayed', 'ready', 'running', 'succeeded', 'cancelled', 'failed'];
const IN_QUEUE: ReadonlySet<SearchState> = new Set(['delayed', 'ready', 'running']);
const ONLY_TRACKED: ReadonlySet<SearchState> = new Set(['succeeded', 'cancelled']);

/** Memory and SQLite never wait, so a longer scan lets other work run between its pages. */
const MOST_SCANNED_AT_ONCE = 10_000;

/** See `QueueAdmin.searchAll()`. */
export async function* searchAll(
  connection: QueueConnection,
  given: JobFilter,
  options: SearchAllOptions,
): AsyncGenerator<JobSummary, void, undefined> {
  const filter = parseFilter('searchAll()', JOB_FILTER, given);
  parseArgument('searchAll()', OPTIONS, options);
  assertOwnerIsDefined(given);
  const named = queuesOf(filter);
  // Without a state store there is no history to miss, unless the caller has asked for it.
  const wanted = statesOf(filter).filter(
    (state) => connection.hasStateStore || filter.states !== undefined || !ONLY_TRACKED.has(state),
  );
  const gaps = new Set<string>();
  const queues = named ?? (await allQueues(connection, wanted, gaps));
  const summarizer = new Summarizer(connection, filter.showArgs);
  const stages = ORDER.filter((state) => wanted.includes(state)).map((state) => {
    const lists = new Lists(connection, summarizer, { since: filter.since }, gaps);
    lists.add(state, queues, named === undefined, filter.parked);
    return { sources: lists.sources.values(), mayShift: IN_QUEUE.has(state) };
  });
  const report = gapReporter(gaps, options);
  report('no job was read');

  // A job that waits for its key is in no list.
  const { key } = filter;
  const latest = key === undefined ? [] : await latestOfKey(connection, queues, { ...filter, key });
  yield* latest;
  const isMatch = (listed: ListedJob): boolean => {
    const { job } = listed;
    if (latest.some(({ id }) => id === job.id)) return false;
    if (matchesListed(listed, filter)) return true;
    const isUnsearched = filter.text !== undefined && hidesArgs(connection, job, filter.showArgs);
    if (isUnsearched && matchesListed(listed, { ...filter, text: undefined }))
      gaps.add(`The arguments of some jobs were not searched. ${whyNoArgs(connection, job)[0]}`);
    return false;
  };
  for (const { sources, mayShift } of stages)
    for (const source of sources) yield* matchesIn(source, isMatch, mayShift);
  report('the loop has had all the others');
}

/** Adds to `gaps` why some queues may be missing. */
async function allQueues(
  connection: QueueConnection,
  states: readonly SearchState[],
  gaps: Set<string>,
): Promise<string[]> {
  const known = await knownQueues(connection);
  if (!canListQueues(connection.backend))
    gaps.add(`The ${connection.driver} backend cannot list its queues. Name them in the filter.`);
  else if (states.some((state) => ONLY_TRACKED.has(state)) && (await mayMissEmptyQueues(connection))) {
    const emptied = await queuesWithHistory(connection);
    if (emptied !== null) return [...new Set([...known, ...emptied])].sort();
    gaps.add(EMPTY_QUEUES_NOTE);
  }
  return known;
}

/** The loop often changes the jobs that it gets, and would then change those of every customer. */
function assertOwnerIsDefined(filter: JobFilter): void {
  for (const field of ['metadata', 'group', 'key'] as const)
    if (field in filter && filter[field] === undefined)
      throw new InvalidQueueArgumentException(
        `searchAll(): ${field} is undefined. Give it a value, or leave it out to select jobs regardless of it.`,
      );
}

/** Returns a function that reports each gap once. Its argument says how far the search has come. */
function gapReporter(
  gaps: ReadonlySet<string>,
  { onIncomplete }: SearchAllOptions,
): (progress: string) => void {
  let reported = 0;
  return (progress) => {
    const reasons = [...gaps].slice(reported);
    reported = gaps.size;
    if (onIncomplete !== undefined) for (const reason of reasons) onIncomplete(reason);
    else if (reasons.length > 0)
      throw new QueueNotAdministrableException(
        `searchAll(): some jobs cannot be searched, and ${progress}. ${reasons.join(' ')} To accept an incomplete result, ` +
          'pass { onIncomplete } as the second argument.',
      );
  };
}

/**
 * With `mayShift`, the cursor can be an offset, as for the waiting jobs on Redis. If the caller removes jobs of a page, later
 * ones move up into that page, and the next cursor skips them. So the page is read again until it has no new match.
 */
async function* matchesIn(
  source: Source<ListedJob>,
  isMatch: (listed: ListedJob) => boolean,
  mayShift: boolean,
): AsyncGenerator<JobSummary, void, undefined> {
  let pages = pagesOf(source);
  let previous = new Set<string>();
  let scanned = 0;
  for (let read = await pages.next(); !read.done; read = await pages.next()) {
    const { jobs, limit, cursor, next } = read.value;
    const found = jobs.filter((listed) => !previous.has(listed.id) && isMatch(listed));
    previous = new Set(jobs.map(({ id }) => id));
    for (const { job } of found) yield job;
    if (mayShift && found.length > 0 && next !== null) pages = pagesOf(source, limit, cursor);
    scanned += jobs.length;
    if (scanned > MOST_SCANNED_AT_ONCE) await setImmediate();
  }
}
