// What our own drain is measured by, beside the comparison: payload, worker processes, backlog.

const PAYLOADS = [
  { bytes: 200, jobs: 60_000 },
  { bytes: 10_000, jobs: 10_000 },
  { bytes: 200_000, jobs: 1_000 },
];
/** The emulator of SQS takes few jobs a second. */
const FEW = { payloads: [2_000, 1_000, 200], processes: 30_000 };

/** Where a backlog of a million can be filled in a minute or so; SQLite has one writer. */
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
    // As many jobs of both backlogs are drained, by new processes, so that these warm up alike.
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
