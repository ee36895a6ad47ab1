import type { HistoryEntry } from '../../history/entries.js';
import { isSettlement, linesOf } from '../deliveries.js';
import type { Rule } from '../evidence.js';

/** Only poisoned jobs fail. Some jobs of the features fail as planned, but none at the crash limit. */
export const neighbours: Rule = ({ facts, entries, faults, byId, jobOf }) => {
  if (facts.sparesHealthyJobs !== true) return [];
  const poisoned = new Set(faults.filter(({ line }) => line.fault === 'poisoned').map(({ line }) => line.id));
  const listed = facts.leftovers?.failedIds?.filter((id) => jobOf.has(id)) ?? [];
  return [...new Set([...entries.flatMap(failedIdIn), ...listed])]
    .filter((id) => !poisoned.has(id))
    .map((id) => ({
      rule: 'neighbour-failed',
      promise: 'features',
      text: `job ${jobOf.get(id) ?? id} is healthy, but failed permanently`,
      lines: (byId.get(id) ?? []).flatMap(linesOf),
    }));
};

function failedIdIn(entry: HistoryEntry): string[] {
  if (entry.kind === 'run-crash-limit') return [entry.id];
  return isSettlement(entry) && entry.operation === 'fail' ? [entry.id] : [];
}

/** No child outlives its worker. */
export const orphans: Rule = ({ entries }) =>
  entries
    .filter(({ kind }) => kind === 'orphan')
    .map((entry) => ({
      rule: 'orphan',
      promise: 'features',
      text: 'a child outlived its worker',
      lines: [entry],
    }));
