// The parts of the docs that are computed from saved results. Each replaces the text after `<!-- measured: name -->`.
// `whole` has the last whole run of each backend, and `kept` its last run that measured kept jobs. No ratio uses both.
import { figureIn, figureOf, numberText, quantile, ratioIn, spreadText } from '../figures.mjs';
import { comparisons, control, HEADLINE_BACKENDS, KEPT_COLUMNS } from '../libraries.mjs';

/** The timed columns of the main table. */
const TIMED = {
  'drain.c1': 'Drain 1',
  'drain.c10': 'Drain 10',
  'drain.c100': 'Drain 100',
  slowHandler: 'Handler',
  'enqueue.one': 'Push 1',
  'enqueue.inFlight100': 'Push 100',
  'enqueue.bulk': 'Bulk',
  latency: 'Latency',
  result: 'Result',
};
const COLUMNS = { ...TIMED, idle: 'Idle', rssMb: 'MB', keptBytes: 'Bytes' };
const REMOVED_COLUMNS = Object.keys(COLUMNS).filter((name) => !['result', 'keptBytes'].includes(name));

export const list = (items) => new Intl.ListFormat('en-GB').format(items);
const unique = (items) => [...new Set(items)];
export const titleOf = ({ backend }) => comparisons[backend].title;
export const text = (result, name, library) => numberText(figureIn(result, name, library));

/** The libraries that have a row in the main table. */
const shownIn = (result) =>
  comparisons[result.backend].libraries.filter(
    ({ name, title }) => title !== undefined && Object.values(result.figures).some((all) => name in all),
  );
const peersIn = (result) => shownIn(result).filter(({ kind }) => kind === 'peer');

/** A Markdown table. The first `left` columns are aligned to the left. */
export function table([head, ...rows], left = 1) {
  const rule = head.map((_, n) => (n < left ? '---' : '---:'));
  return [head, rule, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function mainTable(results, keeps, columns) {
  const rows = results.flatMap((result) =>
    shownIn(result)
      .filter(({ keepsJobs = false }) => keepsJobs === keeps)
      .map(({ name, title }, index) => [
        index === 0 ? `**${titleOf(result)}**` : '',
        title,
        ...columns.map((column) => text(result, column, name).replace('–', '')),
      ]),
  );
  return table([['Backend', 'Library', ...columns.map((column) => COLUMNS[column])], ...rows], 2);
}

/** Each setup with kept jobs, divided by its reference in the same run. */
function keptRatios(results) {
  const columns = KEPT_COLUMNS.filter((column) => column !== 'result');
  const rows = results.flatMap((result) => {
    const libraries = shownIn(result);
    return libraries
      .filter(({ reference }) => reference !== undefined)
      .map(({ name, title, reference }, index) => [
        index === 0 ? `**${titleOf(result)}**` : '',
        title,
        reference === 'ours' ? 'untracked jobs' : libraries.find((other) => other.name === reference)?.title,
        ...columns.map((column) => {
          const ratio = ratioIn(result, column, name, reference);
          // The pushes of untracked jobs are measured only in a whole run.
          if (ratio === null || (reference === 'ours' && !column.startsWith('drain.'))) return '';
          return column === 'keptBytes' ? ratio.median.toFixed(2) : spreadText(ratio);
        }),
      ]);
  });
  return table(
    [['Backend', 'Library', 'Divided by', ...columns.map((column) => COLUMNS[column])], ...rows],
    3,
  );
}

/** How each run of kept jobs was measured. Runs with the same description share a line. */
function keptSetup(results) {
  const describe = ({ rounds, effort, startedAt, machine, node }) =>
    `${rounds} rounds of ${effort.ms / 1_000} s on ${startedAt.slice(0, 10)}, with Node ${node} on ${machine}`;
  const peers = results.flatMap((result) =>
    peersIn(result)
      .filter(({ keepsJobs }) => keepsJobs)
      .map((peer) => `${peer.package} ${result.versions[peer.package]}`),
  );
  return [
    ...[...Map.groupBy(results, describe)].map(
      ([run, same]) => `- ${list(same.map(({ server }) => server))}: ${run}.`,
    ),
    `- Libraries: ${list(unique(peers))}.`,
    ...failuresOf(results).map((line) => `- ${line}`),
  ].join('\n');
}

function failuresOf(results) {
  const failures = results.flatMap((result) =>
    result.failures.map(({ library, measurement }) => `${library} on ${titleOf(result)} (${measurement})`),
  );
  return failures.length === 0 ? [] : [`These measurements failed: ${list(failures)}.`];
}

/** How many times as fast as this package the peer is, for each measurement in which it leads. */
function leadsOf(result, { name, against = 'ours' }) {
  return Object.entries(TIMED).flatMap(([column, heading]) => {
    const [first, second] = ['latency', 'result'].includes(column) ? [against, name] : [name, against];
    const lead = ratioIn(result, column, first, second);
    if (lead === null || lead.median <= 1) return [];
    // The median of the ratios can disagree with the medians in the table. That is a tie.
    if (figureIn(result, column, first).median <= figureIn(result, column, second).median) return [];
    return `${heading} by ${spreadText(lead)}`;
  });
}

function fasterPeers({ whole, kept }) {
  const pairsIn = (results) => results.flatMap((result) => peersIn(result).map((peer) => ({ result, peer })));
  const pairs = pairsIn(whole).filter(({ peer }) => !peer.isVariant);
  const timed = [
    ...pairs.filter(({ peer }) => !peer.keepsJobs),
    ...pairsIn(kept).filter(({ peer }) => peer.keepsJobs),
  ];
  const lines = timed.flatMap(({ result, peer }) => {
    const leads = leadsOf(result, peer);
    return leads.length === 0
      ? []
      : `- **${peer.title}** on ${titleOf(result)}${peer.keepsJobs ? ' with jobs kept' : ''}: ${leads.join(', ')}`;
  });
  const lower = (column, claim) => {
    const compared = pairs.filter(({ result, peer }) => figureIn(result, column, peer.name) !== null);
    const better = compared.filter(
      ({ result, peer }) =>
        figureIn(result, column, peer.name).median < figureIn(result, column, 'ours')?.median,
    );
    if (better.length === 0) return [];
    const names = better.map(({ result, peer }) =>
      peer.package === 'bullmq' ? `${peer.title} on ${titleOf(result)}` : peer.title,
    );
    return `- ${claim} ${better.length === compared.length ? 'every other library' : list(unique(names))}.`;
  };
  return [
    lines,
    lower('idle', 'An idle Kinetis Queue worker sends more requests than'),
    lower('rssMb', 'Kinetis Queue, with Nest, uses more memory than'),
  ]
    .flat()
    .join('\n');
}

/** Half of the range of the rounds, as a share of their median. */
function spreadOf(results) {
  const shares = results
    .flatMap(({ figures }) => Object.keys(TIMED).flatMap((name) => Object.values(figures[name] ?? {})))
    .map((values) => figureOf(values))
    .map(({ median, min, max }) => (max - min) / median / 2);
  const [half, most, all] = [0.5, 0.9, 1].map((share) => `±${Math.round(100 * quantile(shares, share))}%`);
  return `Between rounds, half of the timings stayed within ${half}, nine in ten within ${most}, and all within ${all}.`;
}

/** What the ratio of two equal libraries comes to. */
function controlOf(results) {
  const columns = control.only;
  const rows = results.map((result) => [
    titleOf(result),
    ...columns
      .map((name) => ratioIn(result, name, 'ours', control.name))
      .map((ratio) => (ratio === null ? '' : spreadText(ratio))),
  ]);
  return [
    'As a control, Kinetis Queue is compared with a second copy of itself. A ratio to another library is no more exact than these:',
    table([['Backend', ...columns.map((name) => TIMED[name])], ...rows]),
  ].join('\n\n');
}

function setup(results) {
  const all = (valueOf) => list(unique(results.map(valueOf)));
  const versions = Object.entries(Object.assign({}, ...results.map((result) => result.versions)));
  const nodes = unique(results.map(({ node }) => node)).map(
    (node) => `${node} (${list(results.filter((result) => result.node === node).map(titleOf))})`,
  );
  return [
    `Each figure is the median of ${all(({ rounds }) => String(rounds))} rounds of ${all(({ effort }) => String(effort.ms / 1_000))} seconds, with ${all(({ effort }) => String(effort.bytes))}-byte payloads.`,
    spreadOf(results),
    ...failuresOf(results),
    '',
    `- Machine: ${all(({ machine }) => machine)}, which workers and servers share, on ${all(({ startedAt }) => startedAt.slice(0, 10))}.`,
    `- Servers: ${list(results.filter(({ backend }) => backend !== 'memory').map(({ server }) => server))}.`,
    `- Libraries: ${list(versions.map((entry) => entry.join(' ')))}.`,
    `- Node: ${list(nodes)}.`,
    '',
    controlOf(results),
  ].join('\n');
}

function headline({ whole, kept }) {
  const linesOf = (results, ours, keeps) =>
    results
      .filter(({ backend }) => HEADLINE_BACKENDS.includes(backend))
      .map((result) => {
        const rate = (library) => text(result, 'drain.c10', library);
        const peers = peersIn(result)
          .filter(
            ({ keepsJobs = false, against, isVariant }) =>
              keepsJobs === keeps && against !== 'prefetch' && !isVariant,
          )
          .map(({ name, title }) => `${title} ${rate(name)}`);
        const hasTutorial = keeps && figureIn(result, 'drain.c10', 'tutorial') !== null;
        const tutorial = hasTutorial ? `, or ${rate('tutorial')} with the tutorial's set-up` : '';
        return `- **${titleOf(result)}, jobs ${keeps ? 'kept' : 'removed'}:** ${rate(ours)}${tutorial} (${peers.join(', ')}).`;
      });
  const lines = [...linesOf(kept, 'tracked', true), ...linesOf(whole, 'ours', false)];
  return `These are jobs per second for one worker process at concurrency 10, with empty handlers:\n\n${lines.join('\n')}`;
}

export const comparisonParts = {
  chart: () =>
    '![Jobs per second for each library at concurrency 1, 10 and 100, with jobs removed and kept](performance/drain.svg)',
  removed: ({ whole }) => mainTable(whole, false, REMOVED_COLUMNS),
  kept: ({ kept }) => mainTable(kept, true, KEPT_COLUMNS),
  'kept-ratios': ({ kept }) => keptRatios(kept),
  'kept-setup': ({ kept }) => keptSetup(kept),
  'faster-peers': fasterPeers,
  setup: ({ whole }) => setup(whole),
  headline,
};
