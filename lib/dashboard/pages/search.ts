import {
  bullMqIdOf,
  hasTerms,
  type JobSearchOptions,
  type JobSummary,
  searchStateOf,
} from '../../api/index.js';
import { ID_PATTERN } from '../../contract/index.js';
import { formatErrorLine, formatJobs, UNKNOWN } from '../../internal/format.js';
import { truncate } from '../../queue/truncate.js';
import {
  badge,
  card,
  type Column,
  empty,
  field,
  hidden,
  jobLink,
  nameOf,
  nextPage,
  notes,
  queueLink,
  siteCards,
  table,
  time,
} from '../components.js';
import { type Content, type Html, markup } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const PAGE_SIZE = 25;
const PREVIEW_LENGTH = 110;

export function searchPage(visit: Visit): Page {
  // A search of every list is too costly to repeat.
  visit.isLive = false;
  const results = siteCards(visit, 'Jobs', async (site) => {
    const { text, cursor } = visit.params;
    const queues = await visit.visible(site, await visit.read(site, 'names', () => site.admin.queues()));
    const exact =
      text && !cursor
        ? await visit.read(site, ['exact', text, queues], () => exactMatches(site, text.trim(), queues))
        : [];
    return jobList(visit, site, { queues }, await visit.visible(site, exact));
  });
  return { title: 'Search', body: [card('Filter', filterForm(visit)), results] };
}

/** An id or a unique key needs no scan. A connection may have no keys, and an outage shows in the scan that follows. */
async function exactMatches({ admin }: Site, text: string, queues: readonly string[]): Promise<JobRow[]> {
  const found = ID_PATTERN.test(text) ? (await admin.explain(text)).job : null;
  return (found ? [found] : ((await admin.search({ key: text, queues }).catch(() => null))?.jobs ?? [])).map(
    rowOf,
  );
}

export function filterForm({ params }: Visit): Html {
  const { text, name, group, metadata, error, signature, cursor: _, ...kept } = params;
  return markup`<form class="fields" data-key="filter" data-keeps-scroll>${hidden(kept)}${field('Text', 'text', text)}${field('Job name', 'name', name)}
    ${field('Group', 'group', group)}${field('Metadata', 'metadata', metadata, 'key=value')}${field('Error', 'error', error)}
    ${signature && field('Error signature', 'signature', signature)}<button>Filter</button></form>`;
}

type JobRow = ReturnType<typeof rowOf>;

/** The cache keeps only this much of a job, which may have megabytes. */
function rowOf(job: JobSummary) {
  const { id, queue, group, attempts, error, args, metadata } = job;
  const data = JSON.stringify(truncate(args ?? metadata, PREVIEW_LENGTH)).slice(1, -1);
  const preview = error
    ? formatErrorLine(error.name, error.message, PREVIEW_LENGTH)
    : data.slice(0, PREVIEW_LENGTH) + (data.length > PREVIEW_LENGTH ? '…' : '');
  return {
    id,
    ownId: bullMqIdOf(job),
    queue,
    name: nameOf(job),
    group,
    attempts,
    state: searchStateOf(job),
    at: job.finishedAt ?? job.runAt ?? job.pushedAt,
    preview,
  };
}

export async function jobList(
  visit: Visit,
  site: Site,
  scope: JobSearchOptions,
  first: readonly JobRow[] = [],
): Promise<Content> {
  const query = { ...visit.filter, ...scope, limit: PAGE_SIZE, cursor: visit.params['cursor'] };
  const page = await visit.read(site, ['jobs', query], async () => {
    const found = await site.admin.search(query);
    return { ...found, jobs: found.jobs.map(rowOf) };
  });
  const rows = [...first, ...page.jobs.filter(({ id }) => !first.some((each) => each.id === id))];
  const queueColumn: Column<JobRow> = ['Queue', ({ queue }) => queueLink(site, queue)];
  const list = table(rows, ({ id }) => id, [
    [
      'Job',
      (job) => [jobLink(site, job, job.ownId), markup`<code class="preview">${job.preview}</code>`],
      'wide',
    ],
    ...(visit.params['queue'] ? [] : [queueColumn]),
    ['State', ({ state }) => badge(state)],
    ['Group', ({ group }) => group ?? UNKNOWN],
    ['Attempts', ({ attempts }) => attempts, 'number'],
    ['When', ({ at }) => time(at), 'number'],
  ]);
  const isCut = page.stoppedAt !== null && page.jobs.length < PAGE_SIZE;
  const isHistory = scope.states?.every((state) => state === 'succeeded' || state === 'cancelled');
  const nothing = hasTerms(query)
    ? `Nothing matches among ${formatJobs(page.scanned)}.`
    : `No jobs were found.${isHistory ? ' Finished jobs are kept only with `track: true`.' : ''}`;
  return [
    rows.length === 0 ? empty(nothing) : list,
    notes([
      ...page.notes,
      ...(isCut ? [`The search stopped in the ${page.stoppedAt}, after ${formatJobs(page.scanned)}.`] : []),
    ]),
    nextPage(visit, site, page.cursor, isCut ? 'Search further' : 'Next page'),
  ];
}
