// What idle callers of `result()`, `watch()` and `output()` cost, and how soon they notice a change in another process.
import { setTimeout as pause } from 'node:timers/promises';
import { quantile } from './compare/figures.mjs';
import { withProxy } from './compare/proxy.mjs';
import { servers } from './production/servers.mjs';
import { readCommandLine } from './support/command-line.mjs';
import { numberOf, printTargetTable, withProcesses } from './support/target-table.mjs';

const { backends, seconds, callers, calls, jobs } = readCommandLine(
  {
    seconds: 10,
    callers: ['100', '10000'],
    calls: ['result', 'watch', 'output'],
    jobs: ['plain', 'records'],
  },
  ['postgres', 'redis', 'mariadb', 'sqlite'],
);

/** Callers read more often at first. */
const SETTLE_MS = 30_000;
/** So many of the awaited jobs run after the idle time. */
const PROBES = 48;
const NOTICED = { result: ['end'], watch: ['start', 'progress', 'end'], output: ['end'] };

/** Only a private server has a CPU time of its own, and SQLite has no traffic. */
async function usageOf({ testbed, caller, proxy }) {
  const server = await servers[testbed.address?.protocol]?.usage(testbed);
  const traffic = await proxy?.traffic();
  return { at: performance.now(), caller: await caller.ask('cpuMs'), server: server?.cpuMs, ...traffic };
}

async function idleRows(setup) {
  await pause(SETTLE_MS);
  const [before, , after] = [await usageOf(setup), await pause(seconds * 1_000), await usageOf(setup)];
  const perMs = (name) => (after[name] - before[name]) / (after.at - before.at);
  return [
    ['CPU of the callers, % of a core', 100 * perMs('caller')],
    ['CPU of the server, % of a core', 100 * perMs('server')],
    ['KB per second', perMs('bytes')],
  ].map(([label, value]) => [label, Number.isNaN(value) ? '–' : numberOf(value)]);
}

async function noticeRows({ worker, caller }, call) {
  const [happened, noticed] = await Promise.all([
    worker.ask('runProbes', { count: PROBES }),
    caller.ask('noticed'),
  ]);
  return NOTICED[call].map((change) => {
    const delays = Object.entries(happened).map(([id, times]) => noticed[id][change] - times[change]);
    const text = [0.5, 0.95].map((share) => Math.round(quantile(delays, share))).join(' / ');
    return [`${change} noticed, median / 95th, ms`, text];
  });
}

async function measure(setup, { count, kind, call }) {
  const { testbed, worker, caller, proxy } = setup;
  const where = await testbed.fresh({ kind: 'ours' });
  await Promise.all([worker.open({}, where), caller.open({}, proxy?.reroute(where) ?? where)]);
  try {
    const ids = await worker.ask('push', { kind, count: count - PROBES, probes: PROBES });
    await testbed.maintain?.();
    await caller.ask('wait', { call, ...ids });
    return [...(await idleRows(setup)), ...(await noticeRows(setup, call))];
  } finally {
    await Promise.all([worker, caller].map((child) => child.ask('close')));
  }
}

const cases = callers.flatMap((count) =>
  jobs.flatMap((kind) => calls.map((call) => ({ count: Number(count), kind, call }))),
);

await withProcesses(2, import.meta.resolve('./waiters/driver.mjs'), ([worker, caller]) =>
  printTargetTable(backends, async function* (testbed) {
    for (const each of cases) {
      const through = (proxy) => measure({ testbed, worker, caller, proxy }, each);
      const rows = await (testbed.address === undefined ? through() : withProxy(testbed, {}, through));
      for (const [label, text] of rows)
        yield [`${numberOf(each.count)} × ${each.call}(), ${each.kind}: ${label}`, null, undefined, text];
    }
  }),
);
