// docs/performance.md of what is kept of each backend.
import { judgeTargets } from '../judge-targets.mjs';
import { aboveBareText, roundsText, rowsOf, scaleTablesOf, spread } from '../report.mjs';
import { targets } from '../targets.mjs';
import { titleOf } from './titles.mjs';

const HEAD = `# Performance

Made by \`npm run bench -- <backend> --write-docs\`, and with \`--only=scales\` for the tables by size. Only the notes
below each table of targets are written by hand. Their shares of time are of \`KINETIS_BENCH_PROFILE=<folder> npm run bench -- <backend>\`,
read by \`npm run bench -- profile-shares <folder>\`; what they say was tried were single experiments.

This package beside the libraries that one would take instead, on the same server, in one run, each contestant in turn and
round by round. "Ours" is the whole package; "request-scoped" the same with a provider that is made for each delivery;
"bare" the client library alone, the least that any library could cost. \`enqueue\`: pushes a second by one caller, by a
hundred in flight, and in bulk by thousands. \`drain c1\`, \`c10\`, \`c100\`: jobs a second from a backlog by one process at that
concurrency, with the CPU time and the memory of that process. \`latency\`: from the push to the start of the handler in an
idle worker of another process. Figures are medians; a ratio is the median of the ratios of each round, with the smallest and
largest. Compare them along a line: the machine decides the rest. Server and
worker share its cores, so that more worker processes have little to gain. [bench/README.md](../bench/README.md) says how to run it.

![Jobs a second that each library drains at a concurrency of 1, 10 and 100, by backend](performance/drain.svg)
`;

/** A table whose columns are flush right from the `left`th on. */
function table([head, ...rows], left = 1) {
  const line = (cells) => `| ${cells.join(' | ')} |`;
  const rule = head.map((_, n) => (n < left ? '---' : '---:'));
  return [head, rule, ...rows].map(line).join('\n');
}

function settings({ hows, versions }) {
  const named = Object.entries(hows).map(([name, how]) =>
    versions[name] === undefined ? `- **${name}**: ${how}` : `- **${name}** (${versions[name]}): ${how}`,
  );
  return named.join('\n');
}

function comparison(run) {
  const rows = rowsOf(run);
  if (rows.length === 1) return [];
  const above = aboveBareText(run);
  return [
    `Medians of ${roundsText(run.rounds)} on ${run.date}, in ${run.minutes} minutes, payloads of ${run.bytes} B:`,
    table(rows, 2),
    ...(above === null ? [] : [`${above}.`]),
  ];
}

function scales({ scales: kept }) {
  const tables = scaleTablesOf(kept);
  if (tables.length === 0) return [];
  const head = `Our own drain at a concurrency of 100, medians of ${roundsText(kept.rounds)} on ${kept.date}:`;
  return [head, ...tables.flatMap(({ title, rows }) => [`**${title}**`, table(rows)])];
}

function section({ run, notes }) {
  const judged = judgeTargets(targets[run.backend], run).map(({ what, verdict }) => [what, verdict]);
  return [
    `## ${titleOf(run.backend)}`,
    `${run.machine}; ${run.server}.`,
    settings(run),
    ...comparison(run),
    ...scales(run),
    table([['target', 'verdict'], ...judged], 2),
    ...(notes === null ? [] : [notes.trim()]),
  ];
}

/** A line for each backend: how it stands to its best peer, and to its targets. */
function overview(runs) {
  const rows = runs.map(({ run }) => {
    const { drain = {}, enqueue = {} } = run;
    const leaves = [drain.c1, drain.c10, drain.c100, enqueue.inFlight100, enqueue.bulk];
    const judged = judgeTargets(targets[run.backend], run);
    const met = `${judged.filter((target) => target.met).length} of ${judged.length}`;
    return [titleOf(run.backend), ...leaves.map((leaf) => spread(leaf?.ratioToBestPeer)), met];
  });
  const head = ['ours ÷ best peer', 'drain c1', 'c10', 'c100', '100 pushes in flight', 'bulk', 'targets met'];
  return table([head, ...rows]);
}

/** `runs`: `[{ run, notes }]`; the notes are text that is written by hand, or null. */
export function pageOf(runs) {
  return [HEAD, overview(runs), ...runs.flatMap(section), ''].join('\n\n');
}
