// @module-tag no-server
import { describe, expect, it } from 'vitest';
import * as child from '../../../lib/features/steps/child-outcome.js';
import * as runs from '../../../lib/features/steps/run-record.js';
import * as stopped from '../../../lib/features/steps/stopped-record.js';

const NOW = 1_000_000;
const LATER = NOW + 3_600_000;
const job = {
  queue: 'default',
  header: { v: 2, serial: 0, attempts: 0, deferrals: 0, graceRounds: 0, uniqueKey: null },
  body: {
    id: 'a'.repeat(32),
    class: 'Order',
    args: {},
    metadata: {},
    chain: [],
    pushedAt: '2027-01-01T00:00:00.000Z',
    steps: { deadlineSeconds: 60, wake: 'token' },
  },
};

describe('the run of a job', () => {
  const base = { wake: 'token', deadlineAt: LATER, checkAt: LATER, signals: [], keys: [] };
  const waits = { until: LATER, signals: ['paid'], children: ['child'], steps: [] };
  const STAGES = {
    uncopied: { ...base, state: 'queued' },
    queued: { ...base, state: 'queued', job },
    parked: { ...base, state: 'parked', job, waits },
    waking: { ...base, state: 'waking', job },
    stopped: { ...base, state: 'failed' },
    forgetting: { ...base, state: 'failed', forgotten: { length: 1, version: 'new' } },
    ended: { ...base, state: 'ended' },
  };
  const viewOf = (value) => ({ value, record: { version: '1' }, now: NOW });
  const check =
    (facts, now = NOW) =>
    (run) =>
      runs.checked(run, { wake: 'token', isIdle: true, ...facts }, now);
  const signal = (name, canPush) => (run) =>
    runs.signalled(run, { id: '1', name, at: NOW }, undefined, canPush);
  const park = (handover) => (run) => runs.parked(viewOf(run), job, LATER, handover);

  it.each([
    ['a longer linger', (run) => runs.lingering(run, 400, NOW), { parked: 'waking' }],
    ['a copy', (run) => runs.copied(viewOf(run), job, LATER), { uncopied: 'queued' }],
    [
      'a wait',
      park({ waits, takenSignals: new Set(), cutoffsIn: () => new Map() }),
      { uncopied: 'parked', queued: 'parked', parked: 'waking' },
    ],
    ['parking without a wait', park(), { uncopied: 'waking', queued: 'waking', parked: 'waking' }],
    ['its signal', signal('paid', true), { parked: 'waking' }],
    ['another signal', signal('other', true), {}],
    ['a signal from another connection', signal('paid', false), {}],
    ['the end of its child', (run) => runs.wokenByChild(run, 'child', NOW), { parked: 'waking' }],
    ['the end of another job', (run) => runs.wokenByChild(run, 'other', NOW), {}],
    ['its message', (run) => runs.received(run, { wake: 'token' }, false, NOW), { waking: 'queued' }],
    ['an outdated message', (run) => runs.received(run, { wake: 'old' }, false, NOW), {}],
    ['an early check', check({}), {}],
    ['a due check', check({}, LATER), { queued: 'waking', parked: 'waking' }],
    ['a due check while it is claimed', check({ isIdle: false }, LATER), { parked: 'waking' }],
    ['a check of an earlier message', check({ wake: 'old' }, LATER), {}],
    ['a cancellation', check({ isCancelled: true, isOver: true }), { queued: 'waking', parked: 'waking' }],
    [
      'a retry',
      (run) => runs.retryBegun(run, run, job, LATER, NOW),
      { stopped: 'queued', forgetting: 'queued' },
    ],
    [
      'a retry that began before forget()',
      (run) => runs.retryBegun(run, STAGES.stopped, job, LATER, NOW),
      { stopped: 'queued' },
    ],
    ['forget()', (run) => runs.forgetting(viewOf(run), viewOf(run), {}), { stopped: 'forgetting' }],
    [
      'forget() after another write',
      (run) => runs.forgetting(viewOf(run), { record: { version: '0' } }, {}),
      {},
    ],
    ['the expiry of its journal', (run) => runs.expired(run, 'token'), { forgetting: 'ended' }],
  ])('changes only the expected stages on %s', (_, transition, expected) => {
    const moves = Object.entries(STAGES).map(([stage, run]) => [
      stage,
      runs.stageOfRun(transition(run) ?? run),
    ]);
    expect(Object.fromEntries(moves.filter(([from, to]) => from !== to))).toEqual(expected);
  });
});

describe('the outcome of a child', () => {
  const failure = { state: 'failed', startedAt: 1, error: { name: 'Error', message: 'No.' } };
  const after = (...statuses) =>
    statuses.reduce((stored, status) => child.recorded(stored, status, LATER) ?? stored, null);

  it.each([
    ['succeeded', 'a success', after({ state: 'succeeded' })],
    ['succeeded', 'a failure that follows a success', after({ state: 'succeeded' }, failure)],
    ['failed', 'a failure', after(failure)],
    ['suspended', 'the failure of an ancestor', after({ state: 'cancelled', isSuspended: true })],
    ['unstarted', 'an early cancellation', after({ state: 'cancelled' })],
    ['cancelled', 'a cancellation that follows an earlier run', after(failure, { state: 'cancelled' })],
    [
      'retired',
      'its retirement and another failure',
      child.recorded(child.retired(after(failure), null), failure, LATER),
    ],
    ['retired', 'a retirement before its start', child.retiredBeforeStart(null, NOW)],
    ['succeeded', 'a success in 0.3.0', { finishedAt: NOW }],
    ['unstarted', 'a cancellation in 0.3.0', { finishedAt: NOW, error: { name: 'JobCancelledException' } }],
  ])('is %s after %s', (stage, _, outcome) => {
    expect(child.stageOfChild(outcome)).toBe(stage);
  });

  it('outlives its parent only to stop a late message, and then without its result', () => {
    const outcome = after({ state: 'succeeded', result: 1 });
    expect(child.forgotten(outcome)).toBeNull();
    expect(child.forgotten(child.expectingMessage(outcome))).toMatchObject({
      state: 'succeeded',
      result: undefined,
    });
  });
});

describe('the record of a stopped job', () => {
  const undo = { name: 'charge', type: 'undo', state: 'failed', startedAt: NOW };
  const note = (state, journal = {}, stored = null) =>
    stopped.noted(stored, job, { stuck: [], owed: [], deadlineAt: LATER, ...journal }, state, NOW);
  const retrying = stopped.retryAccepted(note('failed', { owed: [undo] }), NOW);

  it.each([
    [null, 'undos that go on', note('waiting', { owed: [undo] })],
    ['stuck', 'a stuck undo', note('waiting', { stuck: [undo] })],
    ['kept', 'a failure without debts', note('failed')],
    ['owing', 'a cancellation with a debt', note('cancelled', { owed: [undo] })],
    ['retrying', 'a retry of its undos', retrying],
    ['retrying', 'a late write of its worker', note('failed', { owed: [undo] }, retrying)],
    ['owing', 'the start of that retry', stopped.retryStarted(retrying)],
  ])('is %s after %s', (stage, _, record) => {
    expect(record && stopped.stageOfStopped(record)).toBe(stage);
  });
});
