// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { graceRoundsOf, type JobBody, type JobHeader, type QueuedJob } from '../../../lib/contract/index.js';
import type { JobRecord, StatusView } from '../../../lib/features/tracking/job-record.js';
import * as status from '../../../lib/features/tracking/job-status.js';
import {
  kindOfMessage,
  knownFromStatus,
  type MessageKind,
  retriesStoppedSteps,
} from '../../../lib/features/tracking/message-kind.js';

const NOW = 1_000_000;
const pushedAt = new Date(1_000).toISOString();
const error = { name: 'Error', message: 'No.' };
const delivery = { serial: 5, attempts: 2, cause: 'fatal', pushedAt } as const;
const waiting: JobRecord = { state: 'waiting', name: 'Mail', queue: 'mail', attempts: 0, pushedAt: 1_000 };
const started = { ...waiting, attempts: 3, run: 'first', startedAt: 2_000 };
const ended = { ...started, finishedAt: NOW };

const STAGES: Record<status.Stage, JobRecord> = {
  waiting,
  forgetting: { ...waiting, isForgetting: true },
  running: { ...started, state: 'running', claimMs: 5_000 },
  succeeded: { ...ended, state: 'succeeded' },
  settling: { ...ended, state: 'failed', failedDelivery: { ...delivery, isUnsettled: true } },
  failed: { ...ended, state: 'failed', failedDelivery: delivery },
  retryable: { ...ended, state: 'failed' },
  undoing: { ...ended, state: 'cancelled', isQueued: true, stepsSeconds: 60 },
  dequeuing: { ...ended, state: 'cancelled', isQueued: true },
  cancelled: { ...ended, state: 'cancelled' },
};
const { running, failed, settling, retryable } = STAGES;

function viewOf(value: JobRecord | null, ageMs = 0): StatusView {
  return { now: NOW, value, record: value && { name: 'a', version: 'v', value: '', updatedAt: NOW - ageMs } };
}

function message(counters: Partial<JobHeader> = {}, body: Partial<Record<keyof JobBody, unknown>> = {}) {
  const header = { serial: 1, attempts: 0, graceRounds: 0, ...counters };
  return {
    header,
    body: { pushedAt, ...body },
    attempts: header.attempts + 1,
    leaseSeconds: 10,
  } as QueuedJob;
}

function deliver(view: StatusView, facts: Partial<status.DeliveryFacts> = {}, job = message()) {
  const claimant = {
    job,
    fresh: waiting,
    run: 'next',
    claimMs: 9,
    worker: 'w',
    capabilities: { freeDeferral: true },
  };
  return status.afterDelivery(
    { found: view.value, message: 'ordinary', isStale: false, ...facts },
    view,
    claimant,
    NOW,
  );
}

describe('the status', () => {
  it('is decoded into its stage', () => {
    expect(Object.values(STAGES).map(status.stageOfStatus)).toEqual(Object.keys(STAGES));
  });

  const { body } = message();
  const completed = message({}, { completed: { attempts: 3 } });
  type Transition = (record: JobRecord, view: StatusView) => JobRecord | undefined;
  // Each row lists the stages that lead to a stage. Any other is left as it is.
  it.for<[string, Transition, Partial<Record<status.Stage, string>>]>([
    [
      'a delivery',
      (_, view) => deliver(view),
      { running: 'waiting forgetting settling failed retryable', undoing: 'undoing' },
    ],
    [
      'a stale delivery',
      (_, view) => deliver(view, { isStale: true }),
      { running: 'waiting forgetting', undoing: 'undoing' },
    ],
    ['an outdated message', (_, view) => deliver(view, { message: 'outdated' }), {}],
    [
      'a completed message',
      (_, view) => deliver(view, {}, completed),
      { running: 'waiting forgetting settling failed retryable dequeuing cancelled', undoing: 'undoing' },
    ],
    ['withoutData', status.withoutData, { settling: 'settling', failed: 'failed', retryable: 'retryable' }],
    ['failureSettled', status.failureSettled, { failed: 'settling failed' }],
    ['retryAnnounced', (record) => status.retryAnnounced(record, 5), { retryable: 'settling failed' }],
    ['retryAnnounced, for an earlier failure', (record) => status.retryAnnounced(record, 4), {}],
    [
      'retried',
      (record) => status.retried(record, retryable, waiting),
      { waiting: 'settling failed retryable' },
    ],
    [
      'retried, after another run',
      (record) => status.retried(record, { ...retryable, run: 'old' }, waiting),
      {},
    ],
    [
      'failedAgain',
      (record, view) => status.failedAgain(record, view, ended, NOW),
      { retryable: 'waiting forgetting retryable' },
    ],
    [
      'cancelledInRun',
      (record, view) => status.cancelledInRun(view, record, undefined, NOW),
      { dequeuing: 'waiting forgetting running' },
    ],
    [
      'cancelledInRun, after a start',
      (_, view) => status.cancelledInRun(view, waiting, undefined, NOW),
      { dequeuing: 'waiting forgetting' },
    ],
    [
      'cancelledWithBatch',
      (record, view) => status.cancelledWithBatch(record, view, body, NOW),
      { cancelled: 'waiting forgetting running settling failed retryable' },
    ],
    [
      'cancelledByPurge',
      (record, view) => status.cancelledByPurge({ ...record, stepsSeconds: 60 }, view, NOW),
      { dequeuing: 'waiting forgetting running' },
    ],
    ['undone', (record, view) => status.undone(record, view, []), { dequeuing: 'undoing' }],
    ['undoneWithoutWorker', (_, view) => status.undoneWithoutWorker(view, []), { dequeuing: 'undoing' }],
    ['dequeued', status.dequeued, { cancelled: 'dequeuing' }],
    ['forgetting', status.forgetting, { forgetting: 'waiting' }],
    ['notForgotten', status.notForgotten, { waiting: 'forgetting' }],
    [
      'neverStored',
      (record) => status.neverStored(record, NOW),
      { cancelled: 'waiting forgetting dequeuing', undoing: 'undoing' },
    ],
    ['rejected', (record) => status.rejected(record, error, NOW), { retryable: 'waiting forgetting' }],
    [
      'endedOutside',
      (record, view) => status.endedOutside(record, view, message(), { state: 'succeeded' }, NOW),
      { succeeded: 'waiting forgetting settling failed retryable' },
    ],
  ])('moves from the right stages: %s', ([, transition, expected]) => {
    const moves: Record<string, string> = {};
    for (const [from, record] of Object.entries(STAGES)) {
      const to = status.stageOfStatus(transition(record, viewOf(record)));
      if (to !== undefined) moves[to] = `${moves[to] ?? ''} ${from}`.trim();
    }
    expect(moves).toEqual(expected);
  });

  it('is not created again by a stale delivery, whose job may have left the history', () => {
    expect(deliver(viewOf(null), { isStale: true })).toBeUndefined();
    expect(deliver(viewOf(null))).toMatchObject({ state: 'running', run: 'next' });
  });

  const again = (action: 'retry' | 'defer' | 'park', freeDeferral = true) =>
    status.waitingAgain(running, { action, error, delaySeconds: 1 }, { error }, { freeDeferral }, NOW);
  const withSteps = { ...running, stepsSeconds: 60 };
  it.for<[string, JobRecord | undefined, status.Stage, object]>([
    ['a success', status.succeeded(running, { result: 1 }, undefined, NOW), 'succeeded', { finishedAt: NOW }],
    ['a failure', status.failed(running, { error, delivery }, NOW), 'settling', { failures: [{ error }] }],
    ['an expiry', status.expired(running, { error, delivery }, NOW), 'settling', { attempts: 0 }],
    ['a failed attempt', again('retry'), 'waiting', { attempts: 3, claimMs: undefined }],
    ['a deferral', again('defer'), 'waiting', { attempts: 2 }],
    ['a deferral that the backend counts', again('defer', false), 'waiting', { attempts: 3 }],
    ['parking', again('park'), 'waiting', { attempts: 0 }],
    ['a discard', status.discarded(running, NOW), 'dequeuing', { claimMs: undefined }],
    [
      'a crash',
      deliver(viewOf(running, 5_000)),
      'running',
      { attempts: 4, failures: [{ error: { name: 'Stalled' } }] },
    ],
    [
      'a crash after complete()',
      deliver(viewOf(running, 5_000), {}, completed),
      'running',
      { attempts: 3, startedAt: 2_000, failures: undefined },
    ],
    [
      'the crash of a replaced job',
      deliver(viewOf({ ...running, isReplaced: true }, 5_000)),
      'dequeuing',
      { run: 'first' },
    ],
    [
      'the delivery of a retry',
      deliver(viewOf({ ...retryable, error })),
      'running',
      { attempts: 1, error: undefined },
    ],
    [
      'the delivery of a dropped outcome',
      deliver(viewOf(null), { found: STAGES.succeeded }),
      'succeeded',
      { run: 'first' },
    ],
    [
      'a cancellation between steps',
      status.cancelled(withSteps, viewOf(withSteps, 1_000), NOW),
      'undoing',
      { claimMs: 4_000 },
    ],
    ['a removal', status.removedFromQueue(waiting, message(), NOW), 'cancelled', { finishedAt: NOW }],
    [
      "a retry of a child's undos",
      status.undoingAgain({ ...failed, stepsSeconds: 60, parent: 'p' }, NOW),
      'undoing',
      { isSuspended: true },
    ],
    ["a parent's retry", status.resumed(failed, waiting), 'waiting', { resumedAt: 1_001 }],
  ])('records %s', ([, record, stage, fields]) => {
    expect([status.stageOfStatus(record), record]).toMatchObject([stage, fields]);
  });
});

describe('a message', () => {
  const retry = message({ serial: 8 });
  const wakeUp = message({ serial: 8, graceRounds: graceRoundsOf({ isWakeUp: true }) });
  const laterCopy = message({}, { batch: { index: 0 }, pushedAt: new Date(2_000).toISOString() });

  it.for<[MessageKind, string, QueuedJob, JobRecord | null, object?]>([
    ['ordinary', 'without a status', message(), null],
    ['ordinary', 'after complete()', message({}, { completed: {} }), failed],
    ['wakeUp', 'with the mark', wakeUp, waiting],
    [
      'outdated',
      'from before its child was resumed',
      message({}, { parent: {} }),
      { ...waiting, resumedAt: 1_001 },
    ],
    ['ordinary', 'that has resumed its child', message({}, { parent: {} }), { ...waiting, resumedAt: 1_000 }],
    ['lacksSteps', 'from before a deploy', message(), { ...waiting, stepsSeconds: 60 }],
    ['retry', 'after an announced retry', message(), retryable],
    ['retry', 'with reset attempts', retry, failed],
    ['retry', 'with a serial that the backend resets', message(), failed, { freeDeferral: false }],
    ['retry', "as a batch's later copy", laterCopy, failed],
    ['retry', 'long after an unsettled failure', retry, { ...settling, finishedAt: NOW - 70_000 }],
    ['undecided', 'soon after an unsettled failure', retry, settling],
    ['stillFailed', 'while the job is among the failed jobs', retry, failed, { isAmongFailedJobs: true }],
    ['stillFailed', 'with an earlier serial', message({ serial: 5 }), failed],
    ['stillFailed', 'with more attempts', message({ serial: 8, attempts: 3 }), failed],
    [
      'stillFailed',
      'with the attempts of an unsettled failure',
      message({ serial: 8, attempts: 2 }),
      settling,
    ],
    ['stillFailed', 'as a wake-up', wakeUp, failed],
    ['stillFailed', 'from another step', message({ serial: 8 }, { steps: { wake: 'w' } }), failed],
  ])('has the kind %s %s', ([kind, , job, record, backend]) => {
    const known = knownFromStatus(record, { isAmongFailedJobs: false, freeDeferral: true, ...backend }, NOW);
    expect(kindOfMessage(job, known)).toBe(kind);
  });

  it.for<[boolean, string, QueuedJob, JobRecord | null]>([
    [true, 'an announced retry', message(), retryable],
    [true, 'reset attempts without a status', retry, null],
    [false, 'a new message without a status', message(), null],
    [false, 'a wake-up', wakeUp, retryable],
    [false, 'a recorded failure', retry, failed],
    [false, 'undone steps', retry, { ...STAGES.cancelled, timeline: [] }],
  ])('retries stopped steps: %s for %s', ([expected, , job, record]) => {
    expect(retriesStoppedSteps(job, record)).toBe(expected);
  });
});
