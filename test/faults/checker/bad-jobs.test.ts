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
