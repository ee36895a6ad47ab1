// Whether ten worker processes keep a budget and use it, and what a tenant over its own budget costs the other tenants.
import { setTimeout as pause } from 'node:timers/promises';
import { median } from './compare/figures.mjs';
import { monotonicMs } from './compare/monotonic-ms.mjs';
import { atLeast, atMost } from './compare/targets.mjs';
import { readCommandLine } from './support/command-line.mjs';
import { spread } from './support/spread.mjs';
import { numberOf, printTargetTable, withProcesses } from './support/target-table.mjs';

const WORKERS = 10;
const SLOTS = 50;
const BUDGET = { max: 90_000, perSeconds: 5 };
const PER_GROUP = { concurrency: 5, budget: { max: 20_000, perSeconds: 5 } };
/** With one more, the tenants fill all slots. */
const OTHER_TENANTS = 9;

const { backends, seconds } = readCommandLine({ seconds: 45 }, ['redis', 'postgres']);

const times = (length, valueOf) => Array.from({ length: Math.ceil(length) }, (_, n) => valueOf(n));
const allowedIn = (ms) => BUDGET.max * (1 + ms / 1_000 / BUDGET.perSeconds);

/** Works on a backlog for `ms`. Returns the calls of `spend()`, the time of the first, and the time of the end. */
async function run({ testbed, workers }, { perGroup, jobs, ms }) {
  const where = await testbed.fresh({ kind: 'ours' });
  const options = { limits: { concurrency: SLOTS, budget: BUDGET, perGroup } };
  const askAll = (command, args) => Promise.all(workers.map((worker) => worker.ask(command, args)));
  await askAll('open', { where, options });
  await workers[0].ask('push', { jobs });
  await testbed.filled?.();
  await askAll('work', { concurrency: SLOTS / WORKERS });
  await pause(ms);
  const endedAt = monotonicMs();
  const calls = (await askAll('close')).flat().filter(({ askedAt }) => askedAt < endedAt);
  const granted = calls
    .filter(({ grantedAt }) => grantedAt < endedAt)
    .sort((a, b) => a.grantedAt - b.grantedAt);
  if (granted.length === 0) throw new Error('No job got its amount.');
  return { calls, granted, startedAt: Math.min(...calls.map(({ askedAt }) => askedAt)), endedAt };
}

/** The highest share of `max` plus the refill that the calls had reached at any time since `from`. */
function peakSince(from, granted) {
  let sum = 0;
  return Math.max(...granted.map(({ amount, grantedAt }) => (sum += amount) / allowedIn(grantedAt - from)));
}

async function* mixedSizes(fleet) {
  // The backlog is about three times what the budget covers.
  const jobs = times(allowedIn(seconds * 1_000) / 400, (n) => {
    const isLarge = n % 25 === 24;
    return {
      isLarge,
      amount: isLarge ? 20_000 : Math.round(spread(n, 100, 900)),
      ms: spread(7 * n, 100, 500),
    };
  });
  const { calls, granted, startedAt, endedAt } = await run(fleet, { jobs, ms: seconds * 1_000 });
  const peaks = granted.map(({ grantedAt }, first) => peakSince(grantedAt, granted.slice(first)));
  const used = granted.reduce((sum, { amount }) => sum + amount, 0);
  yield ['Highest use since the start, % of allowed', 100 * peakSince(startedAt, granted), atMost(100)];
  yield ['Highest use in any window, % of allowed', 100 * Math.max(...peaks), atMost(100)];
  yield ['Use in the whole run, % of allowed', (100 * used) / allowedIn(endedAt - startedAt), atLeast(90)];

  // A call that still waits at the end counts too, because a starved call would be one of those.
  const waitOf = ({ askedAt, grantedAt = endedAt }) => (Math.min(grantedAt, endedAt) - askedAt) / 1_000;
  const [small, large] = [false, true].map((wanted) =>
    calls.filter(({ isLarge }) => isLarge === wanted).map(waitOf),
  );
  for (const [size, waits] of Object.entries({ small, large })) {
    const text = [median(waits), Math.max(...waits)].map(numberOf).join(' / ');
    yield [`Wait of a ${size} job, median / longest, s`, median(waits), undefined, text];
  }
  yield ['Longest wait, large ÷ small', Math.max(...large) / Math.max(...small), atMost(1.5)];
}

/**
 * The other tenants need 70 % of the queue's budget, and the greedy tenant may have 22 %. It asks for more than the whole
 * budget, and its jobs are the oldest.
 */
async function* greedyTenant(fleet) {
  // The budgets start full, so the first window does not count.
  const [warmMs, countedMs] = [BUDGET.perSeconds * 1_000, (seconds * 1_000) / 3];
  const backlogOf = (group, data) =>
    times((2 * PER_GROUP.concurrency * (warmMs + countedMs)) / 1_000, (n) => ({
      group,
      ...data,
      ms: spread(n, 500, 1_500),
    }));
  const others = times(OTHER_TENANTS, (n) => backlogOf(`tenant-${n}`, { amount: 280 })).flat();
  const all = [...backlogOf('greedy', { amount: 5_000, isGreedy: true }), ...others];
  async function rateOfOthers(jobs, perGroup) {
    const { granted, endedAt } = await run(fleet, { perGroup, jobs, ms: warmMs + countedMs });
    const counted = granted.filter(
      ({ isGreedy, grantedAt }) => !isGreedy && grantedAt >= endedAt - countedMs,
    );
    return (1_000 * counted.length) / countedMs;
  }
  const alone = await rateOfOthers(others, PER_GROUP);
  yield ['Other tenants alone, jobs per second', alone];
  yield [
    'With a tenant over its budget, % of that',
    (100 * (await rateOfOthers(all, PER_GROUP))) / alone,
    atLeast(90),
  ];
  const unprotected = await rateOfOthers(all, { concurrency: PER_GROUP.concurrency });
  yield ['The same without `perGroup.budget`, %', (100 * unprotected) / alone];
}

await withProcesses(WORKERS, import.meta.resolve('./budgets/driver.mjs'), (workers) =>
  printTargetTable(backends, async function* (testbed) {
    yield* mixedSizes({ testbed, workers });
    yield* greedyTenant({ testbed, workers });
  }),
);
