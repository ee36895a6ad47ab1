// The parts of the performance page that are computed from the saved run of the production benchmark.
import { libraries } from '../../production/libraries.mjs';
import { CONCURRENCY, FAILS_EVERY, LATENCY_MS } from '../../production/workload.mjs';
import { figureIn } from '../figures.mjs';
import { list, table, text, titleOf } from './page.mjs';

const COLUMNS = {
  cpuMsPerJob: 'CPU ms per job',
  requestsPerJob: 'Requests per job',
  walBytesPerJob: 'WAL bytes per job',
  bytesPerStoredJob: 'Bytes per stored job',
  waitMsP99: 'Wait ms, 99th percentile',
  machineBusyPercent: 'Machine busy, %',
};

const exactly = (number) => number.toLocaleString('en');
const roughly = (number) => number.toLocaleString('en', { maximumSignificantDigits: 2 });

function production({ startedAt, settings, results }) {
  const { workers, processes, rate, kept, failed, delayed, rounds, seconds } = settings;
  const rows = results.flatMap((result) =>
    libraries[result.backend].map(({ name, title }, index) => [
      index === 0 ? `**${titleOf(result)}**` : '',
      title,
      ...Object.keys(COLUMNS).map((column) => text(result, column, name).replace('–', '')),
    ]),
  );
  return [
    `The store holds ${exactly(kept)} kept, ${exactly(failed)} failed and ${exactly(delayed)} delayed jobs. A producer pushes ${exactly(rate)} jobs per second, and one in ${FAILS_EVERY} fails permanently.`,
    `${workers} workers with concurrency ${CONCURRENCY} and empty handlers share ${processes} processes. Each request is delayed by at least ${LATENCY_MS} ms.`,
    '',
    table([['Backend', 'Library', ...Object.values(COLUMNS)], ...rows], 2),
    '',
    `Each figure is from ${rounds === 1 ? 'one round' : `the median of ${rounds} rounds`} of ${seconds} seconds on ${startedAt.slice(0, 10)}. Workers shared ${results[0].machine} with ${list(results.map(({ server }) => server))}.`,
  ].join('\n');
}

function sizing({ settings: { rate, workers }, results }) {
  const rows = results.map((result) => {
    const [cpuMs, storedBytes, walBytes] = ['cpuMsPerJob', 'bytesPerStoredJob', 'walBytesPerJob'].map(
      (name) => figureIn(result, name, 'ours')?.median,
    );
    return [
      titleOf(result),
      `${roughly((100 * cpuMs * rate) / 1_000)} %`,
      roughly(1_000 / cpuMs),
      `${roughly(storedBytes / 1_000)} GB`,
      walBytes === undefined ? '' : `${roughly(walBytes / 1_000)} GB`,
    ];
  });
  return [
    `The share of a core was measured in that run, with ${workers} workers. The other columns are linear extrapolations, not measured limits.`,
    '',
    table([
      [
        'Server',
        `Share of a core at ${exactly(rate)} jobs per second`,
        'Jobs per second for a full core',
        'Size of a million stored jobs',
        'WAL of a million jobs',
      ],
      ...rows,
    ]),
  ].join('\n');
}

export const productionParts = { production, sizing };
