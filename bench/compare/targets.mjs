// The performance targets of each backend. `value`, and a bound that is a function, read the recorded run. They return
// null or undefined if it was not measured.
const leafOf = (run, name) => name.split('.').reduce((found, key) => found?.[key], run);

const overBestPeer = (name, atLeast) => ({
  what: `${name} ÷ best peer`,
  value: (run) => leafOf(run, name)?.ratioToBestPeer?.median,
  atLeast,
});
const overPeer = (name, peer, atLeast) => ({
  what: `${name} ÷ ${peer}`,
  value: (run) => leafOf(run, name)?.ratioToPeers[peer]?.median,
  atLeast,
});
const overBare = (name, atLeast) => ({
  what: `${name} ÷ bare`,
  value: (run) => leafOf(run, name)?.ratioToBare?.median,
  atLeast,
});
const aboveBare = (who, label, atMost) => ({
  what: `CPU µs a job above bare, c100, ${label}`,
  value: (run) => run.cpuMicrosPerJob?.c100?.aboveBare[who]?.median,
  atMost,
});
const cpuAboveBare = [aboveBare('ours', 'static', 12), aboveBare('oursRequestScoped', 'request-scoped', 45)];
const backlogWithinAQuarter = {
  what: 'drain of backlogs of 10 thousand and 1 million, slower ÷ faster',
  value: (run) => {
    const ratio = run.scales?.backlog?.ratio.median;
    return ratio === undefined ? undefined : Math.min(ratio, 1 / ratio);
  },
  atLeast: 0.75,
};

export const targets = {
  redis: [
    overBestPeer('drain.c1', 1.5),
    overBestPeer('drain.c10', 2),
    overBestPeer('drain.c100', 2),
    overBare('drain.c100', 0.4),
    overBestPeer('enqueue.bulk', 2),
    { ...overBestPeer('latency.p50'), atMost: 1.1 },
    backlogWithinAQuarter,
    ...cpuAboveBare,
  ],
  postgres: [
    overPeer('drain.c100', 'graphile-worker', 1),
    overPeer('drain.c10', 'pg-boss', 3),
    overBestPeer('enqueue.inFlight100', 4),
    overBestPeer('enqueue.bulk', 2),
    backlogWithinAQuarter,
    ...cpuAboveBare,
  ],
  'redis-tracked': [overPeer('drain.c100', 'bullmq', 1)],
  'postgres-tracked': [overPeer('drain.c100', 'pg-boss', 1)],
  mariadb: cpuAboveBare,
  sqlite: [
    {
      what: 'drain.c100, jobs/s (the lesser of 40,000 and 15 % of bare)',
      value: (run) => run.drain?.c100?.ours?.median,
      atLeast: (run) => {
        const bare = run.drain?.c100?.bare?.median;
        return bare === undefined ? undefined : Math.min(40_000, 0.15 * bare);
      },
    },
    overPeer('drain.c100', 'plainjob', 1),
    backlogWithinAQuarter,
    ...cpuAboveBare,
  ],
  rabbitmq: [
    overBare('drain.c100', 0.85),
    overPeer('drain.c100', 'golevelup', 1.5),
    overBare('enqueue.inFlight100', 0.85),
    ...cpuAboveBare,
  ],
  sqs: [
    overPeer('drain.c10', 'sqs-consumer', 1.2),
    overPeer('drain.c100', 'sqs-consumer', 1.2),
    ...cpuAboveBare,
  ],
  memory: [
    {
      what: 'CPU µs a job, c100',
      value: (run) => run.cpuMicrosPerJob?.c100?.ours?.median,
      atMost: 10,
    },
  ],
};

// Whether a run met the targets of its backend.
const number = (value) =>
  value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 3 : value < 1_000 ? 1 : 0 });

/** `[{ what, met, verdict }]`, such as "met 2.3 ≥ 2"; `met` is null where nothing was measured. */
export function checkTargets(backendTargets, run) {
  return backendTargets.map(({ what, value, atLeast, atMost }) => {
    const actual = value(run);
    const bound = atLeast ?? atMost;
    const expected = typeof bound === 'function' ? bound(run) : bound;
    if (actual === null || actual === undefined || expected === undefined) {
      return { what, met: null, verdict: 'not measured' };
    }
    const met = atLeast === undefined ? actual <= expected : actual >= expected;
    const sign = atLeast === undefined ? (met ? '≤' : '>') : met ? '≥' : '<';
    return { what, met, verdict: `${met ? 'met' : 'missed'} ${number(actual)} ${sign} ${number(expected)}` };
  });
}
