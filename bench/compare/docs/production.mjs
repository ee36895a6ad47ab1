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

function sizingRow(result, library) {
  const [rate, cpuMs, storedBytes] = ['jobsPerSecond', 'cpuMsPerJob', 'bytesPerStoredJob'].map(
    (name) => figureIn(result, name, library).median,
  );
  return [
    titleOf(result),
    ...[rate, (cpuMs * rate) / 1_000, 1_000 / cpuMs, storedBytes / 1_000].map(roughly),
  ];
}

function sizing({ settings: { workers }, results }) {
  return [
    `The rates and the cores were measured in that run, with ${workers} workers. The last two columns are linear extrapolations, not measured limits.`,
    '',
    table([
      ['Server', 'Jobs per second', 'Cores used', 'Jobs per second per core', 'GB per million stored jobs'],
      ...results.flatMap((result) => ['ours', 'busy'].map((library) => sizingRow(result, library))),
    ]),
  ].join('\n');
}

export const productionParts = { production, sizing };
