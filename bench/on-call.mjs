// What monitoring costs, and how fast the commands and the dashboard respond.
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Dashboard } from '../dist/lib/dashboard/handler.js';
import { dashboardSettings } from '../dist/lib/dashboard/options.js';
import { median } from './compare/figures.mjs';
import { withTestbed } from './compare/testbed.mjs';
import { clientOf, pushOrders, reportWorkers, seed } from './support/busy-system.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';
import { pagesOf, queriesOf } from './support/on-call-queries.mjs';

const SIZES = { waiting: 1_000_000, drained: 20_000, rounds: 5 };

const { backends, ...sizes } = readCommandLine(SIZES, ['redis', 'postgres', 'mariadb', 'sqlite']);
const signal = interruption();
const interrupted = once(signal, 'abort');

for (const backend of backends) {
  for (const part of ['redis', 'postgres'].includes(backend) ? [drain, queries] : [drain])
    await withTestbed(backend, { usesTestServer: true }, (testbed) => measure(part, testbed, backend));
}

async function measure(part, testbed, backend) {
  const { ours } = await testbed.fresh({ kind: 'ours' });
  const clients = [];
  const connect = async (options) => clients[clients.push(await clientOf(ours, options)) - 1];
  try {
    for await (const { name, value, unit } of part(connect, testbed))
      console.log(`${backend.padEnd(10)}${name.padEnd(40)}${value.toFixed(1).padStart(8)} ${unit}`);
  } finally {
    await Promise.allSettled(clients.map((client) => client.close()));
  }
}

/** The two sides take turns, and the first round only warms up. */
async function* drain(connect, testbed) {
  let onJob;
  const handler = () => onJob();
  const sides = [await connect({ monitoring: false, handler }), await connect({ handler })];
  const rounds = [];
  for (let round = 0; round <= sizes.rounds; round += 1) {
    const costs = [];
    for (const side of round % 2 === 0 ? [0, 1] : [1, 0]) {
      await pushOrders(sides[side], sizes.drained, {}, signal);
      await testbed.maintain?.();
      let left = sizes.drained;
      const drained = new Promise((resolve) => (onJob = () => void ((left -= 1) === 0 && resolve())));
      const cpu = process.cpuUsage();
      const worker = await sides[side].workers.start({ concurrency: 50 });
      await Promise.race([drained, interrupted]);
      const { user, system } = process.cpuUsage(cpu);
      costs[side] = user + system;
      await worker.stop();
    }
    if (round > 0) rounds.push(costs);
  }
  const value = median(rounds.map(([off, on]) => (on / off - 1) * 100));
  yield { name: 'added CPU time of a plain drain', value, unit: '%' };
}

/** The queries also warm up the process and the server for the pages. */
async function* queries(connect, testbed) {
  const client = await connect();
  const system = await seed(client, { jobs: sizes.waiting, signal });
  await testbed.maintain?.();
  const stopReports = await reportWorkers(client, system.queues);
  try {
    for (const [name, query] of Object.entries(queriesOf(client, system))) {
      const times = [];
      for (let round = 0; round < sizes.rounds; round += 1) {
        await sleep(0, undefined, { signal });
        const startedAt = performance.now();
        if (!(await query())) throw new Error(`The query of "${name}" returned a wrong result.`);
        times.push(performance.now() - startedAt);
      }
      yield { name, value: median(times), unit: 'ms' };
    }
    yield* pages(client, system);
  } finally {
    await stopReports();
  }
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
    yield { name: `page ${name}, first view`, value: times.shift(), unit: 'ms' };
    yield { name: `page ${name}, later views`, value: median(times), unit: 'ms' };
  }
}
