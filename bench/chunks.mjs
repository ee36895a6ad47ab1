// Drains PostgreSQL with a handler that makes one short call for any number of jobs, compared with pg-boss.
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { CHUNK, comparisons } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { openTestbed } from './compare/testbeds/postgres.mjs';
import { readCommandLine } from './support/command-line.mjs';

const BACKLOG = 50_000;
const ROUNDS = 3;

readCommandLine();

const libraryOf = (name, options) => ({
  ...comparisons.postgres.libraries.find((library) => library.name === name),
  options: { chunk: CHUNK, ...options },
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
    const count = await child.ask('fill', { count: BACKLOG });
    await testbed.filled();
    return (await child.ask('drain', { concurrency, count, warmMs: 1_000, ms: 2_000 })).perSecond;
  } finally {
    await child.kill();
  }
}

async function measure(concurrency) {
  const rounds = Array.from({ length: ROUNDS }, () => ({}));
  for (const [index, rates] of rounds.entries()) {
    for (const [name, library] of index % 2 === 0 ? contenders : contenders.toReversed())
      rates[name] = await jobsPerSecond(library, concurrency);
  }
  for (const [name] of contenders) {
    const rate = numberText(figureOf(rounds.map((rates) => rates[name])));
    const ratio = spreadText(ratioOf(rounds, (rates) => [rates[name], rates['pg-boss']]));
    console.log(`${name} at concurrency ${concurrency}: ${rate} jobs/s, ${ratio} of pg-boss`);
  }
}

LibraryProcess.stopAllOnSignal();
const testbed = await openTestbed();
try {
  for (const concurrency of [1, 4]) await measure(concurrency);
} finally {
  await testbed.close();
}
