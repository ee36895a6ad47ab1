// The performance targets of each backend. They are ratios within one run, apart from the count of requests and the
// wait for a result that is polled.
import { figureIn, ratioIn, ratioOf } from './figures.mjs';

const DRAINS = ['drain.c1', 'drain.c10', 'drain.c100'];

export const atLeast = (bound) => ({ goal: `≥ ${bound}`, isMet: (value) => value >= bound });
export const atMost = (bound) => ({ goal: `≤ ${bound}`, isMet: (value) => value <= bound });
const above = (bound) => ({ goal: `> ${bound}`, isMet: (value) => value > bound });
export const below = (bound) => ({ goal: `< ${bound}`, isMet: (value) => value < bound });

export const ratios = (names, library, other, goal) =>
  names.map((name) => ({
    what: `${name}: ${library} ÷ ${other}`,
    figureOf: (result) => ratioIn(result, name, library, other),
    ...goal,
  }));

const threeQueues = [
  ...['turns.c10', 'turns.c100'].map((name) => ({
    what: `${name}: three-queues ÷ ours`,
    figureOf: (result) => figureIn(result, name, 'three-queues'),
    ...atLeast(0.9),
  })),
  ...ratios(['latency'], 'three-queues', 'ours', atMost(1.5)),
];
const hundredQueues = {
  what: 'requestsPerJob: hundred-queues',
  figureOf: (result) => figureIn(result, 'requestsPerJob', 'hundred-queues'),
  ...below(1),
};
const aheadOf = (peer) => ratios([...DRAINS, 'slowHandler', 'slowNetwork'], 'ours', peer, above(1));
const pushesNear = (peer) =>
  ratios(['enqueue.one', 'enqueue.inFlight100', 'enqueue.bulk'], 'ours', peer, atLeast(0.8));
const trackedOver = (peer, bounds) =>
  Object.entries(bounds).flatMap(([name, bound]) => ratios([name], 'tracked', peer, atLeast(bound)));
const halfTheBytesOf = (peer) => ratios(['keptBytes'], 'tutorial', peer, atMost(0.5));
const trackedNearUntracked = ratios(DRAINS, 'tracked', 'ours', atLeast(0.7));
const resultWithin = (ms) => ({
  what: 'result: tracked, in ms',
  figureOf: (result) => figureIn(result, 'result', 'tracked'),
  ...atMost(ms),
});

const BUSY = ['drain.c10', 'drain.c100'];
const SINGLE_AND_BULK = ['enqueue.one', 'enqueue.bulk'];

const resultOverPickup = {
  what: 'result of tracked ÷ latency of ours',
  figureOf: ({ figures }) =>
    ratioOf(figures.result?.tracked ?? [], (ms, round) => [ms, figures.latency?.ours?.[round]]),
  ...below(10),
};

const targets = {
  redis: [
    hundredQueues,
    ...ratios(['drain.c10'], 'prefetch', 'bee-queue', atLeast(2)),
    ...aheadOf('bullmq'),
    ...['bee-queue', 'bullmq'].flatMap(pushesNear),
    ...ratios(['drain.c1'], 'ours', 'bee-queue', atLeast(1)),
    ...ratios(['drain.c10'], 'ours', 'bullmq', atLeast(2)),
    ...trackedOver('bullmq-keeping-jobs', {
      'drain.c1': 1,
      'drain.c10': 1.7,
      'drain.c100': 3,
      'enqueue.one': 1,
      'enqueue.inFlight100': 1.7,
      'enqueue.bulk': 2.5,
    }),
    ...halfTheBytesOf('bullmq-keeping-jobs'),
    ...ratios(BUSY, 'classes-keeping-jobs', 'bullmq-keeping-jobs', atLeast(1.2)),
    ...Object.entries({
      classes: 'ours',
      'classes-keeping-jobs': 'tracked-with-data',
      'classes-with-id': 'tracked-with-key',
    }).flatMap(([classes, native]) => ratios([...DRAINS, ...SINGLE_AND_BULK], classes, native, atLeast(0.9))),
    ...ratios(['result'], 'tracked', 'bullmq-keeping-jobs', atMost(1.5)),
    ...ratios(['rssMb'], 'tracked', 'nestjs-bullmq', atMost(1)),
  ],
  postgres: [
    hundredQueues,
    ...ratios(['drain.c10'], 'prefetch', 'graphile-local-queue', atLeast(1.2)),
    ...['graphile-worker', 'pg-boss', 'bullmq-postgres'].flatMap(aheadOf),
    ...trackedOver('pg-boss', {
      'drain.c1': 1.3,
      'drain.c10': 1.7,
      'drain.c100': 1.4,
      'enqueue.one': 1,
      'enqueue.bulk': 1.5,
    }),
    ...halfTheBytesOf('pg-boss'),
    resultOverPickup,
  ],
  mariadb: [
    hundredQueues,
    ...ratios(['enqueue.bulk'], 'ours', 'bare', atLeast(0.4)),
    ...ratios(BUSY, 'ours', 'bare', atLeast(0.6)),
    ...trackedNearUntracked,
    resultWithin(88),
  ],
  sqlite: [...pushesNear('plainjob'), ...trackedNearUntracked, resultWithin(25)],
  memory: ratios(['cpuMicrosPerJob'], 'request-scoped', 'ours', atMost(4)),
};

export const comparisonTargets = (backend) => [...threeQueues, ...(targets[backend] ?? [])];

/** The median decides. A verdict is `close` if another round would have given the opposite one. */
export function checkTargets(result, targetsOf) {
  return targetsOf(result.backend).map(({ what, goal, figureOf, isMet }) => {
    const figure = figureOf(result);
    if (figure === null) return { what, goal, figure, verdict: 'not measured' };
    const close = isMet(figure.min) !== isMet(figure.max);
    return { what, goal, figure, verdict: isMet(figure.median) ? 'met' : 'MISSED', close };
  });
}
