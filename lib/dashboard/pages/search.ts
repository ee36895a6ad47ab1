import {
  bullMqIdOf,
  describeStop,
  hasTerms,
  type JobSearchOptions,
  type JobSummary,
  LIST_NAMES,
  listOptions,
  stalledAmong,
  stateNameOf,
} from '../../api/index.js';
import { ID_PATTERN } from '../../contract/index.js';
import { formatErrorLine, formatJobs, UNKNOWN } from '../../internal/format.js';
import { truncate } from '../../queue/truncate.js';
import { selectionForm } from '../actions.js';
import {
  badge,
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
  tabs,
  time,
} from '../components.js';
import { HIDDEN_ERROR, shownError } from '../errors.js';
import { type Content, type Html, markup } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const LISTS = ['all', ...LIST_NAMES];
const PAGE_SIZE = 25;
const PREVIEW_LENGTH = 110;

export function searchPage(visit: Visit): Page {
  // A search of every list is too costly to repeat.
  visit.isLive = false;
  const state = stateOf(visit, 'all');
  const results = siteCards(visit, 'Jobs', async (site) => {
    const { text, cursor } = visit.params;
    const queues = await visit.visible(site, await visit.read(site, 'names', () => site.admin.queues()));
    const exact =
      text && !cursor && state === 'all'
        ? await visit.read(site, ['exact', text, queues], () => exactMatches(site, text.trim(), queues))
        : [];
    return jobList(visit, site, state, { queues }, await visit.visible(site, exact));
  });
  return {
    title: 'Jobs',
    actions: stateTabs(visit, state),
    body: [markup`<div class="card">${filterForm(visit)}</div>`, results],
  };
}

export function stateOf({ params }: Visit, otherwise: string): string {
  return LISTS.find((each) => each === params['state']) ?? otherwise;
}

export function stateTabs(visit: Visit, current: string): Html {
  return tabs(visit, 'state', LISTS, current);
}

/** An id or a unique key needs no scan. A connection may have no keys, and an outage shows in the scan that follows. */
async function exactMatches({ admin }: Site, text: string, queues: readonly string[]): Promise<JobRow[]> {
  const found = ID_PATTERN.test(text) ? (await admin.explain(text)).job : null;
  return (found ? [found] : ((await admin.search({ key: text, queues }).catch(() => null))?.jobs ?? [])).map(
    rowOf,
  );
}

export function filterForm({ params, filterParams }: Visit): Html {
  const { text, name, group, worker, version, metadata, error, signature, cursor: _, ...kept } = params;
  return markup`<details data-key="filter" ${Object.values(filterParams).some(Boolean) && 'open'}><summary>Filter</summary><form class="fields" data-keeps-scroll>${hidden(kept)}${field('Text', 'text', text)}${field('Job name', 'name', name)}
    ${field('Group', 'group', group)}${field('Metadata', 'metadata', metadata, 'key=value')}${field('Error', 'error', error)}
    ${field('Worker', 'worker', worker)}${field('Version', 'version', version)}
    ${signature && field('Error signature', 'signature', signature)}<button>Filter</button></form></details>`;
}

type JobRow = ReturnType<typeof rowOf>;

/** The cache keeps only this much of a job, which may have megabytes. */
function rowOf(job: JobSummary) {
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
    at: job.finishedAt ?? job.runAt ?? job.pushedAt,
    event: job.finishedAt ? 'ended ' : job.runAt ? 'due ' : 'pushed ',
    preview,
  };
}

export async function jobList(
  visit: Visit,
  site: Site,
  state: string,
  scope: JobSearchOptions,
  first: readonly JobRow[] = [],
): Promise<Content> {
  const query = {
    ...visit.filter,
    ...listOptions(state),
    limit: PAGE_SIZE,
    ...scope,
    cursor: visit.params['cursor'],
  };
  const page = await visit.read(site, ['jobs', query], async () => {
    const found = await site.admin.search(query);
    return { ...found, jobs: found.jobs.map(rowOf) };
  });
  const rows = await shownRows(visit, site, [
    ...first,
    ...page.jobs.filter(({ id }) => !first.some((each) => each.id === id)),
  ]);
  const formId = `selection-${visit.sites.indexOf(site)}`;
  const selection = await selectionForm(visit, site, formId, rows);
  const checkbox = ({ id, queue, name }: JobRow): Content =>
    selection &&
    markup`<input type="checkbox" form="${formId}" name="job:${id}" value="${queue}" aria-label="Select ${name} ${id}">`;
  const queueColumn: Column<JobRow> = ['Queue', ({ queue }) => queueLink(site, queue)];
  const list = table(rows, ({ id }) => id, [
    [
      'Job',
      (job) => [
        checkbox(job),
        jobLink(site, job, job.ownId),
        markup`<code class="preview">${job.preview}</code>`,
      ],
      'wide',
    ],
    ...(visit.params['queue'] ? [] : [queueColumn]),
    ['State', (job) => badge(job.state)],
    ['Group', ({ group }) => group ?? UNKNOWN],
    ['Attempts', ({ attempts }) => attempts, 'number'],
    ['When', ({ at, event }) => [event, time(at)], 'number'],
  ]);
  const isCut = page.stoppedAt !== null && page.jobs.length < Number(query.limit);
  const nothing = hasTerms(query)
    ? `Nothing matches among ${formatJobs(page.scanned)}.${state === 'all' ? '' : ` Only ${state} jobs were searched.`}`
    : 'No jobs were found.';
  return [
    rows.length === 0 ? empty(nothing) : [list, selection],
    notes([...page.notes, ...(isCut ? describeStop(page) : [])]),
    nextPage(visit, site, page.cursor, isCut ? 'Search further' : 'Next page'),
  ];
}

/** A job whose error is hidden must not be found by that error. */
async function shownRows(visit: Visit, site: Site, rows: readonly JobRow[]): Promise<JobRow[]> {
  const { error, text } = visit.params;
  const running = rows.filter(({ state }) => state === 'running');
  const read = async (): Promise<string[]> => stalledAmong(site.connection, running, await site.fleet());
  const stalled =
    running.length > 0 ? await visit.read(site, ['stalled', running], read).catch(() => null) : null;
  const shown = rows.map(async (row) => ({
    ...row,
    state: stalled?.includes(row.id) ? 'stalled' : row.state,
    preview: row.hasError ? await shownError(visit, site, row.id, row.preview) : row.preview,
  }));
  return (await Promise.all(shown)).filter(
    ({ id, preview }) => preview !== HIDDEN_ERROR || (!error && id.endsWith(text ?? '')),
  );
}
