// What monitoring costs, whether its totals are exact, and how fast the commands and the dashboard respond.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Dashboard } from '../dist/lib/dashboard/handler.js';
import { dashboardSettings } from '../dist/lib/dashboard/options.js';
import { clientOf, pushOrders, reportWorkers, seed, STORES } from './support/busy-system.mjs';
import { pagesOf, queriesOf } from './support/on-call-queries.mjs';

const PARTS = { drain, idle, totals, queries };
const SIZES = { waiting: 1_000_000, drained: 20_000, counted: 100_000, 'idle-seconds': 60, rounds: 5 };
const WORKERS = 8;

const USAGE = `Usage: npm run bench -- on-call [--backends=${Object.keys(STORES).join()}] [--only=${Object.keys(PARTS).join()}] [--json]
  ${Object.entries(SIZES)
    .map(([name, size]) => `[--${name}=${size}]`)
    .join(' ')}
It starts its own Redis. It creates its own databases on the servers of KINETIS_TEST_POSTGRES_URL and
KINETIS_TEST_MARIADB_URL, or of this machine, and deletes them at the end.`;

const { values: flags } = parseArgs({
  options: {
    backends: { type: 'string', default: Object.keys(STORES).join() },
    only: { type: 'string', default: Object.keys(PARTS).join() },
    ...Object.fromEntries(
      Object.entries(SIZES).map(([name, size]) => [name, { type: 'string', default: String(size) }]),
    ),
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
const [backends, parts] = [flags.backends.split(','), flags.only.split(',')];
const sizes = Object.fromEntries(Object.keys(SIZES).map((name) => [name, Number(flags[name])]));
const isValid =
  Object.values(sizes).every((size) => Number.isInteger(size) && size > 0) &&
  backends.every((name) => Object.hasOwn(STORES, name)) &&
  parts.every((name) => Object.hasOwn(PARTS, name));
if (flags.help || !isValid) {
  console.log(USAGE);
  process.exit(flags.help ? 0 : 64);
}

// An interrupted run still deletes what it stored.
const interruption = new AbortController();
const { signal } = interruption;
const interrupted = once(signal, 'abort');
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interruption.abort());

const results = [];
for (const backend of backends) {
  for (const part of parts) {
    const store = await STORES[backend]();
    const clients = [];
    const connect = async (options) => clients[clients.push(await clientOf(store.backend, options)) - 1];
    try {
      for await (const result of PARTS[part](connect, store, backend)) report({ backend, ...result });
    } finally {
      await Promise.allSettled(clients.map((client) => client.close()));
      await store.close();
    }
  }
}
if (flags.json) console.log(JSON.stringify({ ...sizes, results }));

function report(result) {
  results.push(result);
  if (flags.json) return;
  const { backend, name, value, unit, most } = result;
  const goal = `goal: at most ${most}${value > most ? ', missed' : ''}`;
  console.log(
    `${backend.padEnd(10)}${name.padEnd(52)}${value.toFixed(1).padStart(8)} ${unit.padEnd(9)}${goal}`,
  );
}

function median(values) {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];
}

/** The two sides take turns, and the first round only warms up. */
async function* drain(connect, store) {
  let onJob;
  const handler = () => onJob();
  const sides = [await connect({ monitoring: false, handler }), await connect({ handler })];
  const rounds = [];
  for (let round = 0; round <= sizes.rounds; round += 1) {
    const costs = [];
    for (const side of round % 2 === 0 ? [0, 1] : [1, 0]) {
      await pushOrders(sides[side], sizes.drained, {}, signal);
      await store.analyze();
      let left = sizes.drained;
      const drained = new Promise((resolve) => (onJob = () => void ((left -= 1) === 0 && resolve())));
      const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
      const worker = await sides[side].workers.start({ concurrency: 50 });
      await Promise.race([drained, interrupted]);
      const { user, system } = process.cpuUsage(cpu);
      costs[side] = { time: performance.now() - startedAt, 'CPU time': user + system };
      await worker.stop();
    }
    if (round > 0) rounds.push(costs);
  }
  for (const cost of ['time', 'CPU time']) {
    const value = median(rounds.map(([off, on]) => (on[cost] / off[cost] - 1) * 100));
    yield { name: `added ${cost} of a plain drain`, value, unit: '%', most: 3 };
  }
}

/** Counts the calls that monitoring can make. The polls for jobs and timers do not depend on it. */
async function* idle(connect) {
  const requestsOf = async (monitoring) => {
    const { workers, queue } = await connect({ monitoring });
    await workers.start({ queues: Array.from({ length: 10 }, (_, n) => `q${n}`) });
    await sleep(2_000);
    const { store } = queue.connection.state('The benchmark');
    let requests = 0;
    const count = (owner, method) => {
      const original = owner[method].bind(owner);
      owner[method] = (...args) => {
        requests += 1;
        return original(...args);
      };
    };
    for (const method of ['read', 'write', 'list']) count(store, method);
    count(queue.connection.backend, 'count');
    await sleep(sizes['idle-seconds'] * 1_000, undefined, { signal });
    return requests;
  };
  const [off, on] = await Promise.all([false, true].map(requestsOf));
  yield {
    name: 'added by an idle worker in five seconds',
    value: ((on - off) * 5) / sizes['idle-seconds'],
    unit: 'requests',
    most: 1,
  };
}

async function* totals(connect, store) {
  const client = await connect();
  const program = new URL('support/order-worker.mjs', import.meta.url);
  const children = Array.from({ length: WORKERS }, () =>
    fork(program, [JSON.stringify(store.backend), 'default']),
  );
  const exits = children.map((child) => once(child, 'exit'));
  try {
    await Promise.race([Promise.all(children.map((child) => once(child, 'message'))), ...exits]);
    await pushOrders(client, sizes.counted, {}, signal);
    for (let left = 1; left > 0; await sleep(500, undefined, { signal })) {
      if (children.some((child) => !child.connected))
        throw new Error('A worker exited before the queue was empty.');
      const { ready, reserved } = await client.queue.counts('default');
      left = ready + reserved;
    }
  } finally {
    for (const child of children) if (child.connected) child.disconnect();
    await Promise.all(exits);
  }
  const { succeeded } = (await client.admin.metrics('default')).total;
  yield {
    name: `miscounted by ${WORKERS} workers, of ${sizes.counted}`,
    value: Math.abs(succeeded - sizes.counted),
    unit: 'jobs',
    most: 0,
  };
  yield {
    name: 'listed after a clean stop',
    value: (await client.admin.workers()).length,
    unit: 'workers',
    most: 0,
  };
}

/** SLOWLOG also counts the time in which Redis had no CPU, so each query gets the median of its rounds. */
async function* queries(connect, store, backend) {
  const client = await connect();
  const system = await seed(client, { jobs: sizes.waiting, signal });
  await store.analyze();
  const stopReports = await reportWorkers(client, system.queues);
  let slowest = { value: 0 };
  try {
    for (const [name, query] of Object.entries(queriesOf(client, system))) {
      const [times, blocks] = [[], []];
      await store.slowestMs?.();
      for (let round = 0; round < sizes.rounds; round += 1) {
        await sleep(0, undefined, { signal });
        const startedAt = performance.now();
        if (!(await query())) throw new Error(`The query of "${name}" returned a wrong result.`);
        times.push(performance.now() - startedAt);
        blocks.push((await store.slowestMs?.()) ?? 0);
      }
      yield { name, value: median(times), unit: 'ms', most: 1_000 };
      if (median(blocks) > slowest.value)
        slowest = { name: `slowest request (${name})`, value: median(blocks) };
    }
    if (['redis', 'postgres'].includes(backend)) yield* pages(client, system);
  } finally {
    await stopReports();
  }
  if (store.slowestMs) yield { ...slowest, unit: 'ms', most: 20 };
}

/** The overview fills the cache of counts. The first view of another page reads all else, and later views share that. */
async function* pages({ queue }, system) {
  const dashboard = new Dashboard([queue], dashboardSettings({ allowAnonymous: true }), console);
  const view = async (query) => {
    const startedAt = performance.now();
    const { status, body } = await dashboard.handle({ method: 'GET', url: `/?${query}`, headers: {} });
    if (status !== 200 || body.includes('unavailable')) throw new Error(`The page "${query}" failed.`);
    return performance.now() - startedAt;
  };
  await view('');
  await sleep(5_000);
  for (const [name, query] of Object.entries(pagesOf(system))) {
    const times = [];
    for (; times.length <= sizes.rounds; await sleep(500, undefined, { signal }))
      times.push(await view(query));
    yield { name: `page ${name}, first view`, value: times.shift(), unit: 'ms', most: 300 };
    yield { name: `page ${name}, later views`, value: median(times), unit: 'ms', most: 300 };
  }
}
