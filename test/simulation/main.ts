// The command line of the simulation. scripts/test-simulation.mjs bundles and starts it.
import 'reflect-metadata';
import './clock.js';
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { GUARANTEES } from './checks/index.js';
import { replaceTimeAndRandomness } from './clock.js';
import { DRILLS } from './drills/index.js';
import { SCENE_VOCABULARY, VOCABULARY } from './plan.js';
import { guaranteeOf, Report } from './report.js';
import { planOf, storiesOf } from './seeds.js';
import { simulate } from './simulate.js';
import { missedOperations, missedTimers } from './sweep/coverage.js';
import { ROWS, STORIES, type Story } from './sweep/stories.js';
import { parseCase, runCase, type Share, Sweep } from './sweep/sweep.js';

/** Fewer runs can miss a rare feature by chance. */
const RUNS_FOR_COVERAGE = 1_000;
const SUBJECTS = [
  ...VOCABULARY.jobs,
  'bullmq',
  ...VOCABULARY.actions,
  ...SCENE_VOCABULARY.scenes,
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
  --sweep       Runs the sweep instead of seeds: each kind of fault at each request of each story.
  --stories=RE  Sweeps only the stories that match, as in --stories=sleeping/cancel or --stories=broker.
  --every=N     Runs one in N of a story's cases. Defaults to 1 for --sweep, and to 4 for a seed.
  --case=NAME   Runs one case of the sweep.
  --rule=NAME   Fails only for this rule, and stops at the first run that breaks it.
  --story       Prints the whole story of every run, and does not shrink.
  --coverage    Prints the line coverage of each feature, and fails below 90 %. It needs about 1,000 runs.
  --calls       Adds each request and its reply to the stories.`;

function readOptions() {
  const typed = (type: string, names: string[]) => names.map((name) => [name, { type }]);
  const options = Object.fromEntries([
    ...typed('string', ['seed', 'runs', 'seconds', 'rule', 'only', 'stories', 'every', 'case']),
    // The script that starts this program measures the coverage.
    ...typed('boolean', ['sweep', 'story', 'calls', 'coverage', 'help']),
  ]);
  try {
    const { values } = parseArgs({ options });
    for (const name of ['seed', 'runs', 'seconds', 'every'].filter((each) => each in values)) {
      const least = name === 'seed' ? 0 : 1;
      if (!/^\d{1,15}$/.test(values[name]) || values[name] < least)
        throw new Error(`--${name} must be an integer of at least ${least}.`);
      values[name] = Number(values[name]);
    }
    if ('rule' in values && !guaranteeOf(values.rule))
      throw new Error(`--rule must be one of: ${Object.values(GUARANTEES).join(' ')}`);
    if ('only' in values && !SUBJECTS.includes(values.only))
      throw new Error(`--only must be one of: ${SUBJECTS.join(' ')}`);
    if ('stories' in values && !(values.sweep && STORIES.some(({ name }) => name.match(values.stories))))
      throw new Error('--stories needs --sweep, and must match a story of test/simulation/sweep/states.ts.');
    if ('case' in values) values.case = parseCase(values.case);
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

const options = readOptions();
const report = new Report(options);
const showsCalls = options.story && options.calls;
const sweep = new Sweep(showsCalls);
const isDone = () => process.uptime() >= options.seconds || (options.rule && report.failed > 0);

async function runStory(story: Story, share: Share) {
  for await (const { name, plan, ledger } of sweep.casesOf(story, share)) {
    await report.add(`Case ${name}`, `--case=${name}`, plan, ledger);
    if (isDone()) return;
  }
}

async function runSeed(seed: number) {
  const stories = storiesOf(seed, options.every);
  for (const [story, share] of (options.only ?? 'sweep') === 'sweep' ? stories : [])
    if (!isDone()) await runStory(story, share);
  if (stories.length > 0) return;
  const plan = planOf(seed);
  const subject = new RegExp(`"(class|type|scene)":"${options.only}"|"${options.only}":\\d`);
  if (options.only && !subject.test(JSON.stringify(plan))) return;
  await report.add(`Seed ${seed}`, `--seed=${seed} --runs=1`, plan, await simulate(plan, { showsCalls }));
}

async function runSeeds() {
  const { counts } = report;
  let seed = options.seed;
  for (; seed < options.seed + options.runs && !isDone(); seed += 1) await runSeed(seed);
  console.log(`Seeds ${options.seed} to ${seed - 1}, and in how many of their runs each of these occurred:`);
  for (const [group, names] of Object.entries(COUNTED))
    console.log(`  ${group}: ${names.map((name) => `${name} ${counts.get(name) ?? 0}`).join(', ')}`);
  const missing = Object.values(COUNTED)
    .flat()
    .filter((name) => !counts.has(name));
  if (!options.only && seed - options.seed >= RUNS_FOR_COVERAGE)
    report.addMissing('These never occurred', missing);
}

async function runSweep() {
  const { every = 1, stories: pattern } = options;
  const stories = STORIES.filter(({ name }) => new RegExp(pattern).test(name));
  for (const [index, story] of stories.entries()) {
    await runStory(story, { every, remainder: index });
    if (isDone()) return console.log(`The sweep has stopped in the story ${story.name}.`);
  }
  console.log(`The sweep has run ${stories.length} of its ${STORIES.length} stories.`);
  if (ROWS.every((row) => row.some((story) => stories.includes(story))))
    report.addMissing('The sweep has no story for these calls', missedOperations());
  if (every === 1 && stories.length === STORIES.length)
    report.addMissing('No fault of the sweep hits these timers', missedTimers());
}

async function runOneCase({ story, hits }: ReturnType<typeof parseCase>) {
  const { name, plan, ledger } = await runCase(story, hits, { showsCalls });
  await report.add(`Case ${name}`, `--case=${name}`, plan, ledger);
}

// Workers read their variables, and a run must be the same on every machine.
process.env = {};
process.removeAllListeners('warning');
replaceTimeAndRandomness();

await (options.case ? runOneCase(options.case) : options.sweep ? runSweep() : runSeeds());
console.log(`${report.passed} passed, ${report.failed} failed`);
process.exitCode = report.failed > 0 ? 1 : 0;
