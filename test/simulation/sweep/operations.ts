// The calls that the sweep makes in a starting state. Each is an action of `actions.ts`, and concerns `job` by default.
import { CALLBACKS } from '../actions.js';
import type { PlannedEvent } from '../plan.js';

/** `work` has created the state. `rival` is a free name for a new job. */
type Operation = (work: PlannedEvent, rival: string) => PlannedEvent;

const call =
  (type: string, options = {}, target = 'job'): Operation =>
  () => ({ type, options, target });

/** Pushes another job with the key of `job`. */
const pushWith =
  (onDuplicate?: string, ms = 300): Operation =>
  ({ jobs: [job] }, name) => ({
    type: 'push',
    jobs: [{ name, ms, options: { uniqueKey: 'a', onDuplicate, track: true, group: job.options.group } }],
  });

const pushAlike: Operation = ({ type, jobs: [job] }, name) => ({
  type,
  jobs: [{ name, class: job.class, options: job.options }],
});

/** Erases the jobs with these names. */
const erase =
  (namesOf: (jobs: string[]) => string[]): Operation =>
  ({ jobs }) => ({
    type: 'erase',
    options: {
      names: namesOf(jobs.map(({ name }) => name)),
      isBullMq: jobs[0].class === 'bullmq' || undefined,
    },
  });

const callbacksOf = ([first]: string[]) => CALLBACKS.map((name) => `${first}.${name}`);

export const OPERATIONS: Record<string, Operation> = {
  drop: pushWith(),
  dropUntracked: (_, name) => ({ type: 'push', jobs: [{ name, options: { uniqueKey: 'a' } }] }),
  join: pushWith('join'),
  replace: pushWith('replace'),
  /** This job is running when a stall of the operation before it ends. */
  lateDrop: (work, name) => ({ ...pushWith(undefined, 4_000)(work, name), afterMs: 12_000 }),
  debounce: pushAlike,
  /** Keeps a worker's only slot busy. */
  occupy: (_, name) => ({ type: 'push', jobs: [{ name, ms: 4_000, options: {} }] }),

  cancel: call('cancel'),
  cancelById: call('cancel', { usesAdmin: true }),
  cancelElsewhere: call('cancel', { isElsewhere: true }),
  cancelChild: call('cancel', {}, 'child'),
  cancelRival: call('cancel', {}, 'rival1'),
  removeWaiting: call('cancel', { removes: true }),
  reschedule: call('reschedule', { seconds: 4, usesHandle: true }),
  rescheduleById: call('reschedule'),
  promote: call('reschedule', { promotes: true }),
  clear: call('clear'),
  readStatus: call('status', { times: 12 }),
  listHistory: call('history'),
  awaitResult: call('result'),
  read: call('output'),
  /** The reader continues in another process. */
  readInParts: call('output', { limit: 2 }),
  /** The retention has ended by then, and a timer has deleted the output. */
  readLate: () => ({ type: 'output', target: 'job', options: {}, afterMs: 6_000 }),
  clearHistory: call('wipeHistory'),

  retry: call('retry'),
  rerun: call('retry', { corrects: true }),
  retryChild: call('retry', {}, 'child'),
  retryAll: call('retryAll'),
  retryMatching: call('retryAll', { usesFilter: true }),
  forget: call('forget'),
  flush: call('flush'),
  forgetMatching: call('flush', { usesFilter: true }),

  erase: erase(() => ['job']),
  /** The schedule is pushing its first job then. */
  eraseAtRun: (work, rival) => ({ ...OPERATIONS.erase(work, rival), afterMs: 1_000 }),
  eraseFirst: erase(() => ['first']),
  eraseLast: erase(() => ['last']),
  eraseChild: erase(() => ['child']),
  eraseRival: erase(() => ['rival1']),
  eraseCallbacks: erase(callbacksOf),
  eraseAll: erase((jobs) => [...jobs, ...callbacksOf(jobs), 'child', 'rival1']),

  signal: call('signal'),
  keyedSignal: call('signal', { key: 'k' }),
  signalElsewhere: call('signal', { isElsewhere: true }),
  signalChild: call('signal', {}, 'child'),
  retryUndos: call('retryUndos'),
  retryChildUndos: call('retryUndos', {}, 'child'),
  forgetSteps: call('forgetSteps'),
  deploy: call('deploy'),

  cancelBatch: call('cancel-batch'),
  retryBatch: call('retry-batch'),
  removeBatch: call('delete-batch'),

  runNow: call('runNow', { schedule: 'job' }),
  /** The schedule has pushed its first job by then. */
  suspend: () => ({ type: 'suspend', target: 'job', options: { seconds: 2 }, afterMs: 2_000 }),
  unschedule: call('unschedule', { schedule: 'job' }),

  pause: call('pause', { seconds: 2 }),
  pauseGroup: call('pauseGroup', { seconds: 2, group: 'x' }),
  clearGroup: call('clearGroup', { group: 'x' }),
  setLimits: call('setLimits', { concurrency: 1 }),
  resetLimits: call('resetLimits'),

  add: pushAlike,
  remove: call('remove'),
  removeAll: call('removeAll'),
  retryJobs: call('retryJobs'),
  retryJob: call('retry', { method: 'retry' }),
  retryCompleted: call('retry', { method: 'retry', state: 'completed' }),
  promoteJob: call('reschedule', { method: 'promote' }),
  promoteJobs: call('reschedule', { method: 'promoteJobs' }),
  changeDelay: call('reschedule', { method: 'changeDelay', seconds: 2 }),
  updateData: call('updateData', { method: 'updateData' }),
  removeJob: call('remove', { method: 'remove' }),
  drain: call('remove', { method: 'drain' }),
  cleanFailed: call('remove', { method: 'clean', state: 'failed' }),
  cleanCompleted: call('remove', { method: 'clean', state: 'completed' }),
  /** Each start of an application repeats its upsert. */
  upsertAgain: (work) => work,
  removeScheduler: call('unschedule', { method: 'removeJobScheduler', schedule: 'job' }),
};
