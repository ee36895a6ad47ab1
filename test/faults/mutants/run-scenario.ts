// A process of its own, started from the good copy of the library in the folder of a broken one: runs a fault run whose
// workers and pusher are those of that folder, and sends what the checker found.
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

/** Rules that nothing may break where the library is the good one, else what a run has to be at all. */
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
