// The starting states of the sweep, and the operations that apply to each.
import type { JobPlan, PlannedEvent, StepPlan } from '../plan.js';

export interface State {
  /** Creates the jobs. The operations concern the one named `job`. */
  work: PlannedEvent;
  /** Operations that lead to the state. */
  after?: string;
  /** The state of `job` when the operation starts. The sweep fails if it is another. */
  is?: string;
  /** Names of `operations.ts`. `a+b` is one story, in which `b` follows `a`. `run` stands for the push and the workers. */
  operations: string;
  settings?: Record<string, unknown>;
  /** A broker has no groups. */
  needsGroups?: true;
  /** The kinds of servers. Defaults to all. `npm test` needs `one-server`. */
  profiles?: string;
}

const job = (options = {}, fields: Partial<JobPlan> = {}): JobPlan => ({ name: 'job', options, ...fields });
const named = (name: string, plan = job()): JobPlan => ({ ...plan, name });
const withSteps = (steps: Omit<StepPlan, 'name'>[], options = {}) =>
  job(options, {
    class: 'steps',
    steps: steps.map((step, index) => ({ ...step, name: step.type + (index + 1) })),
  });
const bullJob = (options = {}, fields = {}) => job(options, { class: 'bullmq', ...fields });
const bull = (options = {}, fields = {}) => ({ type: 'add', jobs: [bullJob(options, fields)] });
const push = (plan: JobPlan) => ({ type: 'push', jobs: [plan] });
const many = (type: string, jobs: JobPlan[], options = {}) => ({ type, jobs, options });
const schedule = (plan: JobPlan, options = {}) => many('schedule', [plan], { everySeconds: 2, ...options });

const TRACK = { track: true };
const KEY = { uniqueKey: 'a' };
const DELAY = { delaySeconds: 3 };
const BACKOFF = { maxAttempts: 2, backoff: 3 };
/** Its end must not make up for a repair. */
const LONG_BACKOFF = { maxAttempts: 2, backoff: 40 };
const DEBOUNCE = { debounce: { key: 'a', seconds: 2 } };
const GROUP = { group: 'x' };
const ORDERED = { limits: { perGroup: { concurrency: 1, ordered: true } } };
const LONG = { ms: 2_500 };
const FAILS = { does: ['fail'] };
const THROWS = { does: ['throw'] };

const RUN = { type: 'run' } as const;
const UNDOABLE = { type: 'run', undo: {} } as const;
const BAD_UNDO = { type: 'run', undo: FAILS } as const;
const FAILING = { type: 'run', ...FAILS } as const;
const SLEEP = { type: 'sleep', seconds: 2 } as const;
const WAIT = { type: 'wait' } as const;
const child = (plan: JobPlan, name = 'child') => ({ type: 'child', child: named(name, plan) }) as const;

const JOBS: Record<string, State> = {
  plain: { work: push(job({ maxAttempts: 2, backoff: 1 }, THROWS)), operations: 'run run+erase' },
  several: {
    work: many('pushMany', [job(TRACK), named('keyed', job(KEY)), named('plain')]),
    operations: 'run',
  },
  chunk: {
    work: many('pushMany', [
      job(TRACK, { class: 'chunk' }),
      named('bad', job({}, { class: 'chunk', ...FAILS })),
    ]),
    settings: { hasChunks: true },
    operations: 'run eraseAll',
  },
  awaited: {
    work: push(job(TRACK, { awaited: true, hasProgress: true, does: ['defer'] })),
    operations: 'run',
  },
  expired: {
    work: push(job({ ...TRACK, expiresInSeconds: 1 })),
    settings: { backlogMs: 2_000 },
    operations: 'run',
  },
  shortHistory: {
    work: push(job({ ...TRACK, maxAttempts: 3 })),
    settings: { history: { maxAgeSeconds: 2 } },
    operations: 'run',
  },
  waiting: {
    work: push(job(TRACK)),
    settings: { backlogMs: 3_000 },
    is: 'waiting',
    operations: 'cancel reschedule clear erase',
  },
  delayed: {
    work: push(job({ ...TRACK, ...DELAY })),
    is: 'waiting',
    operations: 'cancel cancelById removeWaiting reschedule rescheduleById promote clear erase',
  },
  delayedUntracked: { work: push(job(DELAY)), operations: 'cancel rescheduleById erase' },
  running: { work: push(job(TRACK, LONG)), operations: 'run+cancel run+erase' },
  inBackoff: {
    work: push(job({ ...TRACK, ...BACKOFF }, THROWS)),
    is: 'waiting',
    operations: 'run cancel reschedule erase',
  },
  failed: {
    work: push(job(TRACK, FAILS)),
    is: 'failed',
    operations:
      'run+retry rerun rerun+retry retryAll retryMatching retry+cancel forget flush forgetMatching run+erase retry+erase',
  },
  succeeded: { work: push(job(TRACK)), is: 'succeeded', operations: 'clearHistory run+erase' },
  chain: {
    work: many('chain', [named('first', job(TRACK)), job({}, FAILS), named('last', job(TRACK))]),
    is: 'failed',
    operations: 'run+retry forget erase eraseLast run+eraseAll',
  },
  delayedChain: {
    work: many('chain', [job({ ...TRACK, ...DELAY }), named('last', job(TRACK))]),
    is: 'waiting',
    operations: 'cancel clear erase eraseLast',
  },
  untrackedChain: {
    work: many('chain', [job(DELAY), named('last', job(TRACK))]),
    operations: 'cancel eraseAll eraseLast',
  },
};

const SHORT_HISTORY = { history: { maxAgeSeconds: 2 } };
/** An operator's request takes 100 ms, so a worker sends several between two of them. */
const FAR_OPERATOR = { distant: 'ops', workerLagMs: 50 };
const onOneServer = (states: Record<string, State>) =>
  Object.fromEntries(
    Object.entries(states).map(([name, state]) => [name, { ...state, profiles: 'one-server' }]),
  );

/** A plain tracked job has no record here until something happens to it. A stall outlasts the short history. */
const LAZY = onOneServer({
  lazyDelayed: {
    work: push(job({ ...TRACK, ...DELAY })),
    settings: SHORT_HISTORY,
    is: 'waiting',
    operations: 'cancel reschedule removeWaiting clear awaitResult erase',
  },
  /** It ends a moment after the operation, and before its run is long enough for a record. */
  lazyRunning: {
    work: push(job({ ...TRACK, delaySeconds: 0.8 }, { ms: 240 })),
    settings: SHORT_HISTORY,
    is: 'running',
    operations: 'run+cancel awaitResult run+erase',
  },
  lazyWithProgress: {
    work: push(job({ ...TRACK, maxAttempts: 3, delaySeconds: 1.1 }, { hasProgress: true })),
    settings: { ...SHORT_HISTORY, ...FAR_OPERATOR },
    operations: 'run+readStatus run+erase',
  },
  lazyFailing: {
    work: push(job({ ...TRACK, maxAttempts: 3, backoff: 1 }, THROWS)),
    settings: SHORT_HISTORY,
    operations: 'run',
  },
  lazyPrefetched: {
    work: many('pushMany', [named('first', job({}, LONG)), job({ ...TRACK, maxAttempts: 3 })]),
    settings: { ...SHORT_HISTORY, workers: 1, concurrency: 1, prefetch: 2 },
    is: 'waiting',
    operations: 'run cancel erase',
  },
  lazyChunk: {
    work: push(job({ ...TRACK, maxAttempts: 3, delaySeconds: 0.8 }, { class: 'chunk' })),
    settings: { ...SHORT_HISTORY, hasChunks: true },
    operations: 'run+cancel erase',
  },
  /** Its successes are outcomes and records. */
  lazyHistory: {
    work: many('pushMany', [
      job(TRACK),
      named('keyed', job({ ...TRACK, ...KEY }, { ms: 30 })),
      named('other', job(TRACK, { ms: 60 })),
      named('last', job(TRACK, { ms: 90, hasProgress: true })),
    ]),
    settings: { history: { maxCount: 2 } },
    operations: 'run+listHistory clearHistory eraseAll',
  },
  /** Its own retention gives it a record from its push on. */
  notLazy: { work: push(job({ track: { retentionSeconds: 600 } }, LONG)), operations: 'run+cancel' },
});

const KEYS: Record<string, State> = {
  keyed: { work: push(job(KEY, LONG)), operations: 'run+drop join replace erase' },
  keyedWaiting: {
    work: push(job({ ...KEY, ...TRACK })),
    settings: { backlogMs: 3_000 },
    is: 'waiting',
    operations: 'replace cancel+drop clear+drop',
  },
  keyedDelayed: {
    work: push(job({ ...KEY, ...TRACK, ...DELAY })),
    is: 'waiting',
    operations: 'drop join replace+replace cancel+drop reschedule clear+drop erase+drop',
  },
  keyedRunning: {
    work: push(job({ ...KEY, ...TRACK }, LONG)),
    is: 'running',
    operations: 'replace cancel+join cancel+drop',
  },
  keyedWithNext: {
    work: push(job({ ...KEY, ...TRACK }, LONG)),
    after: 'replace',
    is: 'running',
    operations: 'replace cancel cancelRival clear erase eraseRival eraseAll',
  },
  keyedInBackoff: {
    work: push(job({ ...KEY, ...BACKOFF, onDuplicate: 'replace' }, THROWS)),
    is: 'waiting',
    operations: 'run+replace',
  },
  keyedFailed: {
    work: push(job({ ...KEY, ...TRACK }, { ...FAILS, ms: 300 })),
    is: 'failed',
    operations: 'run+drop retry+drop rerun+drop retry+lateDrop retryAll drop+retry erase+drop',
  },
  keyedParked: {
    work: push(withSteps([UNDOABLE, SLEEP, RUN], KEY)),
    is: 'waiting',
    operations: 'run+drop dropUntracked join replace cancel+drop erase+drop',
  },
  keyedFailedSteps: {
    work: push(withSteps([UNDOABLE, FAILING], KEY)),
    is: 'failed',
    operations: 'retry+drop',
  },
  debounced: {
    work: push(job(DEBOUNCE)),
    is: 'waiting',
    operations: 'run debounce cancel+debounce reschedule clear run+erase',
  },
  debouncedRunning: {
    work: push(job({ debounce: { key: 'a', seconds: 0.3 } }, { ms: 4_000 })),
    is: 'running',
    operations: 'debounce debounce+eraseAll',
  },
  debouncedFailed: {
    work: push(job({ debounce: { key: 'a', seconds: 0.3 } }, FAILS)),
    is: 'failed',
    operations: 'retry+debounce',
  },
};

const STEPS: Record<string, State> = {
  inStep: {
    work: push(withSteps([UNDOABLE, { ...UNDOABLE, ...LONG, checkpoint: true }])),
    is: 'running',
    operations: 'run cancel run+erase',
  },
  stepInBackoff: {
    work: push(withSteps([UNDOABLE, { ...RUN, ...THROWS, retries: LONG_BACKOFF }])),
    operations: 'run cancel erase',
  },
  woken: {
    work: push(withSteps([UNDOABLE, WAIT])),
    settings: { workers: 1, concurrency: 1 },
    after: 'occupy signal',
    is: 'waiting',
    operations: 'cancel clear erase',
  },
  sleeping: {
    work: push(withSteps([UNDOABLE, SLEEP, RUN])),
    is: 'waiting',
    operations: 'run cancel clear run+erase',
  },
  awaitingSignal: {
    work: push(withSteps([UNDOABLE, WAIT, RUN])),
    is: 'waiting',
    operations: 'run+signal signalElsewhere cancel cancelElsewhere removeWaiting clear signal+cancel erase',
  },
  awaitingSignals: {
    work: push(withSteps([WAIT, { ...WAIT, seconds: 3 }])),
    is: 'waiting',
    operations: 'keyedSignal+keyedSignal cancel keyedSignal+erase',
  },
  pastDeadline: {
    work: push(withSteps([UNDOABLE, WAIT])),
    settings: { deadlineSeconds: 3 },
    operations: 'run',
  },
  stopping: {
    work: push(withSteps([UNDOABLE, { ...RUN, undo: LONG }, FAILING])),
    is: 'running',
    operations: 'run cancel erase',
  },
  failedStep: {
    work: push(withSteps([RUN, FAILING])),
    is: 'failed',
    operations: 'run+retry forget flush forgetSteps+retry run+erase',
  },
  undone: {
    work: push(withSteps([UNDOABLE, FAILING])),
    is: 'failed',
    operations: 'retry retryAll forget erase',
  },
  owingUndo: {
    work: push(withSteps([BAD_UNDO, FAILING])),
    is: 'failed',
    operations: 'run retry retryUndos forget flush forgetSteps erase',
  },
  cancelledOwingUndo: {
    work: push(withSteps([BAD_UNDO, WAIT])),
    after: 'cancel',
    is: 'cancelled',
    operations: 'retryUndos forgetSteps erase',
  },
  gainingSteps: { work: push(job(DELAY, { class: 'gains-steps' })), operations: 'deploy' },
};

const FAMILIES: Record<string, State> = {
  awaitingChild: {
    work: push(withSteps([UNDOABLE, child(job({}, LONG))])),
    is: 'waiting',
    operations: 'run cancel cancelChild run+erase eraseChild',
  },
  /** Its child does not match an erasure, and ends just before that. */
  afterChild: { work: push(withSteps([child(job({}, { ms: 900 })), WAIT])), operations: 'run+erase' },
  /** Its journal is long enough for a worker to cache it. */
  longJournal: {
    work: push(withSteps([UNDOABLE, RUN, RUN, RUN, RUN, RUN, child(job(), 'first'), child(job())])),
    operations: 'run',
  },
  childInBackoff: {
    work: push(withSteps([UNDOABLE, child(job(LONG_BACKOFF, THROWS))])),
    is: 'waiting',
    operations: 'cancel cancelChild clear eraseAll',
  },
  awaitingParkedChild: {
    work: push(withSteps([UNDOABLE, child(withSteps([UNDOABLE, WAIT]))])),
    is: 'waiting',
    operations: 'signalChild cancel cancelChild clear erase eraseChild',
  },
  failedChild: {
    work: push(withSteps([RUN, child(job({}, FAILS))])),
    is: 'failed',
    operations: 'run retry retryChild retryAll forget run+erase eraseChild',
  },
  undoneWithChild: {
    work: push(withSteps([UNDOABLE, child(withSteps([UNDOABLE, FAILING]))])),
    is: 'failed',
    operations: 'retry retryChild flush',
  },
  suspendedChild: {
    work: push(
      withSteps([
        { ...child(withSteps([RUN, SLEEP])), parallel: true },
        { ...FAILING, ms: 300 },
      ]),
    ),
    is: 'failed',
    operations: 'run+retry erase',
  },
  childOwingUndo: {
    work: push(withSteps([UNDOABLE, child(withSteps([BAD_UNDO, FAILING]))])),
    is: 'failed',
    operations: 'retry retryChildUndos+retry forget erase',
  },
  childOwingUndoTwice: {
    work: push(
      withSteps([UNDOABLE, child(withSteps([{ ...RUN, undo: { does: ['fail', 'fail'] } }, FAILING]))]),
    ),
    is: 'failed',
    operations: 'retry',
  },
  onlyChildOwingUndo: {
    work: push(withSteps([child(withSteps([BAD_UNDO, FAILING]))])),
    is: 'failed',
    operations: 'retry',
  },
};

const FLOW = [
  named('first', job(TRACK)),
  job({ after: ['first'] }, FAILS),
  named('last', job({ after: ['job'] })),
];

const BATCHES: Record<string, State> = {
  batch: {
    work: many('batch', [job(TRACK), named('other')]),
    is: 'succeeded',
    operations: 'run removeBatch run+eraseAll erase',
  },
  openBatch: {
    work: many('batch', [job(), named('added', job(TRACK))], { open: true, openMs: 300 }),
    operations: 'run',
  },
  busyBatch: {
    work: many('batch', [
      job({}, { ms: 300 }),
      named('other', job({}, { ms: 900 })),
      named('last', withSteps([WAIT])),
    ]),
    operations: 'run eraseAll',
  },
  keyedBatch: { work: many('batch', [job(KEY)]), operations: 'run+drop' },
  chainedBatch: {
    work: many('batch', [job(), named('next', job(TRACK, { follows: true }))]),
    operations: 'run eraseAll',
  },
  lateBatch: {
    work: many('batch', [job({}, LONG)], { deadlineSeconds: 2, retentionSeconds: 600 }),
    operations: 'run',
  },
  delayedMember: {
    work: many('batch', [job({ ...TRACK, ...DELAY })]),
    operations: 'cancel cancelBatch clear erase eraseAll eraseCallbacks',
  },
  untrackedMember: {
    work: many('batch', [job(DELAY)]),
    operations: 'cancel cancelBatch clear erase eraseAll',
  },
  parkedMember: {
    work: many('batch', [withSteps([UNDOABLE, WAIT])]),
    is: 'waiting',
    operations: 'cancel cancelBatch signal erase eraseAll',
  },
  failedMember: {
    work: many('batch', [job(TRACK, FAILS)]),
    is: 'failed',
    operations:
      'run+retryBatch retry rerun+retryBatch forget+retryBatch retryBatch+forget flush+retry run+eraseAll erase+retryBatch',
  },
  failedUntrackedMember: {
    work: many('batch', [job({}, { does: ['fail', 'fail'] }), named('other')]),
    is: 'failed',
    operations:
      'run+retry retryBatch+retryBatch rerun+retryBatch retryBatch+rerun run+forget forget+retryBatch erase+retryBatch',
  },
  flow: {
    work: many('flow', FLOW),
    is: 'failed',
    operations: 'run retry retryBatch flush+retryBatch erase eraseFirst eraseLast run+eraseAll',
  },
  /** After its retry, the member is still at work when a timer repairs the report of its failure. */
  failedLongMember: {
    work: many('flow', [
      withSteps([FAILING, { ...SLEEP, seconds: 8 }]),
      named('last', job({ after: ['job'] })),
    ]),
    is: 'failed',
    operations: 'run+retryBatch',
  },
  /** Only the flow has the result of this job. */
  untrackedFlow: { work: many('flow', [job(), named('other')]), operations: 'run+erase' },
  runningFlow: {
    work: many('flow', [job(TRACK, LONG), named('last', job({ ...TRACK, after: ['job'], runAnyway: true }))]),
    is: 'running',
    operations: 'cancel cancelBatch erase eraseLast eraseAll',
  },
};

const SCHEDULES: Record<string, State> = {
  schedule: { work: schedule(job()), operations: 'run runNow suspend unschedule erase eraseAtRun' },
  failingSchedule: { work: schedule(job({}, FAILS), { everySeconds: 1 }), operations: 'eraseAtRun' },
  exclusiveSchedule: { work: schedule(job({}, LONG), { overlap: 'skip' }), operations: 'run' },
  keyedSchedule: { work: schedule(job(KEY)), operations: 'run' },
  missedSchedule: {
    work: schedule(job(), { missed: 'all' }),
    settings: { backlogMs: 7_000 },
    operations: 'run erase',
  },
};

const pair = (options: object, fields = {}) =>
  many('pushMany', [job(options, { ms: 1_500, ...fields }), named('other', job(options))]);

const LIMITS: Record<string, State> = {
  limited: {
    work: pair({}),
    settings: { limits: { concurrency: 1 } },
    operations: 'run pause setLimits resetLimits',
  },
  throttled: {
    work: pair({}, { does: ['throttle'], ms: 1 }),
    settings: { limits: { rate: { max: 1, perSeconds: 1 } } },
    operations: 'run',
  },
  orderedGroup: {
    work: pair({ ...GROUP, ...TRACK }, { ...FAILS, hookMs: 300 }),
    settings: ORDERED,
    needsGroups: true,
    operations: 'run pauseGroup clearGroup erase',
  },
  keyedInGroup: {
    work: push(job({ ...KEY, ...TRACK, ...GROUP }, LONG)),
    settings: ORDERED,
    needsGroups: true,
    is: 'running',
    operations: 'replace',
  },
};

const WRITES = { writes: { count: 3, gapMs: 600 } };
/** The second piece is still in the buffer when the code ends. */
const WRITES_TWO = { writes: { count: 2, gapMs: 10 } };
const BUDGET = { concurrency: 3, budget: { max: 10, perSeconds: 2 } };
const spends = (amount: number, actual?: number) => ({ spends: { amount, actual } });

const GENERATIONS: Record<string, State> = {
  writing: { work: push(job(TRACK, WRITES)), is: 'running', operations: 'run+readInParts cancel+read erase' },
  writingSteps: {
    work: push(
      withSteps([
        { ...RUN, ...WRITES_TWO, ...THROWS, retries: { maxAttempts: 2, backoff: 1 } },
        { ...RUN, ms: 100 },
      ]),
    ),
    operations: 'run+read',
  },
  failedWithOutput: {
    work: push(job(TRACK, { ...WRITES_TWO, ...FAILS })),
    is: 'failed',
    operations: 'retry+read forget',
  },
  expiringOutput: { work: push(job(TRACK, WRITES_TWO)), settings: SHORT_HISTORY, operations: 'run+readLate' },
  /** The refund of the first job lets the second one go on, which then uses more than its estimate. */
  spending: {
    work: many('pushMany', [
      named('first', job({}, { ...spends(10, 2), ms: 300 })),
      named('second', job({}, spends(10, 12))),
      job(TRACK, spends(10)),
    ]),
    settings: { limits: BUDGET },
    is: 'running',
    operations: 'run cancel deploy',
  },
  /** Its step has the whole budget of its group, and waits for that of the queue. The last job waits behind it. */
  spendingStep: {
    work: many('pushMany', [
      named('first', job({}, spends(10))),
      withSteps([{ ...RUN, ...spends(10, 5) }], GROUP),
      named('last', job({ ...GROUP, delaySeconds: 0.3 }, spends(10))),
    ]),
    settings: { limits: { ...BUDGET, perGroup: { ...BUDGET, budget: { max: 10, perSeconds: 8 } } } },
    needsGroups: true,
    is: 'running',
    operations: 'run+cancel',
  },
};

const tree = (first: JobPlan, parent = {}) =>
  many(
    'add',
    [named('child', first), named('other', bullJob()), bullJob({ ...parent, after: ['child', 'other'] })],
    { method: 'addFlow' },
  );

const BULLMQ: Record<string, State> = {
  bullDelayed: {
    work: bull({ jobId: 'a', delay: 3_000 }),
    operations: 'run+add remove+add removeAll drain+add erase+add',
  },
  bullRunning: { work: bull({ attempts: 2 }, { ...LONG, ...THROWS }), operations: 'removeAll erase' },
  bullFailed: {
    work: bull({ jobId: 'a' }, FAILS),
    is: 'failed',
    operations: 'run+retryJobs remove+add retryJob cleanFailed+add erase',
  },
  bullRemoved: { work: bull({ jobId: 'a', removeOnComplete: true }), operations: 'run+add' },
  bullDeduplicated: {
    work: bull({ deduplication: { id: 'a', replace: true }, delay: 3_000 }),
    operations: 'add',
  },
  bullBulk: {
    work: many(
      'add',
      [
        bullJob({ jobId: 'a' }),
        named('kept', bullJob()),
        named('untracked', bullJob({ removeOnComplete: true })),
      ],
      { method: 'addBulk' },
    ),
    operations: 'run',
  },
  bullWaiting: {
    work: bull({ jobId: 'a' }),
    settings: { backlogMs: 3_000 },
    is: 'waiting',
    operations: 'updateData',
  },
  /** A repair of its new due time comes well before the old one. */
  bullDueLater: {
    work: bull({ jobId: 'a', delay: 12_000 }),
    is: 'waiting',
    operations: 'promoteJob promoteJobs changeDelay',
  },
  bullCompleted: {
    work: bull({ jobId: 'a' }),
    is: 'succeeded',
    operations: 'retryCompleted cleanCompleted+add run+erase',
  },
  /** A broker has no trees. The native flows cover their requests to a separate store. */
  bullTree: { work: tree(bullJob(), { jobId: 'a' }), profiles: 'one-server', operations: 'run' },
  bullTreeDelayed: {
    work: tree(bullJob({ delay: 3_000 })),
    profiles: 'one-server',
    operations: 'removeJob eraseAll',
  },
  /** On a broker, its timer pushes each job, like that of a native schedule. */
  bullScheduler: {
    profiles: 'one-server separate-store',
    work: schedule(bullJob(), { method: 'upsertJobScheduler' }),
    operations: 'run upsertAgain removeScheduler erase',
  },
};

export const STATES = {
  ...JOBS,
  ...LAZY,
  ...KEYS,
  ...STEPS,
  ...FAMILIES,
  ...BATCHES,
  ...SCHEDULES,
  ...LIMITS,
  ...GENERATIONS,
  ...BULLMQ,
};
