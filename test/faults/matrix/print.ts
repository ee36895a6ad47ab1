import type { RunResult } from '../run/execute.js';
import { explainedOf, type Field, isClean, sumOf } from './field.js';
import { flagsOf } from './matrix-options.js';

const SHOWN_LINES = 12;
const SHOWN_VIOLATIONS = 5;

/** Prints one line for a run, then its violations and the command that repeats it. */
export function printRun(result: RunResult): void {
  const { scenario, target, seed, variant, verdict, durationMs, folder } = result;
  const { accepted, lost, duplicated, recovered } = verdict.counts;
  const seconds = (durationMs / 1_000).toFixed(1);
  console.log(
    `${isClean(result) ? 'ok    ' : 'FAILED'} ${scenario} on ${target}, seed ${seed}${flagsOf(variant)}: ${accepted} accepted, ${lost} lost, ` +
      `${duplicated} duplicated (${causesOf(result)}), ${recovered} recovered, ${seconds} s`,
  );
  for (const { promise, rule, text, lines } of verdict.violations.slice(0, SHOWN_VIOLATIONS)) {
    console.log(`       ${promise} ${rule}: ${text}`);
    for (const line of lines.slice(0, SHOWN_LINES)) console.log(`         ${JSON.stringify(line)}`);
  }
  const more = verdict.violations.length - SHOWN_VIOLATIONS;
  if (more > 0) console.log(`       and ${more} more`);
  if (folder !== null) {
    console.log(
      `       to repeat: npm run test:faults -- --only=${scenario},${target} --seed=${seed}${flagsOf(variant)}; history: ${folder}`,
    );
  }
}

function causesOf({ verdict }: RunResult): string {
  const causes = Object.entries(verdict.causes).map(([cause, count]) => `${cause} ${count}`);
  return causes.length === 0 ? 'no causes' : causes.join(', ');
}

/** What one field of the table shows. */
export function fieldText({ reason, results, errors }: Field): string {
  if (reason !== null) return '–';
  const clean = results.filter(isClean).length;
  const total = results.length + errors.length;
  const counts = [
    `${sumOf(results, 'accepted')} acc`,
    `${sumOf(results, 'lost')} lost`,
    `${sumOf(results, 'duplicated')} dup (${explainedOf(results)})`,
    `${sumOf(results, 'recovered')} rec`,
  ];
  return `${clean}/${total}: ${counts.join(' ')}`;
}

/** Prints a row per scenario and a column per target, then the reasons for empty fields. */
export function printTable(fields: readonly Field[]): void {
  const targets = [...new Set(fields.map(({ target }) => target.name))];
  const rows = [...new Set(fields.map(({ scenario }) => scenario))].map((scenario) => [
    scenario.title,
    ...targets.map((name) => {
      const field = fields.find(
        (candidate) => candidate.scenario === scenario && candidate.target.name === name,
      );
      return field === undefined ? '' : fieldText(field);
    }),
  ]);
  console.log('\npassed/all runs: jobs accepted, lost, duplicated (redeliveries with a cause), recovered\n');
  for (const row of [['', ...targets], ...rows]) console.log(row.join(' | '));
  console.log('\n–: does not apply');
  const reasons = new Map<string, string[]>();
  for (const { scenario, target, reason } of fields) {
    if (reason !== null)
      reasons.set(reason, [...(reasons.get(reason) ?? []), `${scenario.name} on ${target.name}`]);
  }
  for (const [reason, where] of reasons) console.log(`  ${reason}: ${where.join(', ')}`);
}

/** Repeats the failures at the end, where the reader of a long log looks first. */
export function printFailures(fields: readonly Field[]): void {
  for (const { scenario, target, results, errors } of fields) {
    for (const result of results) if (!isClean(result)) printRun(result);
    for (const error of errors) console.log(`FAILED ${scenario.name} on ${target.name}: ${error}`);
  }
}
