// Drains PostgreSQL with a handler that makes one short call for any number of jobs, compared with pg-boss.
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { comparisons, node24 } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { openTestbed } from './compare/testbeds/postgres.mjs';

const CHUNK = { size: 100, callMs: 2 };
const BACKLOG = 50_000;
const ROUNDS = 3;

const flags = process.argv.slice(2);
if (flags.some((flag) => flag !== '--json')) {
  console.log(`Usage: npm run bench -- chunks [--json]
Peers are installed by: npm ci --prefix bench/peers && npm ci --prefix bench/runtime`);
  process.exit(flags.includes('--help') ? 0 : 64);
}

const libraryOf = (name, options) => ({
  ...comparisons.postgres.libraries.find((library) => library.name === name),
  options: { chunk: CHUNK, ...options },
  node: node24,
});
const contenders = Object.entries({
  chunks: libraryOf('ours'),
  'tracked chunks': libraryOf('ours', { tracked: true }),
  'pg-boss': libraryOf('pg-boss'),
});

async function jobsPerSecond(library, concurrency) {
  const where = await testbed.fresh(library);
  const child = await LibraryProcess.start(library, where);
  try {
    const count = await child.ask('fill', { least: BACKLOG, count: BACKLOG, bytes: 200, ms: 0 });
    await testbed.filled?.(where);
    return (await child.ask('drain', { name: 'chunks', concurrency, count, warmMs: 1_000, ms: 2_000 }))
      .perSecond;
  } finally {
    await child.end({ kill: true });
  }
}

async function measure(concurrency) {
  const rounds = Array.from({ length: ROUNDS }, () => ({}));
  for (const [index, rates] of rounds.entries()) {
    for (const [name, library] of index % 2 === 0 ? contenders : contenders.toReversed())
      rates[name] = await jobsPerSecond(library, concurrency);
  }
  return contenders.map(([name]) => ({
    name,
    concurrency,
    perSecond: figureOf(rounds.map((rates) => rates[name])),
    overPeer: ratioOf(rounds, (rates) => [rates[name], rates['pg-boss']]),
  }));
}

const lineOf = ({ name, concurrency, perSecond, overPeer }) =>
  `${name} at concurrency ${concurrency}: ${numberText(perSecond)} jobs/s, ${spreadText(overPeer)} of pg-boss${name === 'pg-boss' ? '' : ' (goal: at least 1.5)'}`;

const testbed = await openTestbed();
// Ending the processes fails the measurement, which closes the server.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => void LibraryProcess.stopAll());
try {
  const results = [...(await measure(1)), ...(await measure(4))];
  console.log(flags.includes('--json') ? JSON.stringify(results) : results.map(lineOf).join('\n'));
} finally {
  await testbed.close();
}
