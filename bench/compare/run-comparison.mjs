// All rounds on one testbed, which is closed in every case, as every process is ended.
import { setTimeout as pause } from 'node:timers/promises';
import { measureOf } from './measure.mjs';
import { LibraryProcess } from './process.mjs';
import { measureAll } from './rounds.mjs';
import { measureScales } from './scales/measure-scales.mjs';

const CLOSE_MS = 15_000;
/** Longer than this, and the large backlog is filled in the first round only. */
const LONG_FILL_SECONDS = 60;

/** A signal ends the processes, and with them what is being measured. */
function stopOnSignals() {
  let stopped = null;
  const stop = (signal) => {
    stopped ??= signal;
    void LibraryProcess.stopAll();
  };
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, stop);
  return { signal: () => stopped };
}

async function measureRound(run, round) {
  const { testbed, comparison, libraries, plan, effort, rounds, only, tell } = run;
  const measuring = (library) => measureOf({ library, round, rounds, only, tell });
  // Nobody is always the one who meets what another has left for the server to clear up.
  const order = round % 2 === 0 ? libraries.toReversed() : libraries;
  const figures = await measureAll({ testbed, libraries: order, comparison, effort, measuring });
  const library = libraries.find(({ kind }) => kind === 'ours');
  const scaled = { testbed, library, effort, tell, measure: measuring(library) };
  return { figures, scales: await measureScales(scaled, plan, run.withBacklog) };
}

async function measureRounds(run) {
  const [rounds, scaleRounds] = [[], []];
  run.withBacklog = true;
  for (let round = 1; round <= run.rounds; round += 1) {
    const { figures, scales } = await measureRound(run, round);
    rounds.push(figures);
    scaleRounds.push(scales);
    if (run.withBacklog && scales.fillSeconds > LONG_FILL_SECONDS && round < run.rounds) {
      run.withBacklog = false;
      run.tell(`the large backlog took ${Math.round(scales.fillSeconds)} s to fill: one round of it`);
    }
  }
  return { rounds, scaleRounds };
}

/** A server that an interrupt ended as well may not answer any more; what failed before is worth more than that. */
async function closeTestbed(testbed) {
  await LibraryProcess.stopAll();
  const late = new AbortController();
  const tooLate = pause(CLOSE_MS, `not within ${CLOSE_MS / 1_000} s`, late).catch(() => null);
  const closed = testbed.close().then(
    () => null,
    (error) => error.message,
  );
  const problem = await Promise.race([closed, tooLate]);
  late.abort();
  if (problem !== null) process.stderr.write(`the testbed was not closed: ${problem}\n`);
}

/** @returns the figures of each round, or `{ signal }` of a run that was told to stop. */
export async function runComparison(backend, run) {
  const stop = stopOnSignals();
  const { openTestbed } = await import(`./testbeds/${backend}.mjs`);
  const testbed = await openTestbed();
  try {
    const measured = await measureRounds({ ...run, testbed });
    return { ...measured, server: testbed.settings };
  } catch (error) {
    if (stop.signal() === null) throw error;
    return { signal: stop.signal() };
  } finally {
    await closeTestbed(testbed);
  }
}
