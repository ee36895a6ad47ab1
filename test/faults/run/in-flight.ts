import { deliveriesOf } from '../checker/deliveries.js';
import type { HandleEntry, HistoryEntry } from '../history/entries.js';

/** Deliveries whose handler is still running. */
export function deliveriesInFlight(entries: readonly HistoryEntry[]): readonly HandleEntry[] {
  const open = new Map<string, HandleEntry>();
  for (const entry of entries) {
    if (entry.kind === 'start') open.set(keyOf(entry), entry);
    else if (entry.kind === 'end' || entry.kind === 'threw') open.delete(keyOf(entry));
  }
  return [...open.values()];
}

/** Counts the deliveries of one process that have no recorded settlement. */
export function unsettled(entries: readonly HistoryEntry[], process: string): number {
  const own = entries.filter((entry) => entry.process === process || entry.kind === 'fault');
  return deliveriesOf(own).filter(({ settled }) => settled === null).length;
}

function keyOf({ process, id, attempt }: Pick<HandleEntry, 'process' | 'id' | 'attempt'>): string {
  return `${process} ${id} ${attempt}`;
}
