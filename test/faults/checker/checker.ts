import type { HistoryEntry } from '../history/entries.js';
import { type Evidence, collectEvidence, type Rule, type RunFacts } from './evidence.js';
import { neighbours, orphans } from './rules/bad-jobs.js';
import { duplicates, secondDeliveries } from './rules/duplicates.js';
import { faultsHit } from './rules/faults-hit.js';
import { features } from './rules/features.js';
import { lateSettlements } from './rules/late-settlements.js';
import { leftovers, malformed } from './rules/leftovers.js';
import { lost, lostIds } from './rules/lost.js';
import { processes, stops } from './rules/processes.js';
import { pushed, unexpected, unexpectedJobs, unknownOutcomes } from './rules/pushes.js';
import type { Cause, Counts, Verdict } from './verdict.js';

const RULES: readonly Rule[] = [
  pushed,
  faultsHit,
  processes,
  lost,
  leftovers,
  malformed,
  unexpected,
  duplicates,
  unknownOutcomes,
  lateSettlements,
  stops,
  neighbours,
  orphans,
  features,
];

/** Checks one fault run. The only inputs are its history and what the servers hold after draining. */
export function checkHistory(entries: readonly HistoryEntry[], facts: RunFacts): Verdict {
  const evidence = collectEvidence(
    [...entries].sort((a, b) => a.atUs - b.atUs),
    facts,
  );
  const causes: Partial<Record<Cause, number>> = {};
  for (const cause of [...secondDeliveries(evidence).causes, ...repeatedPushes(evidence)]) {
    causes[cause] = (causes[cause] ?? 0) + 1;
  }
  return { counts: countsOf(evidence), causes, violations: RULES.flatMap((rule) => rule(evidence)) };
}

/** Each extra id of a job comes from a push repeated after an unknown outcome. The `unexpected` rule verifies that. */
function repeatedPushes(evidence: Evidence): readonly Cause[] {
  return [...startsByJob(evidence).values()].flatMap((starts) => {
    const ids = new Set(starts.map(({ id }) => id));
    return Array.from({ length: ids.size - 1 }, () => 'push-unknown' as const);
  });
}

function startsByJob({
  deliveries,
  jobOf,
}: Evidence): ReadonlyMap<number, readonly { readonly id: string }[]> {
  const starts = new Map<number, { id: string }[]>();
  for (const { id, start } of deliveries) {
    const job = jobOf.get(id);
    if (start === null || job === undefined) continue;
    starts.set(job, [...(starts.get(job) ?? []), { id }]);
  }
  return starts;
}

function countsOf(evidence: Evidence): Counts {
  const lostOnes = new Set(lostIds(evidence));
  const kinds = (kind: HistoryEntry['kind']): number =>
    new Set(evidence.entries.flatMap((entry) => (entry.kind === kind && 'job' in entry ? [entry.job] : [])))
      .size;
  const interrupted = [...evidence.byId].filter(
    ([id, deliveries]) =>
      !lostOnes.has(id) && deliveries.some(({ settled }) => settled?.kind !== 'settle-ok'),
  );
  return {
    attempted: kinds('push-try'),
    accepted: kinds('push-ok'),
    handled: kinds('end'),
    lost: lostOnes.size,
    unexpected: unexpectedJobs(evidence).length,
    duplicated: [...startsByJob(evidence).values()].filter((starts) => starts.length > 1).length,
    recovered: interrupted.length,
  };
}
