// Parses the command line of compare.mjs. Invalid input exits with code 64.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { comparisons, KEPT_BACKENDS, KEPT_COLUMNS, candidatesOn } from './libraries.mjs';
import { PAYLOAD_BYTES } from './payload.mjs';
import { arePeersInstalled, INSTALL_PEERS } from './peers.mjs';
import { scenarios } from './scenarios.mjs';

/** Each round opens the library again, and this much of its start does not count. */
const START_MS = 250;
/** The default, and the least for the performance page. */
const FULL = { rounds: 5, seconds: 2 };
/** The same for --kept. */
const SHORT = { rounds: 3, seconds: 1 };
const names = Object.keys(comparisons);
const USAGE = `Usage: npm run bench -- <all | ${names.join(' | ')}>… [options]
  --kept          Measures only kept jobs and what they are divided by, by default in ${SHORT.rounds} rounds of ${SHORT.seconds} second.
  --only=<a,b>    Takes only these measurements. The part before a dot selects a group, such as drain.
                  ${Object.keys(scenarios).join(', ')}
  --libraries=<a,b>  Measures only these setups and peers, such as tracked,pg-boss.
  --baseline=<folder>  Also measures each setup of this package in another checkout, whose library must be built.
  --rounds=${FULL.rounds}      How often each measurement is taken.
  --seconds=${FULL.seconds}     The seconds that count in each round.
  --write-docs    Saves the results in docs/performance/, and updates the performance page and the README.
  --remake-docs   Updates the same pages from the saved results, without measuring.`;

const options = {
  kept: { type: 'boolean' },
  only: { type: 'string' },
  libraries: { type: 'string' },
  baseline: { type: 'string' },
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

function librariesOf(list, backends, isKeptOnly) {
  const named = list?.split(',');
  const known = [
    ...new Set(backends.flatMap((backend) => candidatesOn(backend, isKeptOnly).map(({ name }) => name))),
  ];
  const unknown = named?.find((name) => !known.includes(name));
  if (unknown !== undefined) refuse(`Expected libraries among ${known.join(', ')}, but got "${unknown}".`);
  return named;
}

function checkIsWhole({ only, libraries, baseline, rounds, seconds }, least) {
  if ((only ?? libraries ?? baseline) !== undefined)
    refuse(
      'The page shows whole comparisons, so --write-docs cannot be used with --only, --libraries or --baseline.',
    );
  if (rounds < least.rounds || seconds < least.seconds)
    refuse(`--write-docs needs at least --rounds=${least.rounds} and --seconds=${least.seconds}.`);
}

export function readFlags() {
  const { values, positionals } = parsed();
  const [offered, defaults] = values.kept ? [KEPT_BACKENDS, SHORT] : [names, FULL];
  const flags = { ...defaults, ...values };
  if (flags.help) {
    console.log(USAGE);
    process.exit(0);
  }
  if (flags['remake-docs']) return { backends: [], writeDocs: true };
  const backends = positionals.includes('all') ? offered : positionals;
  if (backends.length === 0 || backends.some((name) => !offered.includes(name)))
    refuse(`Expected backends among ${offered.join(', ')}, but got "${backends.join(' ')}".`);
  for (const name of ['rounds', 'seconds']) {
    if (!(Number(flags[name]) > 0)) refuse(`Expected --${name} to be above 0, but got "${flags[name]}".`);
  }
  if (flags['write-docs']) checkIsWhole(flags, defaults);
  if (flags.baseline !== undefined && !existsSync(join(flags.baseline, 'dist/lib/index.js')))
    refuse(`The library in ${flags.baseline} is not built. Run \`npm ci && npm run build:lib\` there.`);
  if (!arePeersInstalled()) refuse(INSTALL_PEERS);
  return {
    backends,
    named: librariesOf(flags.libraries, backends, flags.kept),
    isKeptOnly: flags.kept,
    baseline: flags.baseline,
    only:
      flags.only?.split(',').flatMap(scenariosOf) ??
      (flags.kept ? KEPT_COLUMNS : Object.keys(scenarios).filter((name) => !scenarios[name].isOptional)),
    rounds: Number(flags.rounds),
    effort: { warmMs: START_MS, ms: flags.seconds * 1_000, bytes: PAYLOAD_BYTES },
    writeDocs: flags['write-docs'],
  };
}
