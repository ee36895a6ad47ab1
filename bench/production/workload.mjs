// The parts of the workload that have no option.
export const CONCURRENCY = 10;
export const LATENCY_MS = 1;
/** One of this many jobs fails permanently. */
export const FAILS_EVERY = 100;
export const FAILURE = 'The mailbox does not exist.';
export const DAY_SECONDS = 24 * 3_600;
