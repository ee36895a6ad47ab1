// Formats results for the terminal.
import { figureIn, numberText, ratioIn, spreadText } from './figures.mjs';
import { comparisons, KEPT_COLUMNS, onBaseline } from './libraries.mjs';
import { checkTargets } from './targets.mjs';

/** Aligns rows in columns. The first `left` columns are aligned to the left. */
export function columns(rows, left = 1) {
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  const line = (row) =>
    row.map((cell, n) => (n < left ? cell.padEnd(widths[n]) : cell.padStart(widths[n]))).join('  ');
  return rows.map((row) => line(row).trimEnd()).join('\n');
}

/** The ratios of this package to its control and to the baseline. */
function selfRatiosOf(result) {
  const rows = Object.entries(result.figures).flatMap(([name, byLibrary]) =>
    [['ours', 'control'], ...Object.keys(byLibrary).map((library) => [library, onBaseline(library)])]
      .filter((pair) => pair.every((library) => library in byLibrary))
      .map((pair) => [`${name}: ${pair.join(' ÷ ')}`, spreadText(ratioIn(result, name, ...pair))]),
  );
  return rows.length === 0 ? [] : ['', columns(rows)];
}

/** The ratio of each setup with kept jobs to its reference, whether or not it has a target. */
function keptRatiosOf(result) {
  const libraries = comparisons[result.backend].libraries.filter(({ reference }) => reference !== undefined);
  const rows = libraries.flatMap(({ name, reference }) =>
    KEPT_COLUMNS.flatMap((column) => {
      const ratio = ratioIn(result, column, name, reference);
      return ratio === null ? [] : [[`${column}: ${name} ÷ ${reference}`, spreadText(ratio)]];
    }),
  );
  return rows.length === 0 ? [] : ['', columns(rows)];
}

export function reportOf(result) {
  const names = Object.keys(result.figures);
  const libraries = [...new Set(Object.values(result.figures).flatMap(Object.keys))];
  const rows = libraries.map((library) => [
    library,
    ...names.map((name) => numberText(figureIn(result, name, library))),
  ]);
  return [
    `\n${result.server}; Node ${result.node}; ${result.machine}; ${result.seconds} s`,
    columns([['', ...names.map((name) => name.replace('enqueue.', ''))], ...rows]),
    ...keptRatiosOf(result),
    ...selfRatiosOf(result),
    ...result.failures.map(({ library, measurement }) => `FAILED: ${library} in ${measurement}`),
  ].join('\n');
}

export function targetsReportOf(results, targetsOf) {
  const checks = results.flatMap((result) =>
    checkTargets(result, targetsOf).map((check) => ({ ...result, ...check })),
  );
  const rows = checks
    .filter(({ figure }) => figure !== null)
    .map(({ backend, what, goal, figure, verdict, close }) => [
      close ? `${verdict} (close)` : verdict,
      backend,
      what,
      goal,
      spreadText(figure),
    ]);
  const count = (wanted) => checks.filter(({ verdict }) => verdict === wanted).length;
  return [
    '',
    columns([['Target', '', '', '', 'median (lowest–highest)'], ...rows], 4),
    `${count('met')} met, ${count('MISSED')} missed, ${count('not measured')} not measured.`,
  ].join('\n');
}
