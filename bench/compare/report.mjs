// Formats results as rows of text for the terminal.
const GROUPS = {
  enqueue: { label: (key) => `enqueue ${key}`, unit: 'pushes/s', digits: 0 },
  drain: { label: (key) => `drain ${key}`, unit: 'jobs/s', digits: 0 },
  cpuMicrosPerJob: {
    label: (key) => `CPU ${key}`,
    unit: 'CPU s for 10,000 jobs',
    digits: 3,
    factor: 1 / 100,
  },
  rssMb: { label: (key) => `RSS ${key}`, unit: 'RSS MB', digits: 0 },
  latency: { label: (key) => `latency ${key}`, unit: 'ms', digits: 2 },
};

export function figure(value, { digits = 0, factor = 1 } = {}) {
  if (value === null || value === undefined) return '–';
  const options = { maximumFractionDigits: digits, minimumFractionDigits: digits };
  return (value.median * factor).toLocaleString('en', options);
}

/** Median, smallest and largest. */
export function spread(value, digits) {
  if (value === null || value === undefined) return '–';
  digits ??= value.median < 0.1 ? 3 : 2;
  const [median, min, max] = [value.median, value.min, value.max].map((part) => part.toFixed(digits));
  return `${median} (${min}–${max})`;
}

/** A header, then a row for each measurement: ours, request-scoped, each peer, bare, and ratios. */
export function rowsOf(run) {
  const leaves = Object.keys(GROUPS).flatMap((group) =>
    Object.entries(run[group] ?? {}).map(([key, leaf]) => ({ ...GROUPS[group], key, leaf })),
  );
  const peers = [...new Set(leaves.flatMap(({ leaf }) => Object.keys(leaf.peers)))];
  return [
    ['', 'unit', 'ours', 'request-scoped', ...peers, 'bare', '÷ best peer', '÷ bare'],
    ...leaves.map(({ label, unit, key, leaf, ...how }) => [
      label(key),
      unit,
      figure(leaf.ours, how),
      figure(leaf.oursRequestScoped, how),
      ...peers.map((peer) => figure(leaf.peers[peer], how)),
      figure(leaf.bare, how),
      spread(leaf.ratioToBestPeer),
      spread(leaf.ratioToBare),
    ]),
  ];
}

/** Extra CPU µs per job compared with the plain client library, or null if it was not measured. */
export function aboveBareText(run) {
  const above = run.cpuMicrosPerJob?.c100?.aboveBare;
  if ((above?.ours ?? null) === null) return null;
  return `CPU µs a job above bare, c100: ours ${spread(above.ours, 1)}, request-scoped ${spread(above.oursRequestScoped, 1)}`;
}

export const roundsText = (rounds) => (rounds === 1 ? 'one round' : `${rounds} rounds`);

const count = (jobs) => jobs.toLocaleString('en');
const size = (bytes) => (bytes < 1_000 ? `${bytes} B` : `${bytes / 1_000} KB`);

/** A table of each scale that was measured, with its heading; the first row is the head. */
export function scaleTablesOf(scales) {
  if (scales === null || scales === undefined) return [];
  const { payload, processes, backlog } = scales;
  const rate = ({ perSecond }) => [
    figure(perSecond),
    `${count(Math.round(perSecond.min))}–${count(Math.round(perSecond.max))}`,
  ];
  const tables = [];
  if (payload.length > 0) {
    const rows = payload.map((row) => [size(row.bytes), count(row.jobs), ...rate(row)]);
    tables.push({ title: 'Payload', rows: [['payload', 'backlog', 'jobs/s', 'spread'], ...rows] });
  }
  if (processes.length > 0) {
    const rows = processes.map((row) => [String(row.processes), count(row.jobs), ...rate(row)]);
    tables.push({
      title: 'Worker processes that drain one backlog together',
      rows: [['processes', 'backlog', 'jobs/s of all', 'spread'], ...rows],
    });
  }
  if (backlog !== null) {
    const { small, large, ratio, rounds, fillSeconds } = backlog;
    const rows = [small, large].map((row) => [count(row.jobs), ...rate(row)]);
    tables.push({
      title: `Backlog: the first jobs of each; ${roundsText(rounds)}, the larger filled in ${Math.round(fillSeconds)} s`,
      rows: [['jobs that wait', 'jobs/s', 'spread'], ...rows, ['larger ÷ smaller', spread(ratio), '']],
    });
  }
  return tables;
}

/** Rows in columns for a terminal; the first `left` are flush left. */
export function columns(rows, left = 1) {
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  const line = (row) =>
    row.map((cell, n) => (n < left ? cell.padEnd(widths[n]) : cell.padStart(widths[n]))).join('  ');
  return rows.map((row) => line(row).trimEnd()).join('\n');
}
