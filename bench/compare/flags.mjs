// Parses the command line of compare.mjs. Invalid input exits with code 64.
import { existsSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { comparisons, KEPT_COLUMNS, node24 } from './libraries.mjs';
import { scenarios } from './scenarios.mjs';

const names = Object.keys(comparisons);
const USAGE = `Usage: npm run bench -- <all | ${names.join(' | ')}>… [options]
  --only=<a,b>    Takes only these measurements. The part before a dot selects a group, such as drain.
                  ${Object.keys(scenarios).join(', ')}
  --peers=<a,b>   Compares only with these libraries, or with none. "bare" is a minimal queue on the client library.
  --libraries=<a,b>  Measures only these setups and peers, such as tracked,pg-boss.
  --kept          Measures only the table "Jobs kept", and for longer: it defaults to --rounds=5 --seconds=1.
  --rounds=3      How often each measurement is taken.
  --warm=0.25     The seconds before a measurement starts to count.
  --seconds=0.5   The seconds for which it counts. A drain that prefetches or keeps its jobs counts twice as long.
  --bytes=200     The size of a payload.
  --json          Prints one line of JSON for each backend.
  --write-docs    Saves the results in docs/performance/, and updates the performance page and the README.
  --remake-docs   Updates the same pages from the saved results, without measuring.`;

const text = (value) => ({ type: 'string', default: value });
const options = {
  only: { type: 'string' },
  peers: { type: 'string' },
  libraries: { type: 'string' },
  kept: { type: 'boolean' },
  rounds: { type: 'string' },
  warm: text('0.25'),
  seconds: { type: 'string' },
  bytes: text('200'),
  json: { type: 'boolean' },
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

function peersOf(list, backends) {
  const peers = list?.split(',').filter((name) => name !== 'none');
  const known = backends.flatMap((backend) => comparisons[backend].libraries.map(({ name }) => name));
  const unknown = peers?.find((name) => !known.includes(name));
  if (unknown !== undefined) refuse(`Expected libraries among ${known.join(', ')}, but got "${unknown}".`);
  return peers;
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
  for (const name of ['rounds', 'warm', 'seconds', 'bytes']) {
    if (!(Number(flags[name]) > 0)) refuse(`Expected --${name} to be above 0, but got "${flags[name]}".`);
  }
  if (flags['write-docs'] && (flags.only ?? flags.peers ?? flags.libraries) !== undefined)
    refuse(
      'The page shows whole comparisons, so --write-docs cannot be used with --only, --peers or --libraries.',
    );
  const needsNode24 = backends.some((backend) => comparisons[backend].needsNode24);
  if (!existsSync(new URL('../peers/node_modules', import.meta.url)) || (needsNode24 && !existsSync(node24)))
    refuse(
      'The peers are not installed. Run `npm ci --prefix bench/peers && npm ci --prefix bench/runtime`.',
    );
  return {
    backends,
    peers: peersOf(flags.peers, backends),
    named: peersOf(flags.libraries, backends) ?? (flags.kept ? backends.flatMap(keepersOn) : undefined),
    kept: flags.kept,
    only: flags.only?.split(',').flatMap(scenariosOf) ?? (flags.kept ? KEPT_COLUMNS : Object.keys(scenarios)),
    rounds: Number(flags.rounds),
    effort: { warmMs: flags.warm * 1_000, ms: flags.seconds * 1_000, bytes: Number(flags.bytes) },
    json: flags.json,
    writeDocs: flags['write-docs'],
  };
}
