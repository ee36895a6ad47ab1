import type { CallEntry } from '../../history/entries.js';
import type { FinalBatch } from '../evidence.js';
import {
  broken,
  type FeatureEvidence,
  type FeatureRule,
  type FeatureRun,
  hasFailed,
  hasReturned,
} from '../feature-runs.js';
import type { Violation } from '../verdict.js';

/** Every accepted batch or flow ends as planned, counts each member once, and runs each of its due callbacks as one job. */
export const batches: FeatureRule = (evidence) =>
  evidence.calls.flatMap((call) => {
    if (call.call !== 'batch' || typeof call.returned !== 'string') return [];
    const status = evidence.state.batches[call.returned] ?? null;
    const runs = evidence.runs.filter(({ of }) => of === call.of);
    const violation = (rule: string, text: string): Violation =>
      broken(rule, `${call.of} ${text}: ${JSON.stringify(status)}`, [call, ...runs]);
    if (
      status === null ||
      status.state === 'running' ||
      (status.state === 'failed' && call.ending === 'retried')
    )
      return [violation('batch-unfinished', 'did not end')];
    const members = runs.filter(({ role }) => role.endsWith('member'));
    return [
      ...(possibleStates(evidence, call).includes(status.state)
        ? []
        : [violation('batch-wrong', 'ended in the wrong state')]),
      ...(countsAgree(call, status, members) ? [] : [violation('batch-miscounted', 'has wrong counts')]),
      ...callbackProblems(call, status, runs).map(([rule, text]) => violation(rule, text)),
    ];
  });

function possibleStates({ calls }: FeatureEvidence, { returned: id, ending }: CallEntry): readonly string[] {
  if (ending === 'fails') return ['failed'];
  const cancel = calls.find((call) => call.call === 'cancel' && call.id === id);
  if (cancel === undefined || cancel.returned === false) return ['succeeded'];
  return cancel.returned === true ? ['cancelled'] : ['cancelled', 'succeeded'];
}

/** A member of a cancelled batch may have run without counting as succeeded. */
function countsAgree({ step: size }: CallEntry, status: FinalBatch, members: readonly FeatureRun[]): boolean {
  const { state, total, pending, succeeded, failed, cancelled, skipped } = status;
  const stepsOf = (runs: readonly FeatureRun[]) => new Set(runs.map(({ step }) => step));
  const done = stepsOf(members.filter(hasReturned));
  if (total !== size || total !== pending + succeeded + failed + cancelled + skipped) return false;
  if (state === 'cancelled') return succeeded <= done.size;
  const lost = stepsOf(members.filter((run) => hasFailed(run) && !done.has(run.step)));
  return (
    succeeded === done.size &&
    failed === lost.size &&
    skipped === total - stepsOf(members).size &&
    pending + cancelled === 0 &&
    (state === 'failed' || succeeded === total)
  );
}

/** Callbacks are tracked, so the rules of tracked jobs check that each of these jobs succeeds once. */
function callbackProblems({ ending }: CallEntry, { state, total }: FinalBatch, runs: readonly FeatureRun[]) {
  const isDue = {
    onSuccess: state === 'succeeded',
    onFailure: state === 'failed' || ending === 'retried',
    onFinish: true,
  };
  return Object.entries(isDue).flatMap(([role, due]): (readonly [rule: string, text: string])[] => {
    const own = runs.filter((run) => run.role === role);
    const jobs = new Set(own.map(({ id }) => id)).size;
    if (due && !own.some(hasReturned)) return [['callback-missing', `did not run ${role}`]];
    if (jobs > Number(due)) return [['callback-extra', `ran ${role} as ${jobs} jobs, not ${Number(due)}`]];
    const before = runs.filter(
      (run) => run.role.endsWith('member') && hasReturned(run) && run.toUs < (own[0]?.atUs ?? 0),
    );
    const isEarly = role === 'onSuccess' && due && new Set(before.map(({ step }) => step)).size < total;
    return isEarly ? [['callback-early', 'ran onSuccess before every member had succeeded']] : [];
  });
}
