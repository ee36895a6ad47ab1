// Takes all measurements on one backend. Every library takes a measurement before any takes the next, and the order is
// reversed in every other round, so that a change in the machine's load affects all of them alike.
import { existsSync, readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { librariesOn } from './libraries.mjs';
import { LibraryProcess, within } from './process.mjs';
import { scenarios } from './scenarios.mjs';
import { openTestbed } from './testbed.mjs';

const MEASUREMENT_MS = 30_000;
const CLOSE_MS = 5_000;
/** Before its first round, a library takes each measurement for 10,000 jobs, or for five seconds if that comes first. */
const WARM_UP = { mostJobs: 10_000, warmMs: 2_500, ms: 2_500 };

class Run {
  /** The values of each round, by figure and library. A round that failed leaves a gap. */
  figures = {};
  failures = [];
  /** The size of the next backlog, by measurement and library. */
  backlogs = new Map();
  #processes = new Map();
  #open = new Set();
  #failed = new Set();
  #round = 0;

  constructor(backend, testbed, effort) {
    Object.assign(this, { backend, testbed, effort });
  }

  /** Opens the library in its process for a role. A backend in memory has one process for both roles. */
  async open(role, library, where) {
    const key = `${library.process} ${this.testbed.inProcess ? '' : role}`;
    if (!this.#processes.has(key)) this.#processes.set(key, await LibraryProcess.start(library));
    const child = this.#processes.get(key);
    if (!this.#open.has(child)) await child.open(library, where);
    this.#open.add(child);
    return child;
  }

  async close(child) {
    this.#open.delete(child);
    const closed = child.ask('close');
    // A worker waits for its long polls when it stops. They use no CPU, so the next measurement can begin.
    if (this.testbed.hasLongPolls) await within(200, closed).catch(() => {});
    else await within(CLOSE_MS, closed);
  }

  closeAll() {
    return Promise.all([...this.#open].map((child) => this.close(child)));
  }

  async measure(name, libraries, round) {
    this.#round = round;
    const { takeAll, once } = scenarios[name];
    if (takeAll !== undefined) {
      const outcomes = await within(2 * MEASUREMENT_MS, takeAll(this, libraries)).catch((reason) =>
        libraries.map(() => ({ reason })),
      );
      for (const [index, { value, reason }] of outcomes.entries()) {
        if (value === undefined) await this.#fail(name, libraries[index], reason);
        else this.#keep(libraries[index], value);
      }
      return;
    }
    if (round === 0 && !once) for (const library of libraries) await this.#attempt(name, library, WARM_UP);
    for (const library of libraries) this.#keep(library, await this.#attempt(name, library, this.effort));
  }

  /** Ends the processes of one library, or of all. */
  async endProcesses(library) {
    for (const [key, child] of this.#processes) {
      if (library !== undefined && !key.startsWith(`${library.process} `)) continue;
      this.#processes.delete(key);
      this.#open.delete(child);
      await child.kill();
    }
  }

  /** Returns the figures. A measurement that has failed is not repeated, because each failure can take until the time limit. */
  async #attempt(name, library, effort) {
    if (this.#failed.has(`${library.name} ${name}`)) return {};
    try {
      const limitMs = MEASUREMENT_MS + 15 * (effort.warmMs + effort.ms);
      const figures = await within(limitMs, scenarios[name].take(this, library, effort));
      await this.closeAll();
      return figures;
    } catch (error) {
      await this.#fail(name, library, error);
      return {};
    }
  }

  #keep(library, values) {
    for (const [figure, value] of Object.entries(values)) {
      const rounds = ((this.figures[figure] ??= {})[library.name] ??= []);
      rounds[this.#round] = Number(value.toPrecision(4));
    }
  }

  async #fail(name, library, error) {
    if (LibraryProcess.isStopped) throw error;
    console.error(`${this.backend}: ${library.name} failed in ${name}: ${error.message}`);
    this.failures.push({ library: library.name, measurement: name });
    this.#failed.add(`${library.name} ${name}`);
    await this.endProcesses(library);
  }
}

function versionsOf(libraries) {
  const versions = {};
  for (const { package: name } of libraries) {
    const file = new URL(`../peers/node_modules/${name}/package.json`, import.meta.url);
    if (existsSync(file)) versions[name] = JSON.parse(readFileSync(file)).version;
  }
  return versions;
}

/** Describes the machine and the programs of a run. */
export const environmentOf = (libraries) => ({
  machine: `${cpus().length} cores of ${cpus()[0].model}`,
  node: process.versions.node,
  versions: versionsOf(libraries),
});

export async function runBackend(backend, { only, rounds, effort, ...choice }) {
  const began = performance.now();
  const seconds = () => Math.round((performance.now() - began) / 1_000);
  const libraries = librariesOn(backend, choice);
  const testbed = await openTestbed(backend);
  const run = new Run(backend, testbed, effort);
  try {
    for (let round = 0; round < rounds; round += 1) {
      for (const name of only) {
        const { needsNetwork, once } = scenarios[name];
        if ((needsNetwork && testbed.address === undefined) || (once && round > 0)) continue;
        const takers = libraries.filter((each) => each.only.includes(name));
        if (takers.length === 0) continue;
        console.error(`${backend}, ${seconds()} s: round ${round + 1}, ${name}`);
        await run.measure(name, round % 2 === 0 ? takers : takers.toReversed(), round);
      }
    }
  } finally {
    await run.endProcesses();
    await within(15_000, testbed.close()).catch((error) => {
      console.error(`The testbed of ${backend} was not closed: ${error.message}`);
    });
  }
  return {
    backend,
    ...environmentOf(libraries),
    server: testbed.settings,
    rounds,
    effort,
    seconds: seconds(),
    figures: run.figures,
    failures: run.failures,
  };
}
