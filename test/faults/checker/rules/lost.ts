import type { Evidence, Rule } from '../evidence.js';
import { type Delivery, linesOf } from '../deliveries.js';
import { endsProcess } from '../fault-spans.js';

/** P1: every accepted job was completed and settled, or is among the failed jobs. */
export const lost: Rule = (evidence) =>
  lostIds(evidence).map((id) => ({
    rule: 'lost',
    promise: 'P1',
    text: `job ${String(evidence.jobOf.get(id))} was accepted but never completed`,
    lines: [
      ...evidence.entries.filter((entry) => 'id' in entry && entry.kind === 'push-ok' && entry.id === id),
      ...(evidence.byId.get(id) ?? []).flatMap(linesOf),
    ],
  }));

/** The ids of accepted jobs that were neither completed nor failed. */
export function lostIds(evidence: Evidence): readonly string[] {
  const failed = new Set(evidence.facts.leftovers?.failedIds ?? []);
  return evidence.entries
    .flatMap((entry) => (entry.kind === 'push-ok' && 'id' in entry ? [entry.id ?? ''] : []))
    .filter(
      (id) =>
        !failed.has(id) && !(evidence.byId.get(id) ?? []).some((delivery) => isDone(evidence, delivery)),
    );
}

/** Whether the settlement removed the job or may have. In the second case, the empty queue confirms it. */
function isDone(evidence: Evidence, delivery: Delivery): boolean {
  const { settled, end, process } = delivery;
  if (settled === null) return end !== null && endedSince(evidence, process, end.atUs);
  if (settled.kind === 'settle-stale') return false;
  const { failedIds } = evidence.facts.leftovers ?? { failedIds: null };
  if (settled.operation === 'fail') return settled.kind === 'settle-ok' || failedIds === null;
  return settled.operation === 'ack' && end !== null;
}

/** Whether the process ended before it could record the result of the settlement. */
function endedSince({ faults }: Evidence, process: string, sinceUs: number): boolean {
  return faults.some((span) => endsProcess(span) && span.line.of === process && span.toUs >= sinceUs);
}
