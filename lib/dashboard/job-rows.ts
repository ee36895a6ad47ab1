// Reads one page of a list of jobs, and decides on its order.
import {
  bullMqIdOf,
  describeStop,
  hasTerms,
  type JobSearchOptions,
  type JobSummary,
  type ListOptions,
  searchNewest,
  stateNameOf,
} from '../api/index.js';
import { formatErrorLine, formatJobs } from '../internal/format.js';
import { truncate } from '../queue/truncate.js';
import { nameOf } from './components.js';
import type { Site } from './site.js';

const PREVIEW_LENGTH = 110;
/** A search that reads more jobs than this is not repeated by a live update. */
const MOST_SCANNED_LIVE = 500;

const STORED_ORDER =
  'These jobs are in their stored order: one state and one queue after another, and the unfinished jobs mostly oldest first.';

export type JobQuery = JobSearchOptions & { readonly queues: readonly string[]; readonly limit: number };

export interface JobRows {
  readonly jobs: readonly JobRow[];
  readonly order: 'newest' | 'stored';
  readonly scanned: number;
  readonly cursor: string | null;
  readonly notes: readonly string[];
  /** The stored order has jobs that this one may lack. */
  readonly hasGaps: boolean;
  readonly isCostly: boolean;
}

export type JobRow = ReturnType<typeof rowOf>;

/** The cache keeps only this much of a job, which may have megabytes. */
export function rowOf(job: JobSummary & { readonly listedAt?: Date | null }) {
  const { id, queue, group, attempts, error, args, metadata } = job;
  const data = JSON.stringify(truncate(args ?? metadata, PREVIEW_LENGTH)).slice(1, -1);
  const preview = error
    ? formatErrorLine(error.name, error.message, PREVIEW_LENGTH)
    : (job.parkedFor ?? data.slice(0, PREVIEW_LENGTH) + (data.length > PREVIEW_LENGTH ? '…' : ''));
  return {
    id,
    ownId: bullMqIdOf(job),
    queue,
    name: nameOf(job),
    group,
    attempts,
    state: stateNameOf(job),
    hasError: error !== null,
    at: job.finishedAt ?? job.listedAt ?? job.pushedAt,
    event: job.finishedAt ? 'ended ' : job.listedAt && job.parkedFor ? 'parked ' : 'queued ',
    runAt: job.runAt,
    durationMs: job.lastRun?.durationMs,
    preview,
  };
}

export function isFiltered(query: JobSearchOptions): boolean {
  return hasTerms(query) || query.retrying === true;
}

/** Whether a search has stopped before it had a full page. */
export function isCut(
  page: { readonly jobs: readonly unknown[]; readonly cursor: string | null },
  { limit }: JobQuery,
): boolean {
  return page.cursor !== null && page.jobs.length < limit;
}

export async function storedRows({ admin }: Site, query: JobQuery): Promise<JobRows> {
  const page = await admin.search(query);
  return {
    ...page,
    jobs: page.jobs.map(rowOf),
    order: 'stored',
    notes: [STORED_ORDER, ...page.notes, ...(isCut(page, query) ? describeStop(page) : [])],
    hasGaps: false,
    isCostly: page.scanned > MOST_SCANNED_LIVE,
  };
}

export async function newestRows(site: Site, query: JobQuery, options: ListOptions): Promise<JobRows> {
  const page = await searchNewest(site.connection, query, options);
  const hasGaps = page.withGaps.length > 0;
  const isShort = page.jobs.length < query.limit;
  const mayMissMatches = isFiltered(query) && isShort && (hasGaps || page.cursor !== null);
  // A new backlog must not hide an older failure from a search. The stored order reads the backlog last.
  if (mayMissMatches && query.cursor === undefined) {
    const stored = await storedRows(site, query);
    if (stored.jobs.length > page.jobs.length || page.jobs.length === 0) return { ...stored, isCostly: true };
  }
  const notes = [...page.notes];
  if (isCut(page, query)) notes.push(`The search stopped after ${formatJobs(page.scanned)}.`);
  if (hasGaps)
    notes.push(
      `Some jobs may be missing here, also new ones. These lists are stored in another order, and are too long to sort by age: ${page.withGaps.join(', ')}.`,
    );
  const isCostly = mayMissMatches || page.scanned > MOST_SCANNED_LIVE;
  return { ...page, jobs: page.jobs.map(rowOf), order: 'newest', notes, hasGaps, isCostly };
}
