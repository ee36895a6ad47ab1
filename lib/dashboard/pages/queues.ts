import type { HealthFinding } from '../../api/index.js';
import type { QueueMetrics } from '../../features/monitoring/index.js';
import { formatAge, formatCount, UNKNOWN } from '../../internal/format.js';
import { sparkline } from '../charts.js';
import {
  attempt,
  badge,
  type Column,
  empty,
  hidden,
  queueLink,
  siteCards,
  slicePage,
  table,
} from '../components.js';
import { inputs } from '../fields.js';
import { type Content, markup, type ResolvedContent } from '../html.js';
import type { QueueRow, Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

/** A row with a long name and a busy hour has about 4 KB. */
const PAGE_SIZE = 25;
const COUNTS = [
  ['Ready', 'ready'],
  ['Running', 'reserved'],
  ['Delayed', 'delayed'],
  ['Parked', 'parked'],
  ['Failed', 'failed'],
] as const;
const NAME = { name: 'name', label: 'Queue name', placeholder: 'a part of it' };

export function queuesPage(visit: Visit): Page {
  return {
    title: 'Queues',
    lead: 'The queues that need attention come first, and then the busiest ones.',
    body: siteCards(visit, 'Queues', (site) => queueList(visit, site, visit.params[NAME.name])),
  };
}

/** The counts that the rows have. Only a connection with parked jobs counts those. */
function countsOf(rows: readonly QueueRow[]): (typeof COUNTS)[number][] {
  return COUNTS.filter(([, key]) => key !== 'parked' || rows.some(({ parked }) => parked));
}

/** A plus marks a sum that lacks a part. */
export function formatSum(values: readonly (number | null | undefined)[]): string {
  if (values.length > 0 && values.every((value) => value === null)) return UNKNOWN;
  return (
    formatCount(values.reduce<number>((sum, value) => sum + (value ?? 0), 0)) +
    (values.includes(null) ? '+' : '')
  );
}

/** Tiles that lead to the jobs. A null row stands for a connection that cannot be read. */
export function countTiles(
  rows: readonly (QueueRow | null)[],
  linkTo: (state: string, text: string) => Content,
): Record<string, Content> {
  const tiles = countsOf(rows.filter((row) => row !== null)).map(([title, key]) => [
    title,
    linkTo(title.toLowerCase(), formatSum(rows.map((row) => row && row[key]))),
  ]);
  return Object.fromEntries(tiles);
}

/** One page of the queues whose names have `part`. If there are more, it leads to the page "Queues". */
export async function queueList(visit: Visit, site: Site, part?: string): Promise<ResolvedContent> {
  const history = new Map<string, QueueMetrics>();
  const readHistory = async (): Promise<undefined> => {
    for (const metrics of await site.histories(3_600)) history.set(metrics.queue, metrics);
  };
  const [all, whyNoHistory, levels] = await Promise.all([
    site.rows(),
    attempt(visit, readHistory),
    levelsOf(site),
  ]);
  const visible = await visit.visible(site, all);
  if (visible.length === 0)
    return empty('There are no queues yet. One appears with its first `queue.push()`.');
  const rows = visible.filter(({ queue }) => queue.toLowerCase().includes(part?.toLowerCase() ?? ''));
  const target = { page: 'queues', connection: site.name };
  const page = slicePage(visit, byUrgency(rows, levels, history), PAGE_SIZE, 'queues', {
    ...target,
    name: part,
  });
  const columns = countsOf(rows).map(([title, key]): Column<QueueRow> => [
    title,
    ({ queue, [key]: count = 0 }) =>
      count
        ? queueLink(site, queue, formatCount(count), { state: title.toLowerCase() })
        : markup`<span class="quiet">${formatCount(count)}</span>`,
    'number',
  ]);
  const badgeOf = ({ queue, paused }: QueueRow): Content => {
    const state = paused ? 'paused' : levels.get(queue);
    return state && badge(state);
  };
  const list = table(page.items, ({ queue }) => queue, [
    ['Queue', (row) => [queueLink(site, row.queue), ' ', badgeOf(row)]],
    ...columns,
    ['Oldest wait', ({ oldestReadySeconds }) => formatAge(oldestReadySeconds), 'number'],
    ['Last hour', ({ queue }) => sparkline(history.get(queue)), 'number'],
  ]);
  return [
    (visible.length > PAGE_SIZE || part !== undefined) &&
      markup`<form class="fields" data-key="find">${hidden(target)}${inputs([NAME], { name: part })}<button>Find</button></form>`,
    rows.length === 0 ? empty('No queue has such a name.') : list,
    page.links,
    whyNoHistory,
  ];
}

type Levels = ReadonlyMap<string | undefined, HealthFinding['level']>;

/** Returns the worst level of each queue that has a problem or a warning. The card of the findings shows an outage. */
async function levelsOf(site: Site): Promise<Levels> {
  const findings = await site.findings().then(
    (each) => each.findings,
    (): HealthFinding[] => [],
  );
  const worstLast = ['warning', 'problem'].flatMap((wanted) =>
    findings.filter(({ level }) => level === wanted),
  );
  return new Map(worstLast.map(({ queue, level }) => [queue, level]));
}

function byUrgency(
  rows: readonly QueueRow[],
  levels: Levels,
  history: ReadonlyMap<string, QueueMetrics>,
): QueueRow[] {
  const ranked = rows.map((row) => {
    const { queue, ready, reserved, delayed, failed, parked = 0, paused } = row;
    // Failed jobs may be months old, so they make a queue urgent only through a finding.
    const signs = [paused, levels.has(queue), levels.get(queue) === 'problem'];
    // Recent attempts count too, or a fast queue would change its place whenever it is empty for a moment.
    const work = (history.get(queue)?.points.slice(-5) ?? []).reduce(
      (sum, point) => sum + point.succeeded + point.failed + point.retried,
      ready + Number(reserved),
    );
    return { row, urgency: signs.lastIndexOf(true), work, rest: Number(delayed) + Number(failed) + parked };
  });
  return ranked
    .sort((a, b) => b.urgency - a.urgency || b.work - a.work || b.rest - a.rest)
    .map(({ row }) => row);
}
