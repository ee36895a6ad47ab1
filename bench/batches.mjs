// Measures batches and flows: the cost of a member by batch size, one parent with many children, and four workers.
import { parseArgs } from 'node:util';
import { figureOf, ratioOf } from './compare/figures.mjs';
import { comparisons, node24 } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';

const PEERS = { redis: 'bullmq', postgres: 'pg-boss' };
const SMALL = 1_000;
const CONCURRENCY = 100;
/** Four workers at concurrency 10 need more than two cores, so the default of 1 is measured too. */
const WAITING = [1, 10].map((concurrency) => ({ concurrency, handlerMs: 5, count: 1_000 * concurrency }));
const USAGE = `Usage: npm run bench -- batches <${Object.keys(PEERS).join(' | ')}> [options]
  --size=100000      the members of the large batch, which is compared with batches of ${SMALL}. Try 1000000.
  --children=10000   the children of one parent
  --rounds=3         how often the parent is measured. The large batch is measured once.
  --json             prints the figures as JSON
Peers are installed by: npm ci --prefix bench/peers && npm ci --prefix bench/runtime`;

function readFlags() {
  const text = (value) => ({ type: 'string', default: value });
  const yes = { type: 'boolean' };
  const options = { size: text('100000'), children: text('10000'), rounds: text('3'), json: yes, help: yes };
  try {
    const { values, positionals } = parseArgs({ allowPositionals: true, options });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    const [backend = 'none'] = positionals;
    if (!Object.hasOwn(PEERS, backend)) throw new Error(`Expected a backend, but got ${backend}.`);
    const counts = ['size', 'children', 'rounds'].map((name) => {
      if (/^[1-9]\d*$/.test(values[name])) return [name, Number(values[name])];
      throw new Error(`Expected --${name} to be an integer above 0, but got "${values[name]}".`);
    });
    return { backend, json: values.json, ...Object.fromEntries(counts) };
  } catch (error) {
    console.error(`${error.message}\n${USAGE}`);
    return process.exit(64);
  }
}

const { backend, size, children, rounds, json } = readFlags();
const { libraries, needsNode24 } = comparisons[backend];
const libraryOf = (name, fanOut) => ({
  ...libraries.find((library) => library.name === name),
  options: { fanOut },
  node: needsNode24 ? node24 : process.execPath,
});
const contenders = {
  batch: libraryOf('ours', 'batch'),
  flow: libraryOf('ours', 'flow'),
  [PEERS[backend]]: libraryOf(PEERS[backend], 'flow'),
};

/**
 * Starts a producer and idle workers on an empty server, and warms them up. Then it runs `count` children `times` times.
 * Each run lasts from the producer's first call until the parent starts.
 */
async function measure(
  testbed,
  library,
  { count, times = 1, workers = 1, concurrency = CONCURRENCY, handlerMs },
) {
  const where = await testbed.fresh(library);
  const producer = await LibraryProcess.start(library, where);
  const all = [producer];
  try {
    for (let n = 0; n < workers; n += 1) all.push(await LibraryProcess.start(library, where));
    await Promise.all(all.slice(1).map((worker) => worker.ask('awaitParents', { concurrency, handlerMs })));
    const run = async (members) => {
      const parent = new Promise((onStarted, onFailed) => {
        for (const each of all) Object.assign(each, { onStarted, onFailed });
      });
      const [from, { at }] = await Promise.all([
        producer.ask('fanOut', { count: members, bytes: 200 }),
        parent,
      ]);
      return at - from;
    };
    const usage = () => Promise.all(all.map((each) => each.ask('usage')));
    for (let n = 0; n < 5 * workers; n += 1) await run(Math.min(count, SMALL, 200 * concurrency));
    const before = await usage();
    let ms = 0;
    for (let n = 0; n < times; n += 1) ms += await run(count);
    const after = await usage();
    const cpuMicros = after.reduce((sum, each, index) => sum + each.cpuMicros - before[index].cpuMicros, 0);
    const members = count * times;
    return {
      ms,
      micros: (ms * 1_000) / members,
      cpuMicros: cpuMicros / members,
      producerMb: after[0].peakRssMb,
    };
  } finally {
    await Promise.all(all.map((each) => each.end({ kill: true })));
  }
}

async function measureAll(testbed) {
  const small = await measure(testbed, contenders.batch, {
    count: SMALL,
    times: Math.min(Math.ceil(size / SMALL), 20),
  });
  const large = await measure(testbed, contenders.batch, { count: size });
  const fourWorkers = await measure(testbed, contenders.batch, { count: size, workers: 4 });
  const scaling = [];
  for (const settings of WAITING) {
    const msOf = async (workers) => (await measure(testbed, contenders.batch, { ...settings, workers })).ms;
    scaling.push({ ...settings, ratio: (await msOf(1)) / (await msOf(4)) });
  }
  const parentRounds = [];
  for (let round = 0; round < rounds; round += 1) {
    const times = {};
    for (const [name, library] of Object.entries(contenders))
      times[name] = (await measure(testbed, library, { count: children })).ms;
    parentRounds.push(times);
  }
  const parents = Object.keys(contenders).map((name) => ({
    name,
    ms: figureOf(parentRounds.map((times) => times[name])),
    speedOverPeer: ratioOf(parentRounds, (times) => [times[PEERS[backend]], times[name]]),
  }));
  return { backend, server: testbed.settings, size, children, small, large, fourWorkers, scaling, parents };
}

function report({ server, small, large, fourWorkers, scaling, parents }) {
  const number = (value) => value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 2 : 0 });
  const cost = (what, { micros, cpuMicros, producerMb }) =>
    `  ${what}: ${number(micros)} µs and ${number(cpuMicros)} µs of Node's CPU time per member, ` +
    `${number(producerMb)} MB at most in the producer`;
  return [
    `${backend}: ${server}; concurrency ${CONCURRENCY} in each worker`,
    'Cost per member',
    cost(`batches of ${number(SMALL)}`, small),
    cost(`one batch of ${number(size)}, filled in parts`, large),
    cost('the same with four workers', fourWorkers),
    `  large ÷ small: ${number(large.micros / small.micros)} in time, ${number(large.cpuMicros / small.cpuMicros)} in CPU time (goal: about 1)`,
    `  speed of four workers ÷ one: ${number(large.ms / fourWorkers.ms)}`,
    ...scaling.map(
      ({ handlerMs, concurrency, ratio }) =>
        `  the same with ${handlerMs} ms handlers at concurrency ${concurrency}: ${number(ratio)} (goal: at least 3.5)`,
    ),
    `One parent with ${number(children)} children (goal: at least the speed of ${PEERS[backend]})`,
    ...parents.map(
      ({ name, ms, speedOverPeer: { median, min, max } }) =>
        `  ${name}: ${number(ms.median)} ms, ${number(median)} times the speed (${number(min)} to ${number(max)})`,
    ),
  ].join('\n');
}

const testbed = await (await import(`./compare/testbeds/${backend}.mjs`)).openTestbed();
// Ending the processes fails the measurement, which closes the server.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => void LibraryProcess.stopAll());
try {
  const figures = await measureAll(testbed);
  console.log(json ? JSON.stringify(figures) : report(figures));
} catch (error) {
  console.error(`The run failed: ${error.message}`);
  process.exitCode = 1;
} finally {
  await LibraryProcess.stopAll();
  await testbed.close();
}
