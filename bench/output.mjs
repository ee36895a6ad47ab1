// The delay from `write()` to a reader in another process, the requests of many streams, and the cost of a long stream.
import { withProxy } from './compare/proxy.mjs';
import { atLeast, atMost, below } from './compare/targets.mjs';
import { readCommandLine } from './support/command-line.mjs';
import { numberOf, printTargetTable, withProcesses } from './support/target-table.mjs';

const { backends, seconds, jobs } = readCommandLine({ seconds: 20, jobs: 200 }, ['redis', 'postgres']);

const streams = (count, perSecond, duration) => ({
  jobs: count,
  pieces: Math.ceil(perSecond * duration),
  gapMs: 1_000 / perSecond,
});
const WARM_UP = streams(jobs, 50, 2);
const LOAD = streams(jobs, 50, seconds);
const DELAYED = {
  'one stream': streams(1, 50, seconds / 2),
  'after pauses': streams(1, 1, 2 * seconds),
  [`${jobs} streams`]: LOAD,
};
const [SHORT, LONG] = [seconds / 10, seconds].map((duration) => ({
  ...streams(1, 1_000, duration),
  isMetered: true,
}));

const P95_BELOW_100 = { ...below(100), goal: '95th < 100' };
const SAME_COST = { ...atMost(1.25), goal: '≤ 1.25 times' };
/** Between two measurements, a heap changes by about this much without any stream. */
const HEAP_NOISE_BYTES = 256 * 1_024;

/** Opens both processes on an empty store, each through its proxy if it has one. */
async function connect({ testbed, worker, reader }, proxies = []) {
  const where = await testbed.fresh({ kind: 'ours' });
  await Promise.all([worker, reader].map((child, n) => child.open({}, proxies[n]?.reroute(where) ?? where)));
  await worker.ask('work', { concurrency: jobs });
  await writeAndRead({ worker, reader }, WARM_UP);
  return { [Symbol.asyncDispose]: () => Promise.all([worker, reader].map((child) => child.ask('close'))) };
}

async function writeAndRead({ worker, reader }, stream) {
  const ids = await reader.ask('push', stream);
  const read = await reader.ask('read', { ...stream, ids });
  return { ids, read, written: await worker.ask('written') };
}

/** Returns the result of `action`, and the requests and bytes of each proxy meanwhile. */
async function counting(proxies, action) {
  const trafficNow = () => Promise.all(proxies.map((proxy) => proxy.traffic()));
  const [before, result, after] = [await trafficNow(), await action(), await trafficNow()];
  return [
    result,
    ...after.map(({ requests, bytes }, n) => ({
      requests: requests - before[n].requests,
      bytes: bytes - before[n].bytes,
    })),
  ];
}

/** This runs without proxies, which would add to the delay. */
async function* delays(setup) {
  await using _ = await connect(setup);
  for (const [name, stream] of Object.entries(DELAYED)) {
    const { delayMs } = (await writeAndRead(setup, stream)).read;
    const text = Object.values(delayMs).map(Math.round).join(' / ');
    yield [`Delay, ${name}, ms`, delayMs.p95, P95_BELOW_100, text];
  }
}

/** The requests include the start and the end of each job and reader. */
async function* manyStreams(setup, proxies) {
  const [{ read, written }, worker, reader] = await counting(proxies, () => writeAndRead(setup, LOAD));
  const writingSeconds = Math.max(...written.map(({ ms }) => ms)) / 1_000;
  yield [`${jobs} streams: requests per second, worker`, worker.requests / writingSeconds, below(100)];
  yield [`${jobs} streams: requests per second, reader`, reader.requests / writingSeconds, below(100)];
  yield [`${jobs} streams: pieces per second of each`, LOAD.pieces / writingSeconds, atLeast(49)];
  yield [`${jobs} streams: pieces read, %`, (100 * read.received) / (jobs * LOAD.pieces), atLeast(100)];
}

async function costsOf(setup, proxies, stream) {
  const [{ ids, read, written }, worker, live] = await counting(proxies, () => writeAndRead(setup, stream));
  const [lateRead, , late] = await counting(proxies, () => setup.reader.ask('read', { ...stream, ids }));
  return {
    Writer: { ...written[0], ...worker },
    'Live reader': { ...read, ...live },
    'Late reader': { ...lateRead, ...late },
  };
}

async function* costs(setup, proxies) {
  // The first stream releases what earlier streams have left in the heap.
  await costsOf(setup, proxies, SHORT);
  const [short, long] = [await costsOf(setup, proxies, SHORT), await costsOf(setup, proxies, LONG)];
  const units = { cpuMicros: 'CPU µs', bytes: 'bytes on the wire', heapBytes: 'retained bytes' };
  for (const role of Object.keys(short)) {
    for (const [cost, unit] of Object.entries(units)) {
      const [few, many] = [short[role][cost] / SHORT.pieces, long[role][cost] / LONG.pieces];
      const floor = cost === 'heapBytes' ? HEAP_NOISE_BYTES / LONG.pieces : 0;
      yield [
        `${role}: ${unit} per piece`,
        many / Math.max(few, floor),
        SAME_COST,
        `${numberOf(few)} → ${numberOf(many)}`,
      ];
    }
  }
}

async function* throughProxies(setup, proxies) {
  await using _ = await connect(setup, proxies);
  yield* manyStreams(setup, proxies);
  yield* costs(setup, proxies);
}

await withProcesses(2, import.meta.resolve('./output/driver.mjs'), ([worker, reader]) =>
  printTargetTable(backends, async function* (testbed) {
    const setup = { testbed, worker, reader };
    yield* delays(setup);
    yield* await withProxy(testbed, {}, (first) =>
      withProxy(testbed, {}, (second) => Array.fromAsync(throughProxies(setup, [first, second]))),
    );
  }),
);
