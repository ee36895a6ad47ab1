import type { Evidence, Rule } from '../evidence.js';
import type { Violation } from '../verdict.js';

/** P1 and P7, from the backend's counts after draining: no job is left, and failed jobs are kept. */
export const leftovers: Rule = (evidence) => {
  const { leftovers: left } = evidence.facts;
  if (left === null) return [violation('run', 'not-drained', 'the backend did not return its counts')];
  const { ready, delayed, reserved } = left;
  const waiting = ready + delayed + reserved;
  const text = `after draining there are ${ready} ready, ${delayed} delayed and ${reserved} reserved jobs`;
  return [
    ...(waiting === 0 ? [] : [violation('P1', 'left-behind', text)]),
    ...failedStore(evidence, left.failedIds),
  ];
};

function failedStore(evidence: Evidence, failedIds: readonly string[] | null): readonly Violation[] {
  if (failedIds === null) return [];
  const kept = new Set(failedIds);
  const settled = evidence.entries.filter(
    (entry) => (entry.kind === 'settle-ok' || entry.kind === 'settle-unknown') && entry.operation === 'fail',
  );
  const retried = new Set(
    evidence.faults.filter(({ line }) => line.fault === 'retried').map(({ line }) => line.id),
  );
  const dropped = settled.filter(
    (entry) => entry.kind === 'settle-ok' && 'id' in entry && !kept.has(entry.id) && !retried.has(entry.id),
  );
  const given = new Set(settled.map((entry) => ('id' in entry ? entry.id : '')));
  const unseen = failedIds.filter(
    (id) => evidence.jobOf.has(id) && !given.has(id) && !diedFailing(evidence, id),
  );
  return [
    ...dropped.map((entry) => ({
      ...violation('P7', 'dropped-unseen', 'a job failed permanently but is not among the failed jobs'),
      lines: [entry],
    })),
    ...unseen.map((id) =>
      violation(
        'P7',
        'failed-unseen',
        `job ${String(evidence.jobOf.get(id))} failed but no worker reported it`,
      ),
    ),
  ];
}

/** A worker that dies right after failing a job cannot record it. */
function diedFailing({ byId, faults }: Evidence, id: string): boolean {
  return (byId.get(id) ?? []).some(
    ({ process, settled }) =>
      settled === null &&
      faults.some(({ line }) => line.of === process && (line.fault === 'killed' || line.fault === 'exited')),
  );
}

/** P7: malformed messages are reported. */
export const malformed: Rule = ({ entries, faults }) => {
  const stored = faults.filter(({ line }) => line.fault === 'poisoned' && line.detail === 'malformed').length;
  const reported = entries.filter(({ kind }) => kind === 'malformed').length;
  if (reported >= stored) return [];
  return [
    violation(
      'P7',
      'malformed-unseen',
      `${stored} malformed items were stored but ${reported} were reported`,
    ),
  ];
};

function violation(promise: Violation['promise'], rule: string, text: string): Violation {
  return { rule, promise, text, lines: [] };
}
