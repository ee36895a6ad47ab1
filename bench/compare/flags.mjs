// Parses the command line of compare.mjs. Invalid input exits with code 64.
import { parseArgs } from 'node:util';
import { comparisons, HEADLINE_BACKENDS } from './libraries.mjs';
import { PAYLOAD_BYTES } from './payload.mjs';
import { arePeersInstalled, INSTALL_PEERS } from './peers.mjs';
import { scenarios } from './scenarios.mjs';

const WARM_UP_MS = 250;
const names = Object.keys(comparisons);
const USAGE = `Usage: npm run bench -- <all | ${names.join(' | ')}>… [options]
  --only=<a,b>    Takes only these measurements. The part before a dot selects a group, such as drain.
                  ${Object.keys(scenarios).join(', ')}
  --libraries=<a,b>  Measures only these setups and peers, such as tracked,pg-boss.
  --rounds=3      How often each measurement is taken.
  --seconds=0.5   The seconds that count, after a warm-up. A drain on Redis or PostgreSQL, or with prefetch, counts twice as long.
  --write-docs    Saves the results in docs/performance/, and updates the performance page and the README.
  --remake-docs   Updates the same pages from the saved results, without measuring.`;

const options = {
  only: { type: 'string' },
  libraries: { type: 'string' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '0.5' },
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

function checkIsWhole({ only, libraries }, backends) {
  if (only !== undefined || libraries !== undefined)
    refuse('The page shows whole comparisons, so --write-docs cannot be used with --only or --libraries.');
  const isNamed = (backend) => backends.includes(backend);
  if (HEADLINE_BACKENDS.some(isNamed) && !HEADLINE_BACKENDS.every(isNamed))
    refuse(
      `The README's figures come from one run, so --write-docs needs ${HEADLINE_BACKENDS.join(' and ')} together.`,
    );
}

export function readFlags() {
  const { values: flags, positionals } = parsed();
  if (flags.help) {
    console.log(USAGE);
    process.exit(0);
  }
  if (flags['remake-docs']) return { backends: [], writeDocs: true };
  const backends = positionals.includes('all') ? names : positionals;
  if (backends.length === 0 || backends.some((name) => !names.includes(name)))
    refuse(`Expected backends among ${names.join(', ')}, but got "${backends.join(' ')}".`);
  for (const name of ['rounds', 'seconds']) {
    if (!(Number(flags[name]) > 0)) refuse(`Expected --${name} to be above 0, but got "${flags[name]}".`);
  }
  if (flags['write-docs']) checkIsWhole(flags, backends);
  if (!arePeersInstalled(backends)) refuse(INSTALL_PEERS);
  return {
    backends,
    named: librariesOf(flags.libraries, backends),
    only: flags.only?.split(',').flatMap(scenariosOf) ?? Object.keys(scenarios),
    rounds: Number(flags.rounds),
    effort: { warmMs: WARM_UP_MS, ms: flags.seconds * 1_000, bytes: PAYLOAD_BYTES },
    writeDocs: flags['write-docs'],
  };
}
