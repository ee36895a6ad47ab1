// The command line of the simulation. scripts/test-simulation.mjs bundles and starts it.
import 'reflect-metadata';
import './clock.js';
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { show } from './actions.js';
import { GUARANTEES } from './checks/index.js';
import { replaceTimeAndRandomness } from './clock.js';
import { DRILLS } from './drills/index.js';
import type { Ledger } from './ledger.js';
import { type Plan, SCENE_VOCABULARY, VOCABULARY } from './plan.js';
import { planOf } from './seeds.js';
import { shrink } from './shrink.js';
import { simulate } from './simulate.js';

/** Fewer runs can miss a rare feature by chance. */
const RUNS_FOR_COVERAGE = 1_000;
const MAX_STORIES = 3;
const SUBJECTS = [
  ...VOCABULARY.jobs,
  'bullmq',
  ...VOCABULARY.actions,
  ...SCENE_VOCABULARY.scenes,
  ...SCENE_VOCABULARY.mishaps,
  ...Object.keys(DRILLS),
  'strangers',
  'encryptionKeys',
];
const COUNTED = { ...VOCABULARY, ...SCENE_VOCABULARY, drills: Object.keys(DRILLS) };
const USAGE = `Usage: npm run test:simulation -- [options]
  --seed=N      The first seed. Each further run has the next one. Defaults to a random seed.
  --runs=M      Defaults to 1,000.
  --seconds=S   Starts no run after this time.
  --only=NAME   Skips the seeds without such a job, action or scene, as in --only=steps.
  --rule=NAME   Fails only for this rule, and stops at the first run that breaks it.
  --story       Prints the whole story of every run, and does not shrink.
  --coverage    Prints the line coverage of each feature, and fails below 90 %. It needs about 1,000 runs.
  --calls       Adds each request and its reply to the stories.`;

function readOptions() {
  const typed = (type: string, names: string[]) => names.map((name) => [name, { type }]);
  const options = Object.fromEntries([
    ...typed('string', ['seed', 'runs', 'seconds', 'rule', 'only']),
    // The script that starts this program measures the coverage.
    ...typed('boolean', ['story', 'calls', 'coverage', 'help']),
  ]);
  try {
    const { values } = parseArgs({ options });
    for (const name of ['seed', 'runs', 'seconds'].filter((each) => each in values)) {
      const least = name === 'seed' ? 0 : 1;
      if (!/^\d{1,15}$/.test(values[name]) || values[name] < least)
        throw new Error(`--${name} must be an integer of at least ${least}.`);
      values[name] = Number(values[name]);
    }
    if ('rule' in values && !guaranteeOf(values.rule))
      throw new Error(`--rule must be one of: ${Object.values(GUARANTEES).join(' ')}`);
    if ('only' in values && !SUBJECTS.includes(values.only))
      throw new Error(`--only must be one of: ${SUBJECTS.join(' ')}`);
    if (!values.help)
      return {
        seed: randomInt(2 ** 31),
        runs: values.seconds ? Infinity : 1_000,
        seconds: Infinity,
        ...values,
      };
    console.log(USAGE);
    return process.exit(0);
  } catch (error) {
    console.error(`${error.message}\n${USAGE}`);
    return process.exit(2);
  }
}

const guaranteeOf = (rule: string) =>
  Object.keys(GUARANTEES).find((name) => GUARANTEES[name].split(' ').includes(rule));

const violationIn = ({ violations }: Ledger, rule = options.rule) =>
  violations.find((each) => each.rule === (rule ?? each.rule));

function printStory({ settings, events }: Plan, ledger: Ledger) {
  const jobs = events
    .flatMap((event) => event.jobs ?? event.next?.jobs ?? [])
    .map(({ name, ...job }) => `  ${name}: ${show(job)}`);
  const text = [`  settings: ${show(settings)}`, ...jobs, ...ledger.story].join('\n');
  console.log(text.replaceAll(/[\da-f]{32}/g, (id) => ledger.withId(id)[0]?.name ?? id));
}

async function printShrunk(plan: Plan, rule: string) {
  const smallest = await shrink(
    plan,
    async (smaller) => violationIn(await simulate(smaller), rule) !== undefined,
  );
  const ledger = await simulate(smallest, options.calls);
  printStory(smallest, ledger);
  console.log(`  ${violationIn(ledger, rule).text}\n`);
}

const options = readOptions();
const counts = new Map<unknown, number>();
const total = { passed: 0, failed: 0 };
const shownRules = new Set<string>();
// Workers read their variables, and a run must be the same on every machine.
process.env = {};
process.removeAllListeners('warning');
replaceTimeAndRandomness();

let seed = options.seed;
const isDone = () => process.uptime() >= options.seconds || (options.rule && total.failed > 0);
for (; seed < options.seed + options.runs && !isDone(); seed += 1) {
  const plan = planOf(seed);
  if (
    options.only &&
    !new RegExp(`"(class|type|scene)":"${options.only}"|"${options.only}":\\d`).test(JSON.stringify(plan))
  )
    continue;
  const ledger = await simulate(plan, options.story && options.calls);
  const violation = violationIn(ledger);
  for (const name of ledger.occurred) counts.set(name, (counts.get(name) ?? 0) + 1);
  total[violation ? 'failed' : 'passed'] += 1;
  if (options.story) printStory(plan, ledger);
  if (!violation) continue;
  const { rule, text } = violation;
  console.log(`Seed ${seed} breaks "${guaranteeOf(rule)}" (${rule}): ${text}`);
  console.log(`  npm run test:simulation -- --seed=${seed} --runs=1 --rule=${rule}`);
  if (options.story || shownRules.has(rule) || shownRules.size >= MAX_STORIES) continue;
  shownRules.add(rule);
  await printShrunk(plan, rule);
}

console.log(`Seeds ${options.seed} to ${seed - 1}, and in how many of their runs each of these occurred:`);
for (const [group, names] of Object.entries(COUNTED))
  console.log(`  ${group}: ${names.map((name) => `${name} ${counts.get(name) ?? 0}`).join(', ')}`);
const missing = Object.values(COUNTED)
  .flat()
  .filter((name) => !counts.has(name));
if (!options.only && missing.length > 0 && seed - options.seed >= RUNS_FOR_COVERAGE) {
  console.log(`These never occurred: ${missing.join(', ')}.`);
  total.failed += 1;
}
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed > 0 ? 1 : 0;
