// Compares the CPU time of a worker that drains Redis, with and without a key. Each job has one short sensitive argument.
import { randomBytes } from 'node:crypto';
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { comparisons } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { openTestbed } from './compare/testbeds/redis.mjs';
import { readCommandLine } from './support/command-line.mjs';

const { rounds: roundCount, tracked } = readCommandLine({ rounds: 7, tracked: false });

/** Each backlog lasts about three seconds. */
const BACKLOGS = new Map([
  [1, 40_000],
  [10, 100_000],
  [100, 150_000],
]);

const libraryOf = (features) => ({
  ...comparisons.redis.libraries.find(({ name }) => name === 'ours'),
  options: { hasSecret: true, tracked, features },
});
const contenders = Object.entries({
  'no key': libraryOf({}),
  'no key, as a control': libraryOf({}),
  'a key': libraryOf({ encryption: { keys: [randomBytes(32).toString('base64')] } }),
});

async function cpuMicrosPerJob(library, concurrency, backlog) {
  const child = await LibraryProcess.start(library, await testbed.fresh(library));
  try {
    const count = await child.ask('fill', { count: backlog });
    return (await child.ask('drain', { concurrency, count, warmMs: 1_500, ms: 1_500 })).cpuMicrosPerJob;
  } finally {
    await child.kill();
  }
}

async function measure(concurrency, backlog) {
  const rounds = Array.from({ length: roundCount }, () => ({}));
  for (const [index, times] of rounds.entries()) {
    for (const [name, library] of index % 2 === 0 ? contenders : contenders.toReversed())
      times[name] = await cpuMicrosPerJob(library, concurrency, backlog);
  }
  for (const [name] of contenders) {
    const time = numberText(figureOf(rounds.map((times) => times[name])));
    const ratio = spreadText(ratioOf(rounds, (times) => [times[name], times['no key']]));
    console.log(`Concurrency ${concurrency} with ${name}: ${time} µs for each job, ratio ${ratio}`);
  }
}

LibraryProcess.stopAllOnSignal();
const testbed = await openTestbed();
try {
  for (const [concurrency, backlog] of BACKLOGS) await measure(concurrency, backlog);
} finally {
  await testbed.close();
}
