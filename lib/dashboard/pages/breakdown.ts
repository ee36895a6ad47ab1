import {
  type Breakdown,
  type Dimension,
  DIMENSIONS,
  restOf,
  type RunTotals,
} from '../../features/monitoring/index.js';
import { formatAge, formatCount, formatMs } from '../../internal/format.js';
import { REDACTED } from '../../jobs/index.js';
import { truncateText } from '../../queue/truncate.js';
import { chosenRange, RANGES } from '../charts.js';
import { card, notes, queueLink, table, tabs } from '../components.js';
import { type Content, type Html, markup } from '../html.js';
import type { Visit } from '../visit.js';

/** While the card shows every dimension, each has this many values. */
const PREVIEWED_VALUES = 5;
const MAX_VALUE_LENGTH = 80;

/** Each dimension is named like the parameter that filters the jobs by it. */
const LABELS: Readonly<Record<Dimension, { readonly title: string; readonly rest: string }>> = {
  name: { title: 'Job', rest: 'Other jobs' },
  group: { title: 'Group', rest: 'Other or no group' },
  worker: { title: 'Worker', rest: 'Other workers' },
  version: { title: 'Version', rest: 'Other or no version' },
};

/** The row without a value has all the runs that are in no other row. */
type Row = RunTotals & { readonly value: string | null };

function hasCounts(totals: RunTotals): boolean {
  return totals.runs + totals.failed + totals.retried > 0;
}

/** Never rejects. Without a breakdown there is no card, and the card of the history says why. */
export async function breakdownCard(visit: Visit, queue: string): Promise<Html | null> {
  const { site, params } = visit;
  const [, seconds] = chosenRange(visit, await site.histories(RANGES.hour, queue).catch(() => []));
  const [metrics] = await site.histories(seconds, queue).catch(() => []);
  const breakdown = metrics?.breakdown;
  if (breakdown === undefined || !hasCounts(breakdown.total)) return null;
  const maySeeWorkers = await visit.may('view', site, null);
  const dimensions = DIMENSIONS.filter(
    (each) => breakdown[each].length > 0 && (each !== 'worker' || maySeeWorkers),
  );
  const chosen = dimensions.find((each) => each === params['by']);
  const tables = (chosen ? [chosen] : dimensions).map((dimension) => {
    const rows = rowsOf(breakdown, dimension, chosen ? Infinity : PREVIEWED_VALUES);
    return markup`<div data-key="${dimension}">${dimensionTable(visit, queue, dimension, rows)}</div>`;
  });
  const scope = `These are the runs of about the last ${formatAge(seconds)}, the range of the history. A link lists the jobs that are stored now, so their number can differ.`;
  return card(
    'Breakdown',
    [markup`<div class="breakdown">${tables}</div>`, notes([scope])],
    tabs(visit, 'by', ['all', ...dimensions], chosen ?? 'all'),
  );
}

/** A breakdown begins with the values that have the largest share of any count, so a slow or failing one is not cut off. */
function rowsOf(breakdown: Breakdown, dimension: Dimension, most: number): Row[] {
  const rows = breakdown[dimension].slice(0, most).sort((a, b) => b.failed - a.failed || b.runs - a.runs);
  const rest = restOf(breakdown.total, rows);
  return hasCounts(rest) ? [...rows, { ...rest, value: null }] : rows;
}

function dimensionTable(
  { site, params }: Visit,
  queue: string,
  dimension: Dimension,
  rows: readonly Row[],
): Html {
  const { title, rest } = LABELS[dimension];
  const { range, by } = params;
  // A redacted name can stand for many groups, and no job is stored under it.
  const jobsLink = ({ value }: Row, text: string, state: string): Content =>
    !value || value.includes(REDACTED)
      ? text
      : queueLink(site, queue, text, { state, [dimension]: value, range, by });
  const nameOf = (row: Row): Content =>
    row.value === null
      ? markup`<span class="quiet">${rest}</span>`
      : jobsLink(row, truncateText(row.value, MAX_VALUE_LENGTH), 'all');
  return table(rows, ({ value }) => `${dimension}:${value ?? ''}`, [
    [title, nameOf],
    ['Runs', ({ runs }) => formatCount(runs), 'number'],
    ['Retried', ({ retried }) => formatCount(retried), 'number'],
    ['Failed', (row) => (row.failed > 0 ? jobsLink(row, formatCount(row.failed), 'failed') : '0'), 'number'],
    ['Mean time', ({ runs, runMs }) => formatMs(runs > 0 ? runMs / runs : null), 'number'],
  ]);
}
