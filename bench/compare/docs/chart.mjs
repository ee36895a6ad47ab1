// docs/performance/drain.svg: jobs per second by concurrency, with a row for each backend and a column each for jobs removed and kept.
import { figureIn } from '../figures.mjs';
import { comparisons, HEADLINE_BACKENDS } from '../libraries.mjs';

const PANEL = { width: 480, height: 280 };
const COLUMNS = 2;
const MARGIN = 20;
const TITLE = 44;
const PLOT = { left: 18, top: 86, width: 444, height: 160 };
const COLOURS = {
  ours: ['#1d4ed8', '#93c5fd'],
  bullmq: '#ea580c',
  peer: ['#0d9488', '#9333ea'],
};
const CONCURRENCIES = { 'drain.c1': 'concurrency 1', 'drain.c10': '10', 'drain.c100': '100' };
const GROUP = PLOT.width / Object.keys(CONCURRENCIES).length;
const BOTTOM = PLOT.top + PLOT.height;
const HEADING =
  'Jobs per second for one worker: median and range of the rounds (each panel has its own scale)';

const escape = (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
const round = (value) => Math.round(value * 10) / 10;

/** At most four characters, so that the labels of neighbouring bars do not overlap. */
function short(value) {
  if (value < 1_000) return String(Math.round(value));
  const [scaled, unit] = value < 999_500 ? [value / 1_000, 'k'] : [value / 1_000_000, 'M'];
  return `${scaled < 9.95 ? scaled.toFixed(1) : Math.round(scaled)}${unit}`;
}

/** Prefetching setups are left out, because they risk more in a crash. */
function seriesOf(result, keeps) {
  const colours = structuredClone(COLOURS);
  return comparisons[result.backend].libraries
    .filter(
      ({ name, title, isVariant }) =>
        title !== undefined && !isVariant && figureIn(result, 'drain.c100', name) !== null,
    )
    .filter(
      ({ name, against, keepsJobs = false }) => keepsJobs === keeps && ![name, against].includes('prefetch'),
    )
    .map(({ name, title, kind }) => ({
      title,
      colour: title === 'BullMQ' ? COLOURS.bullmq : colours[kind].shift(),
      figures: Object.keys(CONCURRENCIES).map((drain) => figureIn(result, drain, name)),
    }));
}

function legend(series) {
  let [x, y] = [PLOT.left, 38];
  return series.map(({ title, colour }) => {
    // This is an estimate, because the width of a text is unknown until it is drawn.
    const width = 42 + title.length * 6;
    if (x + width > PANEL.width) [x, y] = [PLOT.left, y + 17];
    const entry = `<rect x="${x}" y="${y}" width="11" height="11" fill="${colour}" /><text x="${x + 16}" y="${y + 10}" font-size="12">${escape(title)}</text>`;
    x += width;
    return entry;
  });
}

function bars(series) {
  const highest = Math.max(...series.flatMap(({ figures }) => figures.map((figure) => figure?.max ?? 0)));
  const yOf = (value) => round(BOTTOM - Math.max(1, (value / highest) * PLOT.height));
  const width = Math.min(34, (GROUP - 10) / series.length);
  return series.flatMap(({ colour, figures }, index) =>
    figures.flatMap((figure, n) => {
      if (figure === null) return [];
      const x = PLOT.left + GROUP * n + (GROUP - width * series.length) / 2 + width * index;
      const [middle, top] = [round(x + width / 2), yOf(figure.median)];
      return [
        `<rect x="${round(x + 1)}" y="${top}" width="${round(width - 2)}" height="${round(BOTTOM - top)}" fill="${colour}" />`,
        `<path d="M ${middle} ${yOf(figure.min)} V ${yOf(figure.max)}" stroke="#111827" />`,
        `<text x="${middle}" y="${round(yOf(figure.max) - 4)}" font-size="9" text-anchor="middle">${short(figure.median)}</text>`,
      ];
    }),
  );
}

function panel({ result, keeps }, index) {
  const x = MARGIN + (index % COLUMNS) * PANEL.width;
  const y = TITLE + Math.floor(index / COLUMNS) * PANEL.height;
  const series = seriesOf(result, keeps);
  return [
    `<g transform="translate(${x} ${y})">`,
    `<text x="${PLOT.left}" y="26" font-size="15" font-weight="600">${escape(comparisons[result.backend].title)}, jobs ${keeps ? 'kept' : 'removed'}</text>`,
    ...legend(series),
    ...bars(series),
    `<path d="M ${PLOT.left} ${BOTTOM} H ${PLOT.left + PLOT.width}" stroke="#4b5563" />`,
    ...Object.values(CONCURRENCIES).map(
      (label, n) =>
        `<text x="${round(PLOT.left + GROUP * (n + 0.5))}" y="${BOTTOM + 17}" font-size="12" text-anchor="middle">${label}</text>`,
    ),
    '</g>',
  ];
}

export function chartOf({ whole, kept }) {
  const drained = HEADLINE_BACKENDS.flatMap((backend) => [
    { result: whole.find((result) => result.backend === backend), keeps: false },
    { result: kept.find((result) => result.backend === backend), keeps: true },
  ]).filter(({ result }) => result !== undefined);
  const width = 2 * MARGIN + COLUMNS * PANEL.width;
  const height = TITLE + Math.ceil(drained.length / COLUMNS) * PANEL.height + MARGIN / 2;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="system-ui, sans-serif" role="img" aria-labelledby="title">`,
    `<title id="title">${HEADING}</title>`,
    `<rect width="${width}" height="${height}" fill="#ffffff" />`,
    '<g fill="#111827">',
    `<text x="${MARGIN + PLOT.left}" y="32" font-size="17" font-weight="600">${HEADING}</text>`,
    ...drained.flatMap(panel),
    '</g>',
    '</svg>',
    '',
  ].join('\n');
}
