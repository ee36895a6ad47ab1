// Builds docs/performance.md from the saved results and the notes in docs/performance/.
import { figure } from '../report.mjs';
import { libraryName, titleOf } from './titles.mjs';

/** Each column of a backend's table: heading, group and keys in the saved result, and decimal places. */
const COLUMNS = [
  ['Drain 1', 'drain', 'c1'],
  ['Drain 10', 'drain', 'c10'],
  ['Drain 100', 'drain', 'c100'],
  ['Push 1', 'enqueue', 'one'],
  ['Push 100', 'enqueue', 'inFlight100'],
  ['Bulk', 'enqueue', 'bulk'],
  ['Latency', 'latency', ['p50', 'p99'], 1],
  ['CPU', 'cpuMicrosPerJob', 'c100'],
  ['RSS', 'rssMb', 'c100'],
];

/** A Markdown table. Every column but the first is right-aligned. */
function table([head, ...rows]) {
  const rule = head.map((_, n) => (n === 0 ? '---' : '---:'));
  return [head, rule, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function comparison(run) {
  if (run.drain === undefined) return [];
  const { ours, oursRequestScoped, bare } = run.drain.c100;
  // No other library compares with the memory backend, and its baseline is a plain array.
  if (run.backend === 'memory') {
    return [`Drain 100 is ${figure(ours)}, or ${figure(oursRequestScoped)} with a request-scoped provider.`];
  }
  const row = (name, valueOf) => [
    name,
    ...COLUMNS.map(([, group, keys, digits]) =>
      [keys]
        .flat()
        .map((key) => figure(valueOf(run[group]?.[key] ?? {}), { digits }))
        .join('/'),
    ),
  ];
  const peerRow = (peer) =>
    row(`${libraryName(peer)} ${run.versions[peer].split(' ').at(-1)}`, (leaf) => leaf.peers?.[peer]);
  return [
    table([
      ['Library', ...COLUMNS.map(([heading]) => heading)],
      row(`**${libraryName('ours')}**`, (leaf) => leaf.ours),
      ...Object.keys(run.drain.c100.peers).map(peerRow),
      ...(bare ? [row(libraryName('bare'), (leaf) => leaf.bare)] : []),
    ]),
    oursRequestScoped ? `With a request-scoped provider, Drain 100 is ${figure(oursRequestScoped)}.` : '',
  ];
}

function backendSection(run, notes) {
  return [
    `## ${titleOf(run.backend)}`,
    `${run.machine}; ${run.server}.`,
    ...comparison(run),
    notes[run.backend] ?? '',
  ];
}

/** A row for each backend that has saved scaling results, and a column for each size. */
function scalingTable(runs) {
  const count = (value) => value.toLocaleString('en');
  const cellsOf = ({ payload, processes, backlog }) => [
    ...payload.map((row) => [row.bytes < 1_000 ? `${row.bytes} B` : `${row.bytes / 1_000} KB`, row]),
    ...processes.map((row) => [`${row.processes} worker${row.processes === 1 ? '' : 's'}`, row]),
    ...(backlog ? [backlog.small, backlog.large] : []).map((row) => [`${count(row.jobs)} waiting`, row]),
  ];
  const rows = runs.filter((run) => run.scales).map((run) => [run.backend, new Map(cellsOf(run.scales))]);
  const headings = [...new Set(rows.flatMap(([, cells]) => [...cells.keys()]))];
  return table([
    ['Backend', ...headings],
    ...rows.map(([backend, cells]) => [
      titleOf(backend),
      ...headings.map((heading) => figure(cells.get(heading)?.perSecond)),
    ]),
  ]);
}

/** `runs` are the saved results. `notes` maps the name of each `<name>.notes.md` file to its text. */
export function pageOf(runs, notes) {
  return [
    '# Performance',
    '<!-- Built from docs/performance/. See bench/README.md before you edit this page. -->',
    notes.introduction,
    ...runs.flatMap((run) => backendSection(run, notes)),
    '## Payload size, worker processes and backlog',
    notes.scaling,
    scalingTable(runs),
    '## Large backlogs on SQL',
    notes['sql-depth'],
    '## Soak test',
    notes.soak,
  ].join('\n\n');
}
