// docs/performance/drain.svg: jobs per second by concurrency, with one panel for each backend.
import { libraryName, titleOf } from './titles.mjs';

const PANEL = { width: 480, height: 280 };
const COLUMNS = 2;
const MARGIN = 20;
const TITLE = 44;
const PLOT = { left: 18, top: 72, width: 444, height: 168 };
const COLOURS = { ours: '#1d4ed8', bare: '#9ca3af', peers: ['#ea580c', '#0d9488', '#9333ea', '#ca8a04'] };
const CONCURRENCIES = { c1: 'concurrency 1', c10: '10', c100: '100' };
const GROUP = PLOT.width / Object.keys(CONCURRENCIES).length;
const BOTTOM = PLOT.top + PLOT.height;
const HEADING = 'Jobs processed per second by one worker (higher is better; each panel has its own scale)';

const escape = (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
const round = (value) => Math.round(value * 10) / 10;

/** At most four characters, so that the labels of neighbouring bars do not overlap. */
function short(value) {
  if (value < 1_000) return String(Math.round(value));
  const [scaled, unit] = value < 999_500 ? [value / 1_000, 'k'] : [value / 1_000_000, 'M'];
  return `${scaled < 9.95 ? scaled.toFixed(1) : Math.round(scaled)}${unit}`;
}

function seriesOf({ drain }) {
  const leaves = Object.keys(CONCURRENCIES).map((name) => drain[name] ?? null);
  const peers = [...new Set(leaves.flatMap((leaf) => Object.keys(leaf?.peers ?? {})))];
  const series = (name, colour, of) => ({
    name,
    colour,
    values: leaves.map((leaf) => (leaf === null ? null : (of(leaf)?.median ?? null))),
  });
  return [
    series('ours', COLOURS.ours, (leaf) => leaf.ours),
    ...peers.map((peer, n) =>
      series(peer, COLOURS.peers[n % COLOURS.peers.length], (leaf) => leaf.peers[peer]),
    ),
    series('bare', COLOURS.bare, (leaf) => leaf.bare),
  ].filter(({ values }) => values.some((value) => value !== null));
}

function legend(series) {
  let x = PLOT.left;
  return series.map(({ name, colour }) => {
    const entry = `<rect x="${x}" y="38" width="11" height="11" fill="${colour}" /><text x="${x + 16}" y="48" font-size="12">${escape(libraryName(name))}</text>`;
    // An estimate: the width of a text is unknown until it is drawn.
    x += 16 + libraryName(name).length * 6 + 20;
    return entry;
  });
}

function bars(series) {
  const highest = Math.max(...series.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const width = Math.min(34, (GROUP - 16) / series.length);
  return series.flatMap(({ name, colour, values }, index) =>
    values.flatMap((value, n) => {
      if (value === null) return [];
      const height = Math.max(1, (value / highest) * PLOT.height);
      const x = PLOT.left + GROUP * n + (GROUP - width * series.length) / 2 + width * index;
      const top = round(BOTTOM - height);
      const weight = name === 'ours' ? ' font-weight="700"' : '';
      return [
        `<rect x="${round(x + 1)}" y="${top}" width="${round(width - 2)}" height="${round(height)}" fill="${colour}" />`,
        `<text x="${round(x + width / 2)}" y="${round(top - 4)}" font-size="10" text-anchor="middle"${weight}>${short(value)}</text>`,
      ];
    }),
  );
}

function panel(run, index) {
  const x = MARGIN + (index % COLUMNS) * PANEL.width;
  const y = TITLE + Math.floor(index / COLUMNS) * PANEL.height;
  const series = seriesOf(run);
  return [
    `<g transform="translate(${x} ${y})">`,
    `<text x="${PLOT.left}" y="26" font-size="15" font-weight="600">${escape(titleOf(run.backend))}</text>`,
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

/** Draws the runs that measured a drain. */
export function chartOf(runs) {
  const drained = runs.filter(({ drain }) => drain !== undefined);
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
