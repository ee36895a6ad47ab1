// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { childOf, type FeatureRole, WORKFLOW_ENDINGS, type WorkflowEnding } from '../app/feature-plan.js';
import type { CallEntry, RunEndEntry, StepEntry } from '../history/entries.js';
import type { FeatureState, FinalBatch } from './evidence.js';
import { ScriptedRun } from './scripted-run.js';

type Call = Omit<CallEntry, 'kind' | 'atUs' | 'process' | 'fromUs'>;

const NO_MEMBERS = { total: 2, pending: 0, succeeded: 0, failed: 0, cancelled: 0, skipped: 0 };

/** A history with the features on. A job's status follows its runs, unless the test sets another. */
class FeatureHistory extends ScriptedRun {
  readonly jobs: Record<string, FeatureState['jobs'][string]> = {};
  readonly batches: Record<string, FinalBatch> = {};
  readonly #open = new Map<string, { run: string; id: string }>();

  constructor(state: Partial<FeatureState> = {}, limit: number | null = null) {
    super({ jobs: 0 });
    const { jobs, batches } = this;
    this.facts = {
      ...this.facts,
      features: { limit, state: { jobs, batches, timers: [], outboxJobs: 0, ...state } },
    };
  }

  call(call: Call): this {
    return this.write('pusher', { kind: 'call', fromUs: this.nowUs, ...call });
  }

  begin(process: string, role: FeatureRole, id: string, of = id, step = 0): this {
    const run = `run-${this.entries.length}`;
    this.#open.set(process, { run, id });
    return this.write(process, { kind: 'run-start', run, id, role, of, step });
  }

  finish(process: string, outcome: RunEndEntry['outcome'] = 'returned'): this {
    const { run, id } = this.#open.get(process) ?? { run: '', id: '' };
    this.jobs[id] = { state: outcome === 'returned' ? 'succeeded' : 'failed', result: run };
    return this.write(process, { kind: 'run-end', run, outcome });
  }

  ran(role: FeatureRole, id: string, of = id, step = 0, outcome?: RunEndEntry['outcome']): this {
    return this.begin('worker-1', role, id, of, step).finish('worker-1', outcome);
  }

  acked(id: string): this {
    return this.write('worker-1', { kind: 'run-acked', id });
  }

  status(id: string, state: 'waiting' | 'running' | 'succeeded' | 'failed' | 'cancelled'): this {
    this.jobs[id] = { state, result: null };
    return this;
  }

  /** Accepts a batch of two members, and sets its final status. */
  batch(ending: NonNullable<Call['ending']>, state: FinalBatch['state'], counts: Partial<FinalBatch>): this {
    this.batches['id'] = { state, ...NO_MEMBERS, ...counts };
    return this.call({ call: 'batch', of: 'b', step: 2, ending, returned: 'id' });
  }

  member(step: number, outcome?: RunEndEntry['outcome']): this {
    return this.ran('member', `m${step}`, 'b', step, outcome);
  }

  callbacks(...roles: FeatureRole[]): this {
    for (const role of roles) this.ran(role, role, 'b');
    return this;
  }

  debounce(step: number): this {
    return this.call({ call: 'debounce', of: 'key', step, returned: `d${step}` });
  }

  /** The step `pack` belongs to the child, and the others to the parent. */
  step(
    name: string,
    events: readonly StepEntry['event'][],
    { value = name, key = name, process = 'worker-1' } = {},
  ): this {
    const job = name === 'pack' ? { id: 'child', of: childOf('w') } : { id: 'w', of: 'w' };
    for (const event of events) this.write(process, { kind: 'step', event, ...job, name, value, key });
    return this;
  }

  finished(...names: string[]): this {
    for (const name of names) this.step(name, ['started', 'returned', 'received']);
    return this;
  }

  undone(...names: string[]): this {
    for (const name of names) this.step(name, ['undo-started', 'undone']);
    return this;
  }

  /** Each history has only the feature that it is about. */
  override broken(): readonly string[] {
    return super.broken().filter((rule) => rule !== 'feature-unused');
  }
}

type Case = readonly [title: string, history: FeatureHistory, broken?: string];

function check(cases: readonly Case[]): void {
  for (const [title, history, rule] of cases) {
    it(`${rule === undefined ? 'accepts' : 'rejects'} ${title}`, () => {
      expect(history.broken()).toEqual(rule === undefined ? [] : [rule]);
    });
  }
}

const on = (state?: Partial<FeatureState>, limit?: number) => new FeatureHistory(state, limit);
const pushed = () => on().call({ call: 'track', of: 'a', returned: 'a' });
const cancelled = (returned = true) => pushed().call({ call: 'cancel', of: 'a', id: 'a', returned });
const succeeded = () => pushed().ran('tracked', 'a');
const frozen = (history: FeatureHistory) => history.fault('stopped', 'worker-2').pass(2.5);

describe('for tracked jobs, the checker', () => {
  check([
    ['a job that succeeded', succeeded().acked('a')],
    ['a job that failed', pushed().ran('tracked', 'a', 'a', 0, 'failed')],
    ['a job that was cancelled as it started', cancelled().ran('tracked', 'a').status('a', 'cancelled')],
    ['a job without a status', pushed(), 'status-unfinished'],
    [
      'a committed job without a status',
      on().call({ call: 'commit', of: 'a', returned: 'a' }),
      'status-unfinished',
    ],
    ['a job that still reads running', succeeded().status('a', 'running'), 'status-unfinished'],
    ['a result that no run returned', succeeded().status('a', 'succeeded'), 'status-wrong'],
    ['a failure without a failed run', succeeded().status('a', 'failed'), 'status-wrong'],
    ['a cancellation that cancel() denied', cancelled(false).status('a', 'cancelled'), 'status-wrong'],
    ['a success after cancel() returned true', cancelled().ran('tracked', 'a'), 'status-wrong'],
    [
      'a cancelled job whose success was acked',
      cancelled().ran('tracked', 'a').acked('a').status('a', 'cancelled'),
      'status-wrong',
    ],
    [
      'a start long after cancel()',
      cancelled().pass(2).ran('tracked', 'a').status('a', 'cancelled'),
      'started-after-cancel',
    ],
    [
      'a job that was rolled back and ran',
      on().call({ call: 'rollback', of: 'a', returned: 'a' }).ran('tracked', 'a'),
      'ran-after-rollback',
    ],
    [
      'a start after the ack, even after a fault',
      succeeded().fault('cut', 'workers').acked('a').pass(1).ran('tracked', 'a'),
      'started-after-success',
    ],
    ['a second success without a fault', succeeded().ran('tracked', 'a'), 'ran-twice'],
    [
      'two runs at once',
      pushed().begin('worker-2', 'tracked', 'a').ran('tracked', 'a').finish('worker-2'),
      'ran-twice',
    ],
    [
      'a second run after a kill',
      pushed()
        .begin('worker-2', 'tracked', 'a')
        .finish('worker-2')
        .fault('killed', 'worker-2')
        .pass(2)
        .ran('tracked', 'a'),
    ],
    [
      'the late start of a frozen worker',
      frozen(pushed()).ran('tracked', 'a').acked('a').healed().begin('worker-2', 'tracked', 'a'),
    ],
  ]);
});

const complete = (counts: Partial<FinalBatch> = { succeeded: 2 }) =>
  on().batch('succeeds', 'succeeded', counts).member(0).member(1);
const failing = (ending: 'fails' | 'retried', state: FinalBatch['state'], counts: Partial<FinalBatch>) =>
  on().batch(ending, state, counts).member(0, 'failed').callbacks('onFailure', 'onFinish');
const stopped = (state: FinalBatch['state'], counts: Partial<FinalBatch>) =>
  on().batch('cancelled', state, counts).call({ call: 'cancel', of: 'b', id: 'id', returned: true });

describe('for batches and flows, the checker', () => {
  check([
    ['a member that ran twice and counts once', complete().member(1).callbacks('onSuccess', 'onFinish')],
    ['a flow that skipped a job', failing('fails', 'failed', { failed: 1, skipped: 1 })],
    ['a retry', failing('retried', 'succeeded', { succeeded: 2 }).member(0).member(1).callbacks('onSuccess')],
    ['a cancellation', stopped('cancelled', { cancelled: 2 }).callbacks('onFinish')],
    ['a batch that still runs', on().batch('succeeds', 'running', { pending: 2 }), 'batch-unfinished'],
    ['a retry that did nothing', failing('retried', 'failed', { failed: 1, skipped: 1 }), 'batch-unfinished'],
    [
      'a success after cancel() returned true',
      stopped('succeeded', { succeeded: 2 }).member(0).member(1).callbacks('onSuccess', 'onFinish'),
      'batch-wrong',
    ],
    [
      'a member that counts twice',
      complete({ total: 3, succeeded: 3 }).member(2).callbacks('onSuccess', 'onFinish'),
      'batch-miscounted',
    ],
    [
      'a member that counts without a run',
      failing('fails', 'failed', { failed: 1, succeeded: 1 }),
      'batch-miscounted',
    ],
    ['a callback that never ran', complete().callbacks('onSuccess'), 'callback-missing'],
    [
      'a callback that was not due',
      complete().callbacks('onSuccess', 'onFailure', 'onFinish'),
      'callback-extra',
    ],
    [
      'a callback as two jobs',
      complete().callbacks('onSuccess', 'onFinish').ran('onFinish', 'copy', 'b'),
      'callback-extra',
    ],
    [
      'a callback that succeeded twice',
      complete().callbacks('onSuccess', 'onFinish', 'onFinish'),
      'ran-twice',
    ],
    [
      'onSuccess before the last member',
      on()
        .batch('succeeds', 'succeeded', { succeeded: 2 })
        .member(0)
        .callbacks('onSuccess', 'onFinish')
        .member(1),
      'callback-early',
    ],
  ]);
});

const twoPushes = () => on().debounce(1).debounce(2);
const firstRuns = () => twoPushes().begin('worker-2', 'debounced', 'd1', 'key', 1);

describe('for debounced jobs, the checker', () => {
  check([
    [
      'a job that a later one replaced',
      twoPushes().status('d1', 'cancelled').ran('debounced', 'd2', 'key', 2),
    ],
    [
      'last arguments that never ran',
      twoPushes().ran('debounced', 'd1', 'key', 1).status('d2', 'cancelled'),
      'debounce-lost',
    ],
    [
      'old arguments after new ones',
      twoPushes().ran('debounced', 'd2', 'key', 2).ran('debounced', 'd1', 'key', 1),
      'debounce-order',
    ],
    ['two jobs of a key at once', firstRuns().ran('debounced', 'd2', 'key', 2).finish('worker-2'), 'overlap'],
    [
      'an overlap with a job that lost its lease',
      frozen(firstRuns()).ran('debounced', 'd2', 'key', 2).healed().finish('worker-2'),
    ],
  ]);
});

/** The job k1 has a key, and a second push of that key returns `returned`. */
const contended = (call: Call['call'], returned: string | false) =>
  on()
    .call({ call: 'drop', of: 'key', step: 1, returned: 'k1' })
    .call({ call, of: 'key', step: 2, returned });
const ranKeyed = (history: FeatureHistory, ...steps: number[]) =>
  steps.reduce((each, step) => each.ran('keyed', `k${step}`, 'key', step), history);
const replaced = () => contended('replace', 'k2');

describe('for unique keys, the checker', () => {
  check([
    ['a replacement that ran instead', ranKeyed(replaced(), 2)],
    ['a replacement after both steps', ranKeyed(replaced().ran('first-step', 'k1', 'key', 1), 1, 2)],
    ['a joined job that ran', ranKeyed(contended('join', 'k1'), 1)],
    [
      'a replacement between two steps',
      ranKeyed(replaced().ran('first-step', 'k1', 'key', 1), 2, 1),
      'key-order',
    ],
    [
      'two jobs at once',
      ranKeyed(replaced().begin('worker-2', 'keyed', 'k1', 'key', 1), 2).finish('worker-2'),
      'overlap',
    ],
    ['a last push that was cancelled', ranKeyed(replaced(), 1).status('k2', 'cancelled'), 'key-lost'],
    [
      'a join of a replaced job',
      ranKeyed(replaced(), 2).call({ call: 'join', of: 'key', step: 3, returned: 'k1' }),
      'key-lost',
    ],
    ['a push that joined and also ran', ranKeyed(contended('join', 'k1'), 1, 2), 'duplicate-ran'],
    ['a replaced job that still waits', ranKeyed(replaced(), 2).status('k1', 'waiting'), 'key-stranded'],
    ['a key that stays held', ranKeyed(contended('drop', false), 1), 'key-stranded'],
  ]);
});

const workflow = (ending: WorkflowEnding) =>
  on()
    .call({ call: 'workflow', of: 'w', workflow: ending, returned: 'w' })
    .status('w', WORKFLOW_ENDINGS[ending].parent)
    .status('child', WORKFLOW_ENDINGS[ending].child);
const charged = (ending: WorkflowEnding) => workflow(ending).finished('reserve', 'pack', 'charge');
const raced = () => charged('races-cancel').call({ call: 'cancel', of: 'w', id: 'w', returned: true });
const killedAfter = (...events: StepEntry['event'][]) =>
  workflow('cancelled')
    .step('reserve', events, { process: 'worker-2', value: 'lost' })
    .fault('killed', 'worker-2');

describe('for steps, the checker', () => {
  check([
    ['a replay', charged('succeeds').step('reserve', ['received'])],
    ['a parent that still waits', workflow('succeeds').status('w', 'waiting'), 'status-unfinished'],
    ['a child that still waits', charged('succeeds').status('child', 'waiting'), 'status-unfinished'],
    ['a failure that was not planned', workflow('succeeds').status('w', 'failed'), 'status-wrong'],
    ['a success after cancel() returned true', raced(), 'status-wrong'],
    ['a second run of a step in flight', killedAfter('started').finished('reserve').undone('reserve')],
    [
      'the late start of a frozen worker',
      frozen(workflow('succeeds'))
        .finished('pack')
        .healed()
        .step('pack', ['started'], { process: 'worker-2' }),
    ],
    ['a second run of a finished step', charged('succeeds').finished('pack'), 'step-repeated'],
    [
      'another value in a replay',
      charged('succeeds').step('pack', ['received'], { value: 'other' }),
      'step-repeated',
    ],
    [
      'another idempotency key',
      killedAfter('started').step('reserve', ['started'], { key: 'other' }),
      'step-key-changed',
    ],
  ]);
});

describe('for undos, the checker', () => {
  check([
    ['the child first, then the parent in reverse', charged('cancelled').undone('pack', 'charge', 'reserve')],
    ['no undo of a child that succeeded', raced().status('w', 'cancelled').undone('charge', 'reserve')],
    ['no undo of a step whose worker was lost', killedAfter('started', 'returned')],
    ['no undo of a received value', killedAfter('started', 'returned', 'received'), 'undo-missing'],
    [
      'no undo of a step that returned without a fault',
      workflow('cancelled').step('reserve', ['started', 'returned']),
      'undo-missing',
    ],
    ['no undo of a failed child', charged('child-fails').undone('charge', 'reserve'), 'undo-missing'],
    ['an undo of a job that succeeded', charged('succeeds').undone('charge'), 'undo-extra'],
    [
      'an undo of a child that succeeded',
      charged('fails-after-child').undone('pack', 'charge', 'reserve'),
      'undo-extra',
    ],
    ['an undo of a step that never returned', killedAfter('started').undone('reserve'), 'undo-value'],
    [
      'an undo with the value of a lost run',
      killedAfter('started', 'returned')
        .finished('reserve')
        .step('reserve', ['undo-started', 'undone'], { value: 'lost' }),
      'undo-value',
    ],
    [
      'undos in the order of the steps',
      charged('cancelled').undone('pack', 'reserve', 'charge'),
      'undo-order',
    ],
    [
      'a parent before its child',
      charged('cancelled').undone('charge', 'pack', 'reserve'),
      'undo-before-child',
    ],
  ]);
});

const twoAtOnce = (history: FeatureHistory, role: FeatureRole) =>
  history.begin('worker-2', role, 'x', 's', 1).ran(role, 'y', 's', 2).finish('worker-2');

describe('for schedules, limits and leftovers, the checker', () => {
  check([
    ['one job for each due time', on().ran('scheduled', 'x', 's', 1).ran('scheduled', 'y', 's', 2)],
    [
      'two jobs for one due time',
      on().ran('scheduled', 'x', 's', 1).ran('scheduled', 'y', 's', 1),
      'fired-twice',
    ],
    [
      'a due time that succeeded twice',
      on().ran('scheduled', 'x', 's', 1).ran('scheduled', 'x', 's', 1),
      'ran-twice',
    ],
    ['two due times at once', twoAtOnce(on(), 'scheduled'), 'overlap'],
    ['as many jobs at once as the limit', twoAtOnce(on({}, 2), 'member')],
    ['more jobs at once than the limit', twoAtOnce(on({}, 1), 'member'), 'limit-exceeded'],
    ['a timer that is left', on({ timers: ['journal'] }), 'timer-left'],
    ['a job that is left in the outbox', on({ outboxJobs: 1 }), 'outbox-left'],
  ]);

  it('rejects a run in which a feature did nothing', () => {
    expect(succeeded().verdict().violations).toContainEqual(
      expect.objectContaining({ rule: 'feature-unused' }),
    );
  });

  it('rejects a run whose state store could not be read', () => {
    expect(new ScriptedRun({ jobs: 0, features: { limit: null, state: null } }).broken()).toEqual([
      'not-drained',
    ]);
  });
});
