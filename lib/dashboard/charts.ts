import type { BatchNode } from '../features/batches/index.js';
import type { MetricsPoint, QueueMetrics } from '../features/monitoring/index.js';
import { formatCount, formatJobs, UNKNOWN } from '../internal/format.js';
import { jobParams, time, toneOf } from './components.js';
import { type Content, href, type Html, markup } from './html.js';
import type { Site } from './site.js';

/** A null leaves a gap. The series of a chart differ by their dashes too. */
type Series = Readonly<Record<string, (point: MetricsPoint) => number | null | undefined>>;

/** Each value takes one unit of the width, and the height is 100. A lone value is drawn as a dot. */
function pathOf(values: readonly (number | null)[], max: number): string {
  const steps = values.map((value, x) =>
    value === null
      ? ''
      : `${(values[x - 1] ?? null) === null ? 'M' : 'L'}${x + 0.5} ${Math.round(100 - (100 * value) / max)}${(values[x + 1] ?? null) === null ? 'h.4' : ''}`,
  );
  return steps.join('');
}

/** Leaves out the time before monitoring began, and the current minute. Most of it is not reported yet, which would look like a drop. */
function reported({
  points: all,
  total,
  stepSeconds,
  monitoredSince,
}: QueueMetrics): Pick<QueueMetrics, 'points' | 'total'> {
  const first = all.findIndex(
    ({ from, runMs }) =>
      runMs !== null || Number(from) + stepSeconds * 1_000 > (monitoredSince?.getTime() ?? Infinity),
  );
  const points = first < 0 ? [] : all.slice(first);
  const whole = points.slice(0, -1);
  return { total, points: stepSeconds === 60 && whole.some(({ runMs }) => runMs !== null) ? whole : points };
}

export function sparkline(metrics: QueueMetrics): Content {
  const { points, total } = reported(metrics);
  if (points.length === 0) return UNKNOWN;
  const values = points.map(({ succeeded, failed }) => succeeded + failed);
  const path = pathOf(values, Math.max(1, ...values));
  const label = `${formatJobs(total.succeeded)} succeeded and ${formatCount(total.failed)} failed in the last hour`;
  return markup`<svg class="sparkline" role="img" viewBox="0 0 ${values.length} 100" preserveAspectRatio="none">
    <title>${label}</title><path class="area" d="${path}V100H.5Z"/><path class="line" d="${path}"/></svg>`;
}

export function chart(
  title: string,
  metrics: QueueMetrics,
  series: Series,
  format: (value: number | null) => string,
  tone = '',
): Html {
  const { points, total } = reported(metrics);
  const lines = Object.values(series).map((valueOf) => points.map((point) => valueOf(point) ?? null));
  const highest = Math.max(2, ...lines.flat().map(Number));
  const unit = 2 * 10 ** Math.floor(Math.log10(highest / 2));
  const max = Math.ceil(highest / unit) * unit;
  const describe = (point: MetricsPoint): string[] =>
    Object.entries(series).map(([name, valueOf]) => `${name} ${format(valueOf(point) ?? null)}`);
  const tips = points.map(
    (point, x) =>
      markup`<rect x="${x}" width="1" height="100"><title>${point.from.toISOString()}: ${describe(point).join(', ')}</title></rect>`,
  );
  const [first = []] = lines;
  return markup`<figure class="chart ${tone}">
    <figcaption><strong>${title}</strong>${describe(total).map((text, index) => markup`<span class="series-${index}">${text}</span>`)}</figcaption>
    <div class="y-axis"><span>${format(max)}</span><span>${format(max / 2)}</span><span>0</span></div>
    <svg role="img" aria-label="${title}: ${describe(total).join(', ')}" viewBox="0 0 ${points.length} 100" preserveAspectRatio="none">
      <path class="grid" d="M0 0H${points.length}M0 50H${points.length}M0 100H${points.length}"/>
      <path class="area" d="${!first.includes(null) && `${pathOf(first, max)}V100H.5Z`}"/>
      ${lines.map((values, index) => markup`<path class="line series-${index}" d="${pathOf(values, max)}"/>`)}${tips}
    </svg>
    <div class="x-axis">${time(points[0]?.from)}<span>now</span></div>
  </figure>`;
}

const NODE = { width: 168, height: 52, stepX: 224, stepY: 68, characters: 18 };

/** Draws each node to the right of its dependencies, which come before it in the list. */
export function flowGraph(site: Site, nodes: readonly BatchNode[]): Html {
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
    return { x: 2 + column * NODE.stepX, y: 8 + (row + (rows - (sizes[column] ?? 0)) / 2) * NODE.stepY };
  };
  const edges = nodes.flatMap(({ name, after, waitsFor }) =>
    after.map((each) => {
      const [from, to] = [placeOf(each), placeOf(name)];
      const [x, y, endY] = [from.x + NODE.width, from.y + NODE.height / 2, to.y + NODE.height / 2];
      // A long edge bends only in its last gap.
      const bend = to.x - NODE.stepX + NODE.width;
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
    <svg width="${(sizes.length - 1) * NODE.stepX + NODE.width + 4}" height="${rows * NODE.stepY}">${edges}${boxes}</svg></div>`;
}
