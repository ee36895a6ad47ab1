// One round of our own drain at a concurrency of 100, by payload, worker processes and backlog.
import { fill, fillAndDrain } from '../backlog.mjs';
import { median } from '../figures.mjs';
import { monotonicMs } from '../monotonic-ms.mjs';
import { LibraryProcess } from '../process.mjs';

const CONCURRENCY = 100;
const LONGEST_MS = 20_000;
const TOLD_EVERY = 100_000;

/** Jobs per second of several processes that drain one backlog, counted over the same interval. */
async function drainTogether({ testbed, library, effort }, processes, jobs) {
  const where = await testbed.fresh(library);
  const start = () => LibraryProcess.start(library, where);
  const workers = await Promise.all(Array.from({ length: processes }, start));
  try {
    await fill({ testbed, library, where }, { count: jobs, bytes: effort.bytes });
    await Promise.all(workers.map((worker) => worker.ask('work', { concurrency: CONCURRENCY })));
    const from = monotonicMs() + effort.warmMs;
    const to = from + effort.ms;
    const counts = await Promise.all(workers.map((worker) => worker.ask('countBetween', { from, to })));
    const total = counts.reduce((sum, count) => sum + count.jobs, 0);
    if (total === 0) throw new Error(`the backlog of ${jobs} was drained before the time to count began`);
    // If the backlog ran out first, the interval ends at the last job.
    return (total / (Math.max(...counts.map(({ lastAt }) => lastAt)) - from)) * 1_000;
  } finally {
    await Promise.all(workers.map((worker) => worker.end({ kill: true })));
  }
}

/** Fills the large backlog and returns the seconds that it took. */
async function fillLarge({ testbed, library, where, effort, tell }, { large, fill: how }) {
  let pushed = 0;
  const startedAt = Date.now();
  const onPushed = (count) => {
    pushed += count;
    if (pushed % TOLD_EVERY < count) tell(`  ${pushed.toLocaleString('en')} jobs filled`);
  };
  await fill({ testbed, library, where }, { ...how, count: large, bytes: effort.bytes, onPushed });
  return (Date.now() - startedAt) / 1_000;
}

/** The first jobs of a small backlog and of a large one, several times each. */
async function drainBacklogs(run, plan) {
  const { testbed, library, effort } = run;
  const { small, large, drained, warmJobs, repeats } = plan;
  const drain = { concurrency: CONCURRENCY, warmMs: LONGEST_MS, warmJobs, ms: LONGEST_MS };
  const rates = { small: [], large: [] };
  for (let n = 0; n < repeats; n += 1) {
    const options = { ...drain, count: small, bytes: effort.bytes };
    rates.small.push((await fillAndDrain(testbed, library, options)).perSecond);
  }
  const where = await testbed.fresh(library);
  const fillSeconds = await fillLarge({ ...run, where }, plan);
  for (let n = 0; n < repeats; n += 1) {
    const worker = await LibraryProcess.start(library, where);
    try {
      rates.large.push((await worker.ask('drain', { ...drain, count: drained })).perSecond);
    } finally {
      await worker.end({ kill: true });
    }
  }
  return {
    [`backlog.${small}`]: median(rates.small),
    [`backlog.${large}`]: median(rates.large),
    fillSeconds,
  };
}

/** Figures by measurement name. Pass `withBacklog: false` if refilling the large backlog would take too long. */
export async function measureScales(run, plan, withBacklog = true) {
  const { testbed, library, effort, measure } = run;
  const figures = {};
  for (const { bytes, jobs } of plan.payload) {
    const drain = { concurrency: CONCURRENCY, count: jobs, bytes, ms: effort.ms };
    const drained = await measure(`scales.payload.${bytes}`, () =>
      fillAndDrain(testbed, library, { ...drain, warmMs: effort.warmMs, warmJobs: jobs / 4 }),
    );
    figures[`payload.${bytes}`] = drained?.perSecond;
  }
  for (const count of plan.processes.counts) {
    figures[`processes.${count}`] = await measure(`scales.processes.${count}`, () =>
      drainTogether(run, count, plan.processes.jobs),
    );
  }
  if (plan.backlog !== null && withBacklog) {
    Object.assign(figures, await measure('scales.backlog', () => drainBacklogs(run, plan.backlog)));
  }
  return Object.fromEntries(Object.entries(figures).filter(([, value]) => value !== undefined));
}
