// Runs all rounds on one testbed, and always closes it and stops all processes.
import { setTimeout as pause } from 'node:timers/promises';
import { measureOf } from './measure.mjs';
import { LibraryProcess } from './process.mjs';
import { measureAll } from './rounds.mjs';
import { measureScales } from './scales/measure-scales.mjs';

const CLOSE_MS = 15_000;
/** Longer than this, and the large backlog is filled in the first round only. */
const LONG_FILL_SECONDS = 60;

/** A signal stops the processes, which aborts the current measurement. */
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
  // Alternate the order, so that the same library does not always run during the server's cleanup after another.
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

/** Ctrl-C may have stopped the server too. An error here must not hide the original one. */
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

/** @returns the figures of each round, or `{ signal }` if the run was interrupted. */
export async function runComparison(backend, run) {
  const stop = stopOnSignals();
  const { openTestbed } = await import(`./testbeds/${run.comparison.testbed ?? backend}.mjs`);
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
