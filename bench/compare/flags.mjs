// Parses the command line of compare.mjs. Invalid input exits with code 64.
import { parseArgs } from 'node:util';
import { comparisons } from './libraries.mjs';

const names = Object.keys(comparisons);
const USAGE = `Usage: npm run bench -- <${names.join(' | ')}> [options]
  --peers=<a,b>    only these of the peers (none: none)
  --only=<a,b>     these measurements: enqueue, drain, latency, or one of them, such as drain.c100; or scales: our own drain
                   by payload, worker processes and backlog (enqueue,drain,latency)
  --rounds=3       how often each library is measured, in turn
  --warm=2         seconds before a drain counts, half of them before pushes do: a new process runs code that is not compiled yet
  --seconds=1.5    how long one measurement counts
  --samples=200    pushes to an idle worker in a round, fewer where it is slow
  --bytes=200      length of a payload
  --json           the figures as JSON, nothing else
  --write-docs     saves the results in docs/performance/ and rebuilds docs/performance.md and its chart
  --remake-docs    rebuilds the page and the chart from the saved results, without measuring
Peers are installed by: npm ci --prefix bench/peers && npm ci --prefix bench/runtime`;

const MEASUREMENT =
  /^(enqueue(\.(one|inFlight100|bulk))?|drain(\.c10{0,2})?|latency|scales(\.(payload|processes|backlog))?)$/;

const text = (value) => ({ type: 'string', default: value });
const yes = { type: 'boolean', default: false };
const options = {
  peers: { type: 'string' },
  only: text('enqueue,drain,latency'),
  rounds: text('3'),
  warm: text('2'),
  seconds: text('1.5'),
  samples: text('200'),
  bytes: text('200'),
  json: yes,
  'write-docs': yes,
  'remake-docs': yes,
  help: yes,
};

export function refuse(message) {
  console.error(`${message}\n${USAGE}`);
  process.exit(64);
}

/** Only a whole comparison or a whole set of scaling results can be saved. */
function refuseParts(only, peers) {
  if (peers !== undefined)
    refuse('--peers cannot be used with --write-docs, because the page shows all peers.');
  const whole = ['enqueue,drain,latency', 'scales', 'enqueue,drain,latency,scales'];
  if (!whole.includes(only)) {
    refuse(`With --write-docs, --only must be one of ${whole.join(' | ')}, but got "${only}".`);
  }
}

function parsed() {
  try {
    return parseArgs({ allowPositionals: true, options });
  } catch (error) {
    return refuse(error.message);
  }
}

export function readFlags() {
  const { values: flags, positionals } = parsed();
  const [backend] = positionals;
  if (flags.help) {
    console.log(USAGE);
    process.exit(0);
  }
  if (!names.includes(backend)) refuse(`Expected a backend, but got ${backend ?? 'none'}.`);
  for (const name of ['rounds', 'warm', 'seconds', 'samples', 'bytes']) {
    if (!(Number(flags[name]) > 0))
      refuse(`Expected --${name} to be a number above 0, but got "${flags[name]}".`);
  }
  for (const part of flags.only.split(',')) {
    if (!MEASUREMENT.test(part)) refuse(`Expected --only to name measurements, but got "${part}".`);
  }
  if (flags['write-docs']) refuseParts(flags.only, flags.peers);
  const wanted = flags.peers?.split(',').filter((name) => name !== 'none');
  const known = comparisons[backend].libraries.filter(({ kind }) => kind === 'peer').map(({ name }) => name);
  for (const name of wanted ?? []) {
    if (!known.includes(name))
      refuse(`Expected --peers to be of ${known.join(', ') || 'none'}, but got "${name}".`);
  }
  return {
    backend,
    wanted,
    only: flags.only.split(','),
    rounds: Number(flags.rounds),
    effort: {
      warmMs: Number(flags.warm) * 1_000,
      ms: Number(flags.seconds) * 1_000,
      samples: Number(flags.samples),
      bytes: Number(flags.bytes),
    },
    json: flags.json,
    writeDocs: flags['write-docs'],
    remakeDocs: flags['remake-docs'],
  };
}
