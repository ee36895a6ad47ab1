// The store of one library on a private server: fills it, checks it, and measures a fleet on it.
import { cpus } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { quantile } from '../compare/figures.mjs';
import { LibraryProcess, within } from '../compare/process.mjs';
import { withProxy } from '../compare/proxy.mjs';
import { columns } from '../compare/report.mjs';
import { LATENCY_MS } from './workload.mjs';

const COMMANDS = new URL('commands.mjs', import.meta.url).href;
const START_SPREAD_MS = 1_500;
const WARM_UP_SECONDS = 3;
const FINISH_MS = 40_000;

const idleMsPerCore = () => cpus().reduce((sum, { times }) => sum + times.idle, 0) / cpus().length;

/** Calls `read` until its result is accepted or the time is up, and returns the last result. */
async function poll(read, isAccepted) {
  const until = performance.now() + FINISH_MS;
  for (;;) {
    const result = await read();
    if (isAccepted(result) || performance.now() > until) return result;
    await pause(100);
  }
}

/** Pushes jobs and returns the wait of each. It throws unless every job ran exactly once. */
async function runJobs(producer, fleet, { from, count, rate }) {
  const pushedAt = await producer.ask('pushSteadily', { from, count, rate });
  let starts = [];
  const collect = async () => {
    starts = starts.concat(...(await Promise.all(fleet.map((child) => child.ask('takeStarts')))));
  };
  await poll(collect, () => starts.length >= count);
  const startedAt = new Map(starts);
  const waits = pushedAt.map((at, index) => startedAt.get(from + index) - at);
  const missing = waits.filter(Number.isNaN).length;
  if (missing > 0 || starts.length > count)
    throw new Error(
      `Expected ${count} jobs to run once each, but got ${starts.length} runs, and ${missing} jobs did not run.`,
    );
  return waits;
}

function statementsReportOf(statements, jobs) {
  const rows = statements
    .toSorted((a, b) => b.ms - a.ms)
    .slice(0, 15)
    .map(({ text, calls, ms }) => [
      (ms / jobs).toFixed(3),
      (calls / jobs).toFixed(3),
      text.replaceAll(/\s+/g, ' ').slice(0, 200),
    ]);
  return columns([['ms per job', 'calls per job', ''], ...rows], 3);
}

export class Store {
  #children = [];
  #where;
  #sizes;
  #bytesPerStoredJob;

  constructor(testbed, server, settings) {
    Object.assign(this, { testbed, server, settings });
  }

  async fill(library) {
    const { kept, failed, delayed } = { ...this.settings, ...library.sizes };
    const jobs = kept + failed + delayed;
    this.#sizes = { kept, failed, delayed };
    this.#where = await this.testbed.fresh(library);
    // Statistics of empty tables would give the empty store worse plans than a new installation has.
    if (jobs === 0) return;
    await this.#withChildren(3 * jobs, async () => {
      const filler = await this.#start(library, this.#where, { instances: 2, isFilling: true });
      await filler.ask('fillHistory', this.#sizes);
      await filler.ask('fillDelayed', this.#sizes);
      await this.#checkCounts(filler);
    });
    await this.testbed.maintain?.();
    await this.server.checkpoint?.(this.testbed);
    this.#bytesPerStoredJob = (await this.testbed.storedBytes()) / jobs;
  }

  /** Starts a new fleet, and returns its figures by name. */
  measure(library) {
    const { statements } = this.settings;
    const rate = this.settings.rate * (library.rateFactor ?? 1);
    const seconds = Math.ceil(this.settings.seconds * (library.timeFactor ?? 1));
    return withProxy(this.testbed, { delayMs: LATENCY_MS, counts: true }, (proxy) =>
      this.#withChildren(1_000 * seconds, async () => {
        const [producer, ...fleet] = await this.#startFleet(library, proxy.reroute(this.#where));
        await this.server.checkpoint?.(this.testbed);
        const [from, count] = [rate * WARM_UP_SECONDS, rate * seconds];
        await runJobs(producer, fleet, { from: 0, count: from, rate });
        if (statements) await this.server.resetStatements(this.testbed);
        const figures = await this.#figuresOf(proxy, () => runJobs(producer, fleet, { from, count, rate }));
        if (statements)
          console.log(
            `\n${library.name}\n${statementsReportOf(await this.server.statements(this.testbed), count)}`,
          );
        await this.#checkCounts(producer);
        return figures;
      }),
    );
  }

  async #figuresOf(proxy, run) {
    const read = async () => ({
      ...(await this.server.usage(this.testbed)),
      requests: await proxy.requests(),
      idleMs: idleMsPerCore(),
      ms: performance.now(),
    });
    const before = await read();
    const waits = await run();
    const after = await read();
    const used = (name) => after[name] - before[name];
    return {
      cpuMsPerJob: used('cpuMs') / waits.length,
      requestsPerJob: used('requests') / waits.length,
      ...('walBytes' in after && { walBytesPerJob: used('walBytes') / waits.length }),
      ...(this.#bytesPerStoredJob && { bytesPerStoredJob: this.#bytesPerStoredJob }),
      waitMsP50: quantile(waits, 0.5),
      waitMsP99: quantile(waits, 0.99),
      jobsPerSecond: (1_000 * waits.length) / used('ms'),
      machineBusyPercent: 100 * (1 - used('idleMs') / used('ms')),
    };
  }

  /** A measurement adds finished jobs, which a library may not have deleted yet. */
  async #checkCounts(child) {
    const { kept, failed, delayed } = this.#sizes;
    const isFull = (counts) =>
      counts.unfinished === 0 && counts.delayed === delayed && counts.kept >= kept && counts.failed >= failed;
    const counts = await poll(() => child.ask('counts'), isFull);
    if (!isFull(counts))
      throw new Error(
        `Expected the store to hold ${JSON.stringify(this.#sizes)}, but got ${JSON.stringify(counts)}.`,
      );
  }

  /** Returns the producer's process, followed by those of the workers. */
  async #startFleet(library, where) {
    const { workers, processes } = this.settings;
    const shares = Array.from({ length: processes }, (_, n) => Math.floor((workers + n) / processes));
    const children = await Promise.all(
      [1, ...shares].map((instances) => this.#start(library, where, { instances })),
    );
    await Promise.all(children.slice(1).map((child) => child.ask('work', { spreadMs: START_SPREAD_MS })));
    return children;
  }

  async #start({ name, driver, options }, where, more) {
    const starting = LibraryProcess.start({ name, driver: COMMANDS });
    this.#children.push(starting);
    const child = await starting;
    await child.open({ options: { ...this.settings, ...options, ...more, driver } }, where);
    return child;
  }

  /** Limits the time of `work`, and then ends the processes that it started. */
  async #withChildren(expectedMs, work) {
    try {
      const result = await within(expectedMs + 4 * FINISH_MS, work());
      await within(FINISH_MS, Promise.all(this.#children.map(async (child) => (await child).ask('close'))));
      return result;
    } finally {
      await Promise.allSettled(this.#children.splice(0).map(async (child) => (await child).kill()));
    }
  }
}
