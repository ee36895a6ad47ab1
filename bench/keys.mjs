// Whether finding, rescheduling, replacing and removing a job by its key takes longer where more jobs are delayed.
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { Job, KinetisQueueModule, provideJobs, Queue } from '../dist/lib/index.js';
import { median } from './compare/figures.mjs';
import { backendOf, openTestbed } from './compare/testbed.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';

const SIZES = { small: 1_000, large: 1_000_000, rounds: 300 };
const WARM_UP_ROUNDS = 30;
const PUSHES_AT_ONCE = 2_000;
const DAY_MS = 24 * 3_600_000;

const { backends, small, large, rounds } = readCommandLine(SIZES, ['redis', 'postgres', 'mariadb']);
const targets = WARM_UP_ROUNDS + rounds;
if (targets > Math.min(small, large)) {
  console.error(`Each size must exceed the rounds by at least ${WARM_UP_ROUNDS}.`);
  process.exit(64);
}
const signal = interruption();

class Ping {
  constructor(n) {
    this.n = n;
  }

  handle() {}
}
Job({ name: 'bench.ping', inject: [] })(Ping);

console.log(`Median of ${rounds} calls among ${small} and ${large} delayed jobs`);
for (const backend of backends) await measureBackend(backend);

async function applicationOn(testbed) {
  const backend = await backendOf((await testbed.fresh({ kind: 'ours' })).ours, { stateStore: true });
  class BenchModule {}
  const module = {
    module: BenchModule,
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend } })],
    providers: provideJobs(Ping),
  };
  return NestFactory.createApplicationContext(module, { logger: false });
}

async function measureBackend(backend) {
  const sides = [];
  try {
    for (const size of [small, large]) {
      const side = { size, testbed: await openTestbed(backend, { usesTestServer: true }), millis: {} };
      sides.push(side);
      side.app = await applicationOn(side.testbed);
      side.queue = side.app.get(Queue);
      await fill(side, backend);
      await side.testbed.maintain?.();
    }
    for (let round = 0; round < targets; round += 1) {
      signal.throwIfAborted();
      for (const side of round % 2 === 0 ? sides : sides.toReversed()) await measureRound(side, round);
    }
    for (const operation of Object.keys(sides[0].millis)) {
      const [smallMs, largeMs] = sides.map(({ millis }) => median(millis[operation].slice(WARM_UP_ROUNDS)));
      const times = `${smallMs.toFixed(2)} ms and ${largeMs.toFixed(2)} ms`;
      console.log(`${backend}, ${operation}: ${times}, ratio ${(largeMs / smallMs).toFixed(2)}`);
    }
  } finally {
    for (const { app, testbed } of sides) {
      await app?.close();
      await testbed.close();
    }
  }
}

function someTime() {
  return new Date(Date.now() + DAY_MS * (1 + 20 * Math.random()));
}

/** Every job has a key. The jobs to measure are also tracked, and are spread evenly among the others. */
async function fill({ queue, size }, backend) {
  const step = Math.floor(size / targets);
  for (let from = 0; from < size; from += PUSHES_AT_ONCE) {
    signal.throwIfAborted();
    const pushes = Array.from({ length: Math.min(PUSHES_AT_ONCE, size - from) }, (_, index) => {
      const n = from + index;
      const isTarget = n % step === 0 && n / step < targets;
      const key = isTarget ? { uniqueKey: `target-${n / step}`, track: true } : { uniqueKey: `other-${n}` };
      return queue.push(new Ping(n), { ...key, runAt: someTime() });
    });
    await Promise.all(pushes);
    if (from % 100_000 === 0) console.error(`${backend}: ${from + pushes.length} of ${size} jobs`);
  }
}

async function measureRound({ queue, millis }, round) {
  const uniqueKey = `target-${round}`;
  const timed = async (operation, call) => {
    const startedAt = performance.now();
    const result = await call();
    (millis[operation] ??= []).push(performance.now() - startedAt);
    if (result === null || result === false)
      throw new Error(`Expected ${operation} to find its job, but it did not.`);
    return result;
  };
  const job = await timed('find', () => queue.find(uniqueKey, Ping));
  await timed('reschedule', () => job.reschedule({ runAt: someTime() }));
  await timed('replace', () =>
    queue.push(new Ping(round), { uniqueKey, runAt: someTime(), onDuplicate: 'replace' }),
  );
  const replacement = await queue.find(uniqueKey, Ping);
  await timed('remove', () => replacement.cancel());
  // This keeps the size, and shows that the removal freed the key.
  if ((await queue.push(new Ping(round), { uniqueKey, runAt: someTime() })) === null)
    throw new Error('Expected a removed job to free its key, but the key is still held.');
}
