// The result of a run, as it is printed and saved.
import { summarize } from './figures.mjs';
import { summarizeScales } from './scales/summarize-scales.mjs';

/**
 * `ran` is the result of `runComparison`. Groups that were not measured are omitted, except `scales`, which is null.
 */
export function recordOf({ ran, backend, machine, libraries, plan, effort, versions, date }) {
  const hows = Object.fromEntries(
    libraries.filter(({ kind, how }) => kind !== 'scoped' && how).map(({ name, how }) => [name, how]),
  );
  const scales = summarizeScales(ran.scaleRounds, plan);
  const rounds = ran.rounds.length;
  const minutes = Number((process.uptime() / 60).toFixed(1));
  return {
    backend,
    date,
    machine,
    server: ran.server,
    versions,
    hows,
    bytes: effort.bytes,
    rounds,
    minutes,
    ...summarize(ran.rounds, libraries),
    scales: scales === null ? null : { date, rounds, minutes, ...scales },
  };
}

const parts = ['enqueue', 'drain', 'cpuMicrosPerJob', 'rssMb', 'latency'];

/** A run of only the comparison or only the scaling measurements keeps the saved results of the other. */
export function mergeRecords(kept, run) {
  if (kept === null) return run;
  if (run.scales === null) return { ...run, scales: kept.scales };
  if (parts.some((part) => run[part] !== undefined)) return run;
  return { ...kept, scales: run.scales };
}
