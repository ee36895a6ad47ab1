// Runs one test tier. CONTRIBUTING.md describes the tiers.
import { parseArgs } from 'node:util';
import { report, sum } from './count-results.mjs';
import { chooseBackends, withBackends } from './test-backends.mjs';
import { chooseSteps, listSteps, summaryOf } from './test-steps.mjs';
import { TIERS } from './test-tiers.mjs';

const [tierName, ...argv] = process.argv.slice(2);
const tier = TIERS[tierName];

const usage = `Usage: ${tier.command} -- [--backend=<names>] [--step=<names>] [vitest arguments]
  --backend   Tests only these backends: ${tier.backends.join(', ')}
  --step      Runs only these ${tier.kinds ? 'kinds of steps, or single steps' : 'steps'}:
${listSteps(tier)}
Separate names with commas. With vitest arguments, such as a path or -t 'a title', only vitest steps run.`;

/** Separates this script's options from the arguments for vitest. */
function readArguments() {
  const isOwn = (argument) => /^--(backend|step|help)(=|$)/.test(argument);
  const options = { backend: { type: 'string' }, step: { type: 'string' }, help: { type: 'boolean' } };
  const { values } = parseArgs({ args: argv.filter(isOwn), options });
  return {
    help: values.help === true,
    steps: chooseSteps(values.step, tier),
    backends: chooseBackends(values.backend, tier.backends),
    isFiltered: values.backend !== undefined,
    vitestArguments: argv.filter((argument) => !isOwn(argument)),
  };
}

async function runSteps({ steps, ...run }) {
  const results = [];
  for (const name of steps) {
    const start = performance.now();
    const count = await tier.steps[name](run);
    if (count === null) continue;
    const minutes = (performance.now() - start) / 60_000;
    results.push({ name, minutes, passed: count.passed, failed: count.failed });
  }
  console.log(['', `${tier.command} on ${run.backends.join(', ')}`, ...summaryOf(results, tier)].join('\n'));
  const total = sum(results) ?? { passed: 0, failed: 0 };
  if (total.passed + total.failed === 0) console.error('No test ran. Check the filters and the tier.');
  return total;
}

await report(async () => {
  const { help, ...chosen } = readArguments();
  if (help) {
    console.log(usage);
    return null;
  }
  const count = await withBackends(chosen.backends, () => runSteps(chosen));
  console.log('The other tiers run the tests that were skipped here (see CONTRIBUTING.md):');
  const others = Object.values(TIERS).filter((other) => other !== tier);
  for (const { command, summary } of others) console.log(`  ${command.padEnd(22)}${summary}`);
  return count;
});
