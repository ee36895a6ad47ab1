// Whether finding, rescheduling, replacing and removing a job by its key takes longer where more jobs are delayed.
import { randomBytes } from 'node:crypto';
import { parseArgs } from 'node:util';
import { applicationOver, Ping } from './support/ping-application.mjs';
import { backendOf } from './support/ping-backend.mjs';
import { KEY_STORES } from './support/key-stores.mjs';

const USAGE = `Usage: npm run bench -- keys [--backends=redis,postgres,mariadb] [--small=1000] [--large=1000000] [--rounds=300] [--json]
It uses its own prefixes and databases on the servers of KINETIS_TEST_REDIS_URL, KINETIS_TEST_POSTGRES_URL and
KINETIS_TEST_MARIADB_URL, or of this machine, and deletes them at the end. A million jobs need about 1 GB in Redis.`;

/** The median among many jobs may be this many times the one among few. */
const MOST = 1.5;
const WARM_UP_ROUNDS = 30;
const PUSHES_AT_ONCE = 2_000;
const DAY_MS = 24 * 3_600_000;

const { values: flags } = parseArgs({
  options: {
    backends: { type: 'string', default: Object.keys(KEY_STORES).join() },
    small: { type: 'string', default: '1000' },
    large: { type: 'string', default: '1000000' },
    rounds: { type: 'string', default: '300' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
const backends = flags.backends.split(',');
const [small, large, rounds] = [flags.small, flags.large, flags.rounds].map(Number);
const targets = WARM_UP_ROUNDS + rounds;
const isValid =
  [small, large, rounds].every((count) => Number.isInteger(count) && count > 0) &&
  backends.every((name) => Object.hasOwn(KEY_STORES, name));
if (flags.help || !isValid || targets > Math.min(small, large)) {
  console.log(`${USAGE}\nEach size must exceed the rounds by at least ${WARM_UP_ROUNDS}.`);
  process.exit(flags.help ? 0 : 64);
}

// An interrupted run still deletes what it stored.
const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => interruption.abort());

const results = [];
for (const backend of backends) results.push(...(await measureBackend(backend)));
if (flags.json) console.log(JSON.stringify({ small, large, rounds, results }));
else report();

async function measureBackend(backend) {
  const sides = [];
  try {
    for (const size of [small, large]) {
      const side = {
        size,
        store: await KEY_STORES[backend](`kinetis_test_${randomBytes(6).toString('hex')}`),
        millis: {},
      };
      sides.push(side);
      const { name, options } = side.store.backend;
      Object.assign(
        side,
        await applicationOver(await backendOf({ name, options: { ...options, stateStore: true } })),
      );
      await fill(side, backend);
      await side.store.analyze();
    }
    for (let round = 0; round < targets; round += 1) {
      interruption.signal.throwIfAborted();
      for (const side of round % 2 === 0 ? sides : sides.toReversed()) await measureRound(side, round);
    }
    return Object.keys(sides[0].millis).map((operation) => {
      const [smallMs, largeMs] = sides.map(({ millis }) => median(millis[operation].slice(WARM_UP_ROUNDS)));
      return { backend, operation, smallMs, largeMs, ratio: largeMs / smallMs };
    });
  } finally {
    for (const { app, store } of sides) {
      await app?.close();
      await store.close();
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
    interruption.signal.throwIfAborted();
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

function median(values) {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];
}

function report() {
  console.log(
    `Median of ${rounds} calls among ${small} and ${large} delayed jobs (goal: a ratio of at most ${MOST})`,
  );
  for (const { backend, operation, smallMs, largeMs, ratio } of results) {
    const times = [smallMs, largeMs].map((value) => `${value.toFixed(2).padStart(8)} ms`).join('');
    console.log(
      `${backend.padEnd(10)}${operation.padEnd(12)}${times}${ratio.toFixed(2).padStart(8)}${ratio > MOST ? '  missed' : ''}`,
    );
  }
}
