import type { ExplainedNode } from '../api/index.js';
import { type MetricsPoint, type QueueMetrics, RECENT_MS } from '../features/monitoring/index.js';
import { formatAge, formatCount, formatJobs, formatMs, formatWhen, UNKNOWN } from '../internal/format.js';
import { attempt, card, empty, jobParams, tabs, time, toneOf } from './components.js';
import { type Content, href, type Html, markup } from './html.js';
import type { Site } from './site.js';
import type { Visit } from './visit.js';

export const RANGES = { minutes: RECENT_MS / 1_000, hour: 3_600, day: 86_400, week: 604_800 };
/** With fewer periods, the first one would fill the chart. */
const MIN_POINTS = 19;

/** A null leaves a gap. The series of a chart differ by their dashes too. */
type Series = Readonly<Record<string, (point: MetricsPoint) => number | null | undefined>>;

/** The history of one queue, or else of all. It opens with the last minutes, unless there is much more to see. */
export async function historyCard(
  visit: Visit,
  queue: string | undefined,
  draw: (histories: QueueMetrics[]) => Content,
): Promise<Html | null> {
  const read = async (seconds: number): Promise<QueueMetrics[]> => {
    const ofSite = async (site: Site) => visit.visible(site, await site.histories(seconds, queue));
    if (queue) return ofSite(visit.site);
    // The list of each connection says why it has no history.
    return (await Promise.all(visit.selectedSites.map((site) => ofSite(site).catch(() => [])))).flat();
  };
  const hour = await read(RANGES.hour).catch(() => []);
  if (!queue && hour.length === 0) return null;
  const ranges = Object.entries(RANGES).slice(0, queue ? undefined : 2);
  const [range, seconds] = chosenRange(visit, hour, ranges);
  const body = attempt(visit, async () => {
    const histories = await read(seconds);
    return histories.some(({ monitoredSince, total }) => monitoredSince ?? total.runMs)
      ? markup`<div class="charts">${draw(histories)}</div>`
      : empty('There is no history until a worker has run with monitoring on.');
  });
  return card(
    'History',
    body,
    tabs(
      visit,
      'range',
      ranges.map(([name]) => name),
      range,
    ),
  );
}

/** Each value takes one unit of the width, and the height is 100. Values that are further apart than `reach` are not joined. */
function pathOf(values: readonly (number | null)[], max: number, reach = 1): string {
  const segments = values.map((value, x) => {
    const isJoined = values.slice(Math.max(0, x - reach), x).some((each) => each !== null);
    return value === null
      ? ''
      : `${isJoined ? 'L' : 'M'}${x + 0.5} ${Math.round(100 - (100 * value) / max)}${isJoined ? '' : 'h.2'}`;
  });
  return segments.join('');
}

/** Leaves out most of the time before monitoring began. */
function shownPoints({ points, monitoredSince }: QueueMetrics): readonly MetricsPoint[] {
  const first = points.findIndex(
    ({ from, runMs }) => runMs !== null || (monitoredSince && from > monitoredSince),
  );
  return first < 0 ? points.slice(-MIN_POINTS) : points.slice(Math.min(first, points.length - MIN_POINTS));
}

function barsOf(values: readonly number[], max: number): string {
  return values
    .map((value, x) => (value > 0 ? `M${x + 0.1} 100v-${Math.ceil((100 * value) / max)}h.8V100Z` : ''))
    .join('');
}

export function sparkline(metrics: QueueMetrics | undefined): Content {
  if (!metrics?.total.runMs) return UNKNOWN;
  const { total } = metrics;
  const points = shownPoints(metrics);
  const failures = points.map(({ failed, retried }) => failed + retried);
  const all = points.map(({ succeeded, failed, retried }) => succeeded + failed + retried);
  const label = `${formatJobs(total.succeeded)} succeeded and ${formatCount(total.failed + total.retried)} attempts failed in the last hour`;
  return markup`<svg class="sparkline" role="img" viewBox="0 0 ${all.length} 100" preserveAspectRatio="none"><title>${label}</title>
    <path class="grid" d="M0 100H${all.length}"/><path class="bars" d="${barsOf(all, Math.max(...all))}"/><path class="bars bad" d="${barsOf(failures, Math.max(...all))}"/></svg>`;
}

/** Stacks the outcomes of one or more queues. */
export function outcomeChart(histories: readonly QueueMetrics[]): Html {
  const longest = histories.reduce((a, b) => (shownPoints(b).length > shownPoints(a).length ? b : a));
  const byTime = histories.map(({ points }) => new Map(points.map((point) => [Number(point.from), point])));
  const sum =
    (key: 'succeeded' | 'retried' | 'failed') =>
    (point: MetricsPoint): number =>
      histories.reduce(
        (count, { total }, index) =>
          count + ((point === longest.total ? total : byTime[index]?.get(Number(point.from)))?.[key] ?? 0),
        0,
      );
  const series = { succeeded: sum('succeeded'), retried: sum('retried'), failed: sum('failed') };
  return chart(`Attempts per ${formatAge(longest.stepSeconds)}`, longest, series, 'stacked');
}

/** Returns a round number of at least `highest`, whose half is round too. A time is round in the unit in which it is shown. */
function topOfAxis(highest: number, isTime: boolean): number {
  const unit = (isTime && [86_400_000, 3_600_000, 60_000].find((each) => highest > 2 * each)) || 1;
  const increment = unit * Math.max(2, 10 ** Math.floor(Math.log10(highest / unit)));
  return Math.ceil(highest / increment) * increment;
}

export function chart(
  title: string,
  metrics: QueueMetrics,
  series: Series,
  kind: 'stacked' | 'counts' | 'times',
): Html {
  const { total, stepSeconds } = metrics;
  const points = shownPoints(metrics);
  const format = kind === 'times' ? formatMs : formatCount;
  const lines = Object.values(series).map((valueOf) => points.map((point) => valueOf(point) ?? null));
  const stacks = lines.map((_, index) =>
    points.map((__, x) => lines.slice(index).reduce((sum, line) => sum + Number(line[x]), 0)),
  );
  const max = topOfAxis(
    Math.max(2, ...(kind === 'stacked' ? stacks : lines).flat().map(Number)),
    kind === 'times',
  );
  const paths =
    kind === 'stacked'
      ? stacks.map((values, index) => markup`<path class="bars series-${index}" d="${barsOf(values, max)}"/>`)
      : lines.map(
          (values, index) =>
            markup`<path class="line series-${index}" d="${pathOf(values, max, Math.ceil(60 / stepSeconds))}"/>`,
        );
  const describe = (point: MetricsPoint): string[] =>
    Object.entries(series).map(([name, valueOf]) => `${name} ${format(valueOf(point) ?? null)}`);
  const tips = points.map(
    (point, x) =>
      markup`<rect x="${x}" width="1" height="100"><title>${formatWhen(point.from)}: ${describe(point).join(', ')}</title></rect>`,
  );
  return markup`<figure class="chart ${kind}">
    <figcaption><strong>${title}</strong>${kind === 'stacked' && 'In total:'}${describe(total).map((text, index) => markup`<span class="series-${index}">${text}</span>`)}</figcaption>
    <div class="y-axis"><span>${format(max)}</span><span>${format(max / 2)}</span><span>0</span></div>
    <svg role="img" aria-label="${title}: ${describe(total).join(', ')}" viewBox="0 0 ${points.length} 100" preserveAspectRatio="none">
      <path class="grid" d="M0 0H${points.length}M0 50H${points.length}M0 100H${points.length}"/>${paths}${tips}
    </svg>
    <div class="x-axis">${time(points[0]?.from)}<span>now</span></div>
  </figure>`;
}

const NODE = { width: 168, height: 52, pitchX: 224, pitchY: 68, characters: 18 };

/** Draws each node to the right of its dependencies, which come before it in the list. */
export function flowGraph(site: Site, nodes: readonly ExplainedNode[]): Html {
  const sizes: number[] = [];
  const cells = new Map<string, { readonly column: number; readonly row: number }>();
  for (const { name, after } of nodes) {
    const column = Math.max(-1, ...after.map((each) => cells.get(each)?.column ?? -1)) + 1;
    cells.set(name, { column, row: sizes[column] ?? 0 });
    sizes[column] = (sizes[column] ?? 0) + 1;
  }
  const rows = Math.max(...sizes);
  const placeOf = (name: string) => {
    const { column = 0, row = 0 } = cells.get(name) ?? {};
    return { x: 2 + column * NODE.pitchX, y: 8 + (row + (rows - (sizes[column] ?? 0)) / 2) * NODE.pitchY };
  };
  const edges = nodes.flatMap(({ name, after, waitsFor }) =>
    after.map((each) => {
      const [from, to] = [placeOf(each), placeOf(name)];
      const [x, y, endY] = [from.x + NODE.width, from.y + NODE.height / 2, to.y + NODE.height / 2];
      // A long edge bends only in its last gap.
      const bend = to.x - NODE.pitchX + NODE.width;
      return markup`<path class="edge ${waitsFor.includes(each) && 'open'}" d="M${x} ${y}H${bend}C${bend + 32} ${y} ${to.x - 32} ${endY} ${to.x} ${endY}"/>`;
    }),
  );
  const boxes = nodes.map(({ name, state, id, queue }): Content => {
    const [{ x, y }, { tone, symbol }] = [placeOf(name), toneOf(state)];
    const label = name.length > NODE.characters ? `${name.slice(0, NODE.characters - 1)}…` : name;
    const box = markup`<g class="node ${tone}" transform="translate(${x} ${y})"><title>${name}</title>
      <rect width="${NODE.width}" height="${NODE.height}" rx="8"/><text x="12" y="22">${label}</text>
      <text class="state" x="12" y="40">${symbol} ${state}</text></g>`;
    return id === null
      ? box
      : markup`<a href="${href(jobParams(site, { id, queue }))}" aria-label="${name} ${state}">${box}</a>`;
  });
  return markup`<div class="graph" tabindex="0" role="group" aria-label="The graph of the flow">
    <svg width="${(sizes.length - 1) * NODE.pitchX + NODE.width + 4}" height="${rows * NODE.pitchY}">${edges}${boxes}</svg></div>`;
}

/** Returns the range that the URL names. The default is the last hour, unless only its last minutes have runs. */
export function chosenRange(
  visit: Visit,
  hour: readonly QueueMetrics[],
  ranges = Object.entries(RANGES),
): [name: string, seconds: number] {
  const hasOlder = hour.some(({ points }) =>
    points.slice(0, -RANGES.minutes / 60).some(({ runMs }) => runMs),
  );
  return (
    ranges.find(([name]) => name === visit.params['range']) ??
    (hasOlder ? ['hour', RANGES.hour] : ['minutes', RANGES.minutes])
  );
}
