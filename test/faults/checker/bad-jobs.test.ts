// @module-tag no-server
import { expect, it } from 'vitest';
import { twoDone } from './scripted-run.js';

const ID = 'id-0';

it('rejects the failure of a job unless it was poisoned', () => {
  const leftovers = { ready: 0, delayed: 0, reserved: 0, failed: 1, failedIds: [ID] };
  const run = twoDone({ sparesHealthyJobs: true, leftovers }).settle('worker-1', 0, { operation: 'fail' });
  expect(run.broken()).toEqual(['neighbour-failed']);
  run.write('run', { kind: 'fault', fault: 'poisoned', of: 'queue', number: 1, id: ID });
  expect(run.broken()).toEqual([]);
});

it("rejects a feature's job that fails at the crash limit", () => {
  const run = twoDone({ sparesHealthyJobs: true }).deliver('worker-1', 0);
  expect(run.write('worker-1', { kind: 'run-crash-limit', id: 'a' }).broken()).toEqual(['neighbour-failed']);
});

it.each([
  [1.4, []],
  [0.5, ['unexplained-duplicate']],
])('allows for the part of a lease in which a job has waited for its child (%d s)', (seconds, broken) => {
  const run = twoDone().write('worker-1', { kind: 'start', job: 0, id: 'id-0', attempt: 1, child: 7 });
  run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
  expect(run.pass(seconds).deliver('worker-2', 0, 2).broken()).toEqual(broken);
});

it('rejects a child that outlives its worker', () => {
  const run = twoDone().deliver('worker-1', 0).write('run', { kind: 'orphan', child: 7 });
  expect(run.broken()).toEqual(['orphan']);
});

it.each([
  [7, []],
  [9, expect.arrayContaining(['unexplained-duplicate'])],
])('accepts a second start of an attempt only if the child of the first has died (%i)', (child, broken) => {
  const start = { kind: 'start', job: 0, id: ID, attempt: 1 } as const;
  const run = twoDone()
    .write('worker-1', { ...start, child: 7 })
    .write('run', { kind: 'fault', fault: 'child-died', of: 'worker-1', number: 1, child })
    .write('worker-1', { ...start, child: 8 });
  expect(run.end('worker-1', 0).settle('worker-1', 0).broken()).toEqual(broken);
});
