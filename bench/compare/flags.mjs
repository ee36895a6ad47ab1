// Parses the command line of compare.mjs. Invalid input exits with code 64.
import { existsSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { comparisons, KEPT_COLUMNS, node24 } from './libraries.mjs';
import { PAYLOAD_BYTES } from './payload.mjs';
import { scenarios } from './scenarios.mjs';

const WARM_UP_MS = 250;
const names = Object.keys(comparisons);
const USAGE = `Usage: npm run bench -- <all | ${names.join(' | ')}>… [options]
  --only=<a,b>    Takes only these measurements. The part before a dot selects a group, such as drain.
                  ${Object.keys(scenarios).join(', ')}
  --libraries=<a,b>  Measures only these setups and peers, such as tracked,pg-boss.
  --kept          Measures only the table "Jobs kept", and for longer: it defaults to --rounds=5 --seconds=1.
  --rounds=3      How often each measurement is taken.
  --seconds=0.5   The seconds that count, after a warm-up. A drain that prefetches or keeps its jobs counts twice as long.
  --write-docs    Saves the results in docs/performance/, and updates the performance page and the README.
  --remake-docs   Updates the same pages from the saved results, without measuring.`;

const options = {
  only: { type: 'string' },
  libraries: { type: 'string' },
  kept: { type: 'boolean' },
  rounds: { type: 'string' },
  seconds: { type: 'string' },
  'write-docs': { type: 'boolean' },
  'remake-docs': { type: 'boolean' },
  help: { type: 'boolean' },
};

function refuse(message) {
  console.error(`${message}\n${USAGE}`);
  process.exit(64);
}

function parsed() {
  try {
    return parseArgs({ allowPositionals: true, options });
  } catch (error) {
    return refuse(error.message);
  }
}

function scenariosOf(part) {
  const found = Object.keys(scenarios).filter((name) => `${name}.`.startsWith(`${part}.`));
  return found.length > 0 ? found : refuse(`Expected --only to name measurements, but got "${part}".`);
}

function librariesOf(list, backends) {
  const named = list?.split(',');
  const known = backends.flatMap((backend) => comparisons[backend].libraries.map(({ name }) => name));
  const unknown = named?.find((name) => !known.includes(name));
  if (unknown !== undefined) refuse(`Expected libraries among ${known.join(', ')}, but got "${unknown}".`);
  return named;
}

const keepersOn = (backend) =>
  comparisons[backend].libraries.filter(({ keepsJobs }) => keepsJobs).map(({ name }) => name);

export function readFlags() {
  const { values: flags, positionals } = parsed();
  if (flags.help) {
    console.log(USAGE);
    process.exit(0);
  }
  if (flags['remake-docs']) return { backends: [], writeDocs: true };
  flags.rounds ??= flags.kept ? '5' : '3';
  flags.seconds ??= flags.kept ? '1' : '0.5';
  const offered = names.filter((name) => !flags.kept || keepersOn(name).length > 0);
  const backends = positionals.includes('all') ? offered : positionals;
  if (backends.length === 0 || backends.some((name) => !offered.includes(name)))
    refuse(`Expected backends among ${offered.join(', ')}, but got "${backends.join(' ')}".`);
  for (const name of ['rounds', 'seconds']) {
    if (!(Number(flags[name]) > 0)) refuse(`Expected --${name} to be above 0, but got "${flags[name]}".`);
  }
  if (flags['write-docs'] && (flags.only ?? flags.libraries) !== undefined)
    refuse('The page shows whole comparisons, so --write-docs cannot be used with --only or --libraries.');
  const needsNode24 = backends.some((backend) => comparisons[backend].needsNode24);
  if (!existsSync(new URL('../peers/node_modules', import.meta.url)) || (needsNode24 && !existsSync(node24)))
    refuse(
      'The peers are not installed. Run `npm ci --prefix bench/peers && npm ci --prefix bench/runtime`.',
    );
  return {
    backends,
    named: librariesOf(flags.libraries, backends) ?? (flags.kept ? backends.flatMap(keepersOn) : undefined),
    kept: flags.kept,
    only: flags.only?.split(',').flatMap(scenariosOf) ?? (flags.kept ? KEPT_COLUMNS : Object.keys(scenarios)),
    rounds: Number(flags.rounds),
    effort: { warmMs: WARM_UP_MS, ms: flags.seconds * 1_000, bytes: PAYLOAD_BYTES },
    writeDocs: flags['write-docs'],
  };
}
