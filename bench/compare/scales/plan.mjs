// The scaling measurements of our own drain: by payload size, worker processes and backlog.

const PAYLOADS = [
  { bytes: 200, jobs: 60_000 },
  { bytes: 10_000, jobs: 10_000 },
  { bytes: 200_000, jobs: 1_000 },
];
/** The SQS emulator is slow. */
const FEW = { payloads: [2_000, 1_000, 200], processes: 30_000 };

/** Backends that can fill a backlog of a million in about a minute. SQLite has only one writer. */
const MILLION = { redis: { processes: 2, inFlight: 4 }, postgres: { processes: 2, inFlight: 4 }, sqlite: {} };

export function planOf(backend, comparison) {
  const sqs = backend === 'sqs';
  return {
    payload: PAYLOADS.map(({ bytes, jobs }, n) => ({ bytes, jobs: sqs ? FEW.payloads[n] : jobs })),
    processes: {
      // Each process of the memory backend would have a store of its own.
      counts: backend === 'memory' ? [] : [1, 2, 4],
      jobs: sqs ? FEW.processes : comparison.backlog.c100,
    },
    // New processes drain the same number of jobs from both backlogs, so that they warm up equally.
    backlog:
      MILLION[backend] === undefined
        ? null
        : {
            small: 10_000,
            large: 1_000_000,
            drained: 10_000,
            warmJobs: 2_000,
            repeats: 3,
            fill: MILLION[backend],
          },
  };
}
