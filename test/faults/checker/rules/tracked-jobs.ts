import type { CallEntry } from '../../history/entries.js';
import { grouped } from '../evidence.js';
import { LATE_US } from '../fault-spans.js';
import {
  broken,
  type FeatureEvidence,
  type FeatureRule,
  type FeatureRun,
  hasFailed,
  hasReturned,
  wasDisturbed,
  wasHeldUp,
} from '../feature-runs.js';

const TRACKED_PUSHES: readonly CallEntry['call'][] = ['track', 'debounce', 'commit', 'replace'];

/** Every tracked job that was accepted or started ends in a final status, which agrees with its runs. Members have their own rules. */
export const statuses: FeatureRule = (evidence) => {
  const { runs, calls, state } = evidence;
  const ids = new Set([
    ...calls.flatMap(({ call, returned }) =>
      TRACKED_PUSHES.includes(call) && typeof returned === 'string' ? [returned] : [],
    ),
    ...runs.filter(({ role }) => !role.endsWith('member') && role !== 'untracked-keyed').map(({ id }) => id),
  ]);
  return [...ids].flatMap((id) => {
    const own = runs.filter((run) => run.id === id);
    const ownCalls = calls.filter((call) => call.id === id || call.returned === id);
    const found = state.jobs[id]?.state ?? 'unknown';
    const text = `job ${id} of ${(own[0] ?? ownCalls[0])?.of} is ${found}`;
    if (!['succeeded', 'failed', 'cancelled'].includes(found))
      return [broken('status-unfinished', text, [...ownCalls, ...own])];
    const problem = contradiction(evidence, id, own, ownCalls);
    return problem === null ? [] : [broken('status-wrong', `${text}, but ${problem}`, [...ownCalls, ...own])];
  });
};

function contradiction(
  evidence: FeatureEvidence,
  id: string,
  runs: readonly FeatureRun[],
  calls: readonly CallEntry[],
): string | null {
  const { state, result } = evidence.state.jobs[id] ?? {};
  const cancels = calls.filter(({ call }) => call === 'cancel');
  if (state !== 'cancelled' && cancels.some(({ returned }) => returned === true))
    return 'cancel() returned true';
  if (state === 'succeeded')
    return runs.some((run) => hasReturned(run) && run.run === result) ? null : 'no run returned its result';
  if (ackOf(evidence, id) !== undefined) return 'its success was acked';
  if (state === 'failed') return runs.some(hasFailed) ? null : 'no run failed permanently';
  // A later job of a key cancels an earlier one.
  const mayBeReplaced = [...calls, ...runs].some((line) =>
    line.kind === 'call'
      ? ['debounce', 'replace'].includes(line.call)
      : ['debounced', 'keyed', 'first-step'].includes(line.role),
  );
  return mayBeReplaced || cancels.some(({ returned }) => returned !== false) ? null : 'nothing cancelled it';
}

function ackOf({ entries }: FeatureEvidence, id: string) {
  return entries.find((entry) => entry.kind === 'run-acked' && entry.id === id);
}

/** A tracked job runs again only if a fault kept its earlier run from recording the success, and never after the ack. */
export const succeedsOnce: FeatureRule = (evidence) => {
  const tracked = evidence.runs.filter(({ role }) => role !== 'member' && role !== 'untracked-keyed');
  return [...grouped(tracked, ({ id }) => id)].flatMap(([id, runs]) => {
    const ack = ackOf(evidence, id);
    const text = `job ${id} of ${runs[0]?.of}`;
    if (ack && runs.some((run) => run.atUs > ack.atUs && !wasHeldUp(evidence, run, ack.atUs)))
      return [broken('started-after-success', `${text} started after its success was acked`, [...runs, ack])];
    const isRepeated = runs.some((later, index) =>
      runs
        .slice(0, index)
        .some(
          (run) =>
            ((hasReturned(run) && run.role === later.role) || run.toUs > later.atUs) &&
            !wasDisturbed(evidence, run, later.atUs) &&
            !wasHeldUp(evidence, later, run.atUs),
        ),
    );
    return isRepeated ? [broken('ran-twice', `${text} ran twice, and no fault explains it`, runs)] : [];
  });
};

/** A job does not start after it was cancelled, or if its transaction was rolled back. */
export const withdrawnJobs: FeatureRule = (evidence) =>
  evidence.calls.flatMap((line) => {
    const { call, id, returned, of, atUs } = line;
    if (call === 'rollback') {
      const runs = evidence.runs.filter((run) => run.of === of);
      return runs.length === 0 ? [] : [broken('ran-after-rollback', `${of} ran`, [line, ...runs])];
    }
    if (call !== 'cancel' || returned !== true) return [];
    // A worker that claimed the job just before the cancellation still starts it.
    const late = evidence.runs.filter(
      (run) => run.id === id && run.atUs > atUs + 2 * LATE_US && !wasHeldUp(evidence, run, atUs),
    );
    const text = `job ${id} of ${of} started after cancel() returned true`;
    return late.length === 0 ? [] : [broken('started-after-cancel', text, [line, ...late])];
  });
