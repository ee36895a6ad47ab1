import { type FailureSummary, type RetryGroup, retrySummary, runFilterNotes } from '../../api/index.js';
import { formatCount, formatJobs } from '../../internal/format.js';
import { button } from '../actions.js';
import {
  attempt,
  type Column,
  empty,
  nameOf,
  notes,
  queueLink,
  siteCards,
  table,
  tabs,
  time,
} from '../components.js';
import { errorPreview, searchable } from '../errors.js';
import { filterForm } from '../filter-form.js';
import { type Content, markup, type ResolvedContent } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const MAX_ROWS = 50;
/** A change has its queues in its URL, and proxies commonly reject a URL of more than 8 KB. */
const MAX_BULK_QUEUES = 50;

const keyOf = ({ queue, signature }: RetryGroup): string => queue + signature;

export function failuresPage(visit: Visit): Page {
  const { queue } = visit.params;
  visit.isLive = !visit.selectedSites.some((site) => site.scansFailedJobs);
  const isRetrying = visit.params['state'] === 'retrying';
  return {
    title: 'Failures',
    lead: `The jobs${queue ? ` of ${queue}` : ''} that ${isRetrying ? 'wait for a retry' : 'failed permanently'}, by job and error.`,
    actions: tabs(visit, 'state', ['failed', 'retrying'], isRetrying ? 'retrying' : 'failed'),
    body: [
      markup`<div class="card">${filterForm(visit)}</div>`,
      siteCards(visit, 'Errors', (site) => (isRetrying ? retries : errors)(visit, site)),
    ],
  };
}

function columnsOf(visit: Visit, site: Site, state: 'failed' | 'retrying'): Column<RetryGroup>[] {
  const describe = (row: RetryGroup): Content => [
    queueLink(site, row.queue, nameOf(row), { ...visit.filterParams, state, signature: row.signature }),
    errorPreview(visit, site, row.exampleId, row.error),
  ];
  return [
    ['Job and error', describe, 'wide'],
    ['Queue', ({ queue }) => queueLink(site, queue)],
    [state === 'failed' ? 'Jobs' : 'Retrying jobs', ({ count }) => formatCount(count), 'number'],
  ];
}

async function retries(visit: Visit, site: Site): Promise<ResolvedContent> {
  const named = visit.params['queue'];
  const query = { ...visit.filter, queues: await visit.visible(site, named ? [named] : await site.names()) };
  const summary = await visit.read(site, ['retries', query], () => retrySummary(site.connection, query));
  const groups = await searchable(visit, site, summary.groups);
  const list = table(groups.slice(0, MAX_ROWS), keyOf, columnsOf(visit, site, 'retrying'));
  return [
    groups.length === 0 ? empty('No retrying jobs were found.') : list,
    unlisted(groups.length),
    notes(summary.notes),
  ];
}

function unlisted(count: number): Content {
  return (
    count > MAX_ROWS &&
    notes([`${formatCount(count - MAX_ROWS)} rarer errors are not listed. Use the filter to see them.`])
  );
}

/** Retries or deletes what the filter of the current page selects. */
export function bulkButtons(visit: Visit, site: Site, queues: readonly string[]): Content {
  const target = { ...visit.filterParams, queue: queues.slice(0, MAX_BULK_QUEUES).join(',') };
  const isCut = queues.length > MAX_BULK_QUEUES;
  const scope = isCut ? ` in ${MAX_BULK_QUEUES} queues` : '';
  const buttons = [
    button(visit, site, 'retry-failures', target, { label: `Retry all that match${scope}` }),
    button(visit, site, 'delete-failures', target, { label: `Delete all that match${scope}` }),
  ];
  const rest =
    isCut &&
    `${formatCount(queues.length)} queues have such jobs. Those with the most frequent errors come first.`;
  return markup`<div class="note actions" data-key="bulk">${buttons}${rest}</div>`;
}

async function errors(visit: Visit, site: Site): Promise<ResolvedContent> {
  const { filter, filterParams } = visit;
  const named = visit.params['queue'];
  if (named !== undefined) await visit.assertMay('view', site, named);
  const queues =
    named === undefined && site.scansFailedJobs ? await visit.visible(site, await site.names()) : [named];
  const parts: FailureSummary[] = [];
  for (const queue of queues)
    parts.push(
      await visit.read(site, ['failures', queue, filter], () =>
        site.admin.failed.summary({ ...filter, queue }),
      ),
    );
  const all = parts.flatMap((part) => part.groups).sort((a, b) => b.count - a.count);
  const groups = await searchable(visit, site, await visit.visible(site, all));
  const cut = notes(
    parts
      .filter((part) => !part.isComplete)
      .map(({ scanned }) => `This covers ${formatJobs(scanned, 'failed')}, and there are more.`)
      .concat(runFilterNotes(filter)),
  );
  if (groups.length === 0)
    return [empty('No failed jobs were found.'), cut, attempt(visit, () => retries(visit, site))];
  const list = table(groups.slice(0, MAX_ROWS), keyOf, [
    ...columnsOf(visit, site, 'failed'),
    ['First', ({ firstFailedAt }) => time(firstFailedAt), 'number'],
    ['Last', ({ lastFailedAt }) => time(lastFailedAt), 'number'],
    [
      'Actions',
      ({ queue, signature }) =>
        (['retry-failures', 'delete-failures'] as const).map((name) =>
          button(visit, site, name, { ...filterParams, queue, signature }),
        ),
      'controls',
    ],
  ]);
  return [
    list,
    unlisted(groups.length),
    cut,
    bulkButtons(visit, site, [...new Set(groups.map(({ queue }) => queue))]),
  ];
}
