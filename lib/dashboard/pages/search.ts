import {
  countLists,
  hasTerms,
  type JobFilter,
  LIST_NAMES,
  type ListCounts,
  listOptions,
  matches,
  stalledAmong,
  sumOfCounts,
  UNCOUNTED,
} from '../../api/index.js';
import { ID_PATTERN, type QueueCounts } from '../../contract/index.js';
import { DeadlineExceeded } from '../../internal/deadline.js';
import { formatCount, formatJobs, formatMs, UNKNOWN } from '../../internal/format.js';
import { selectionForm } from '../actions.js';
import {
  attempt,
  badge,
  type Column,
  empty,
  jobLink,
  link,
  nextPage,
  notes,
  queueLink,
  siteCards,
  table,
  tabs,
  time,
} from '../components.js';
import { HIDDEN_ERROR, shownError } from '../errors.js';
import { filterForm } from '../filter-form.js';
import { type Content, type Html, markup } from '../html.js';
import {
  isCut,
  isFiltered,
  type JobQuery,
  type JobRow,
  type JobRows,
  newestRows,
  rowOf,
  storedRows,
} from '../job-rows.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const LISTS = ['all', ...LIST_NAMES];
/** Their oldest jobs matter too, such as one that hangs. */
const QUEUED_LISTS = new Set(['ready', 'running', 'delayed']);
const PAGE_SIZE = 25;

export async function searchPage(visit: Visit): Promise<Page> {
  const state = stateOf(visit);
  const { text, cursor } = visit.params;
  const looksUp = text !== undefined && !cursor && state === 'all';
  // The look-up of an id or a key can search every queue.
  if (looksUp) visit.isLive = false;
  const queuesOf = async (site: Site): Promise<string[]> =>
    visit.visible(site, await site.cached('names', () => site.admin.queues(), { allowsStale: false }));
  const actions = stateTabs(visit, state, visit.selectedSites, queuesOf);
  const listOf = async (site: Site): Promise<Html> => {
    // A broker does not count the failed jobs that are being read.
    if (site.scansFailedJobs) await actions;
    const queues = await queuesOf(site);
    const rest = { ...visit.filter, text: undefined, queues };
    const exact = looksUp
      ? await visit.read(site, ['exact', text, rest], () => exactMatches(site, text, rest))
      : [];
    return jobList(visit, site, state, { queues }, await visit.visible(site, exact));
  };
  const lists = new Map(visit.selectedSites.map((site) => [site, attempt(visit, () => listOf(site))]));
  await Promise.all(lists.values());
  return {
    title: 'Jobs',
    actions,
    body: [
      markup`<div class="card">${filterForm(visit)}</div>`,
      siteCards(visit, 'Jobs', async (site) => lists.get(site)),
    ],
  };
}

export function stateOf({ params }: Visit): string {
  return LISTS.find((each) => each === params['state']) ?? 'all';
}

/** Never rejects. The tabs have no counts while a filter is set, because those would not be the numbers of its matches. */
export async function stateTabs(
  visit: Visit,
  current: string,
  sites: readonly Site[],
  queuesOf: (site: Site) => Promise<string[]> | string[],
): Promise<Html> {
  if (Object.values(visit.filterParams).some(Boolean)) return tabs(visit, 'state', LISTS, current);
  const read = async (site: Site): Promise<ListCounts> => {
    const queues = await queuesOf(site);
    const countsOf = (queue: string): Promise<QueueCounts> =>
      site.cached(['counts', queue], () => site.queue.counts(queue), { allowsStale: false });
    return visit.read(site, ['tabs', queues], () => countLists(site.connection, queues, countsOf));
  };
  const all = await Promise.all(sites.map((site) => read(site).catch((): ListCounts => ({}))));
  return tabs(visit, 'state', LISTS, current, (list) => {
    const { count, isExact } = sumOfCounts(all.map((counts) => counts[list] ?? UNCOUNTED));
    if (count === 0 && !isExact) return markup` <span class="count" title="Not counted">${UNKNOWN}</span>`;
    return markup` <span class="count">${formatCount(count)}${!isExact && '+'}</span>`;
  });
}

/** An id or a unique key needs no scan. A connection may have no keys, and an outage shows in the scan that follows. */
async function exactMatches({ admin }: Site, text: string, rest: JobFilter): Promise<JobRow[]> {
  const found = ID_PATTERN.test(text) ? (await admin.explain(text)).job : null;
  // An id also finds a job whose queue is not known.
  if (found)
    return matches(found, { ...rest, queues: undefined }, { keyHash: () => null }) ? [rowOf(found)] : [];
  return (await admin.search({ ...rest, key: text }).catch(() => null))?.jobs.map(rowOf) ?? [];
}

/** It decides whether the page is live, so the page must wait for it. */
export async function jobList(
  visit: Visit,
  site: Site,
  state: string,
  scope: { readonly queues: readonly string[]; readonly limit?: number },
  first: readonly JobRow[] = [],
): Promise<Html> {
  const query = {
    ...visit.filter,
    ...listOptions(state),
    limit: PAGE_SIZE,
    ...scope,
    cursor: visit.params['cursor'],
  };
  const page = await readRows(visit, site, state, query);
  const rows = await shownRows(visit, site, [
    ...first,
    ...page.jobs.filter(({ id }) => !first.some((each) => each.id === id)),
  ]);
  const formId = `selection-${visit.sites.indexOf(site)}`;
  const selection = await selectionForm(visit, site, formId, rows);
  const list = jobTable(visit, site, rows, selection ? formId : null);
  const offersStoredOrder =
    page.hasGaps || (page.order === 'newest' && page.cursor !== null && QUEUED_LISTS.has(state));
  const storedOrder = { ...visit.params, connection: site.name, order: 'stored', cursor: undefined };
  const nothing = hasTerms(query)
    ? `Nothing matches among ${formatJobs(page.scanned)}.${state === 'all' ? '' : ` Only ${state} jobs were searched.`}`
    : 'No jobs were found.';
  const parts: Content = [
    rows.length === 0 ? empty(nothing) : [list, selection],
    notes(page.notes),
    offersStoredOrder &&
      markup`<p class="note">${link(storedOrder, 'List every job, from the front of each queue →')}</p>`,
    nextPage(visit, site, page.cursor, isCut(page, query) ? 'Search further' : 'Next page', {
      order: page.order,
    }),
  ];
  return markup`${parts}`;
}

/** With `formId`, each row has a checkbox of that form. */
function jobTable(visit: Visit, site: Site, rows: readonly JobRow[], formId: string | null): Html {
  const checkbox = ({ id, queue, name, state }: JobRow): Content =>
    formId &&
    markup`<input type="checkbox" form="${formId}" name="job:${id}" value="${queue}" data-state="${state}" aria-label="Select ${name} ${id}">`;
  const queueColumn: Column<JobRow> = ['Queue', ({ queue }) => queueLink(site, queue)];
  return table(rows, ({ id }) => id, [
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
    ['Duration', durationOf, 'number'],
    [
      'When',
      ({ at, event, runAt }) => [
        event,
        time(at),
        runAt && markup`<div class="quiet">due ${time(runAt)}</div>`,
      ],
      'number',
    ],
  ]);
}

async function readRows(visit: Visit, site: Site, state: string, query: JobQuery): Promise<JobRows> {
  const isStored = visit.params['order'] === 'stored';
  const sparesDeadLetters = state === 'all' && !isStored && !isFiltered(query);
  if (site.scansFailedJobs && query.states?.includes('failed') && !sparesDeadLetters) visit.isLive = false;
  const load = (): Promise<JobRows> =>
    isStored ? storedRows(site, query) : newestRows(site, query, { sparesDeadLetters });
  try {
    const page = await site.cached(['jobs', isStored, query], load, {
      allowsStale: visit.isLive && !isFiltered(query),
    });
    if (page.isCostly) visit.isLive = false;
    return page;
  } catch (error) {
    if (isFiltered(query) && error instanceof DeadlineExceeded) visit.isLive = false;
    throw error;
  }
}

function durationOf({ state, durationMs = null }: JobRow): string {
  // Nobody knows when a stalled job stopped.
  if (durationMs === null || state === 'stalled') return UNKNOWN;
  return state === 'running' ? `${formatMs(durationMs)} so far` : formatMs(durationMs);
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
