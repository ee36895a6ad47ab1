// Runs as a child process from the unchanged copy, in the folder of a mutant. Executes a fault run whose workers and
// pusher use the mutant, and sends the checker's findings.
import 'reflect-metadata';
import { SCENARIOS } from '../scenarios/index.js';
import type { TargetName } from '../target.js';
import { TARGETS } from '../targets/index.js';
import { executeRun } from '../run/execute.js';
import { type Finding, ruleTitle } from './verdict.js';

const [scenarioName = '', target = '', seed = '1', ...rules] = process.argv.slice(2);
const scenario = SCENARIOS.find(({ name }) => name === scenarioName);
if (scenario === undefined) throw new Error(`There is no scenario named "${scenarioName}".`);
const { verdict } = await executeRun({ scenario, target: TARGETS[target as TargetName], seed: Number(seed) });
const { violations } = verdict;

/** The unchanged library must violate no rule. On a mutant, the run itself must be valid. */
function controls(): Finding[] {
  const bad = violations.filter(({ promise }) => rules.length === 0 || promise === 'run');
  const message = bad.map(({ rule, text }) => `${rule}: ${text}`).join('; ');
  return [
    {
      title: ruleTitle('run', scenarioName, target),
      verdict: bad.length === 0 ? 'passes' : 'breaks',
      message,
    },
  ];
}

const findings = rules.map((rule): Finding => {
  const title = ruleTitle(rule, scenarioName, target);
  const [first] = violations.filter((violation) => violation.rule === rule);
  if (first === undefined) return { title, verdict: 'passes', message: '' };
  return { title, verdict: 'objects', message: `${first.promise}: ${first.text}` };
});
process.send?.([...controls(), ...findings], () => process.exit());
