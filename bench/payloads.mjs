// The CPU time to push and run a job with a large payload on Redis, compared with BullMQ. Each library has a producer that
// pushes one job after another, and a worker that runs them meanwhile.
import { setTimeout as pause } from 'node:timers/promises';
import { table } from './compare/docs/page.mjs';
import { figureOf, numberText, ratioOf, spreadText } from './compare/figures.mjs';
import { comparisons } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { withTestbed } from './compare/testbed.mjs';
import { SHAPES } from './payloads/shapes.mjs';
import { readCommandLine } from './support/command-line.mjs';
import { withProcesses } from './support/target-table.mjs';

const DRIVER = new URL('payloads/driver.mjs', import.meta.url).href;

/** `count` is the number of jobs in a round, and `target` the highest ratio that we aim for. */
const SIZES = {
  '1kb': { bytes: 1_000, count: 1_000, target: 1 },
  '100kb': { bytes: 100_000, count: 100, target: 1.3 },
  '10mb': { bytes: 10_000_000, count: 2, target: 1.3 },
};
/** Our library, and then its peer. BullMQ keeps the data of a finished job, so our kept jobs have their arguments too. */
const MODES = { untracked: ['ours', 'bullmq'], kept: ['tracked-with-data', 'bullmq-keeping-jobs'] };
const PARTS = ['producer', 'worker', 'redis'];
const WARM_UP_ROUNDS = 2;
/** The last ack and the garbage collector's threads belong to the round. */
const SETTLE_MS = 100;

const flags = readCommandLine({
  rounds: 5,
  concurrency: 1,
  modes: Object.keys(MODES),
  shapes: Object.keys(SHAPES),
  sizes: Object.keys(SIZES),
});

async function redisMicros({ admin }) {
  const seconds = (await admin.info('cpu')).matchAll(/^used_cpu_(?:sys|user):(\S+)/gm);
  return seconds.reduce((sum, [, each]) => sum + each * 1e6, 0);
}

/** Returns the microseconds for each job, by part and in all. */
async function runRound(testbed, [producer, worker], count) {
  const read = () => Promise.all([producer.ask('cpuMicros'), worker.ask('cpuMicros'), redisMicros(testbed)]);
  const before = await read();
  await Promise.all([producer.ask('push', { count }), worker.ask('untilHandled', { count })]);
  await pause(SETTLE_MS);
  const used = (await read()).map((micros, index) => (micros - before[index]) / count);
  const total = used.reduce((sum, micros) => sum + micros);
  return { ...Object.fromEntries(PARTS.map((part, index) => [part, used[index]])), total };
}

/** Returns the rounds, each with our costs and those of the peer. */
async function measure(testbed, processes, mode, shape, { bytes, count }) {
  const where = await testbed.fresh();
  const sides = [processes.slice(0, 2), processes.slice(2)];
  for (const [side, [producer, worker]] of sides.entries()) {
    const library = comparisons.redis.libraries.find(({ name }) => name === MODES[mode][side]);
    const options = { driver: library.driver, options: library.options ?? {} };
    await Promise.all([producer, worker].map((each) => each.open({ options }, where)));
    const length = await producer.ask('prepare', { shape, bytes });
    await worker.ask('work', { concurrency: flags.concurrency, length });
  }
  const rounds = [];
  for (let index = 0; index < WARM_UP_ROUNDS + flags.rounds; index += 1) {
    const round = [];
    for (const side of index % 2 === 0 ? [0, 1] : [1, 0])
      round[side] = await runRound(testbed, sides[side], count);
    if (index >= WARM_UP_ROUNDS) rounds.push(round);
  }
  await Promise.all(processes.map((each) => each.ask('close')));
  return rounds;
}

function cellsOf(rounds, { target }) {
  const both = (part) =>
    [0, 1].map((side) => numberText(figureOf(rounds.map((round) => round[side][part])))).join(' / ');
  const ratio = ratioOf(rounds, (round) => round.map(({ total }) => total));
  const verdict = `${target.toFixed(1)}${ratio.median > target ? ' (missed)' : ''}`;
  return [...[...PARTS, 'total'].map(both), spreadText(ratio), verdict];
}

LibraryProcess.stopAllOnSignal();
const rows = [['Payload', 'Producer', 'Worker', 'Redis', 'Sum', 'Ratio', 'Target']];
await withTestbed('redis', {}, async (testbed) => {
  await withProcesses(4, DRIVER, async (processes) => {
    // The sizes come first, so that small payloads do not pay for the garbage of large ones.
    for (const size of flags.sizes) {
      for (const mode of flags.modes) {
        for (const shape of flags.shapes) {
          const rounds = await measure(testbed, processes, mode, shape, SIZES[size]);
          rows.push([`${size}, ${mode}, ${shape}`, ...cellsOf(rounds, SIZES[size])]);
          console.error(rows.at(-1).join('  '));
        }
      }
    }
  });
  console.log(
    `\nµs of CPU time for each job on ${testbed.settings}, as ours / BullMQ's:\n\n${table(rows, 1)}`,
  );
});
