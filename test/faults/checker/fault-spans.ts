import type { FaultEntry, FaultName, HistoryEntry } from '../history/entries.js';

/** How long a busy process may take to record a server's response. */
export const LATE_US = 500_000;

/** A fault with its start and end. They are equal for an instantaneous fault. */
export interface FaultSpan {
  readonly line: FaultEntry;
  readonly fromUs: number;
  readonly toUs: number;
}

const ENDS_PROCESS: ReadonlySet<FaultName> = new Set(['killed', 'exited']);
const FREEZES: ReadonlySet<FaultName> = new Set(['stopped', 'blocked']);
const REACHES_WIRE: ReadonlySet<FaultName> = new Set([
  'server-killed',
  'server-stopped',
  'cut',
  'stalled',
  'half-open',
  'slow',
  'reply-dropped',
]);

/** Faults that last until they are healed, which may be never. */
const LASTS: ReadonlySet<FaultName> = new Set([
  'stopped',
  'blocked',
  'server-killed',
  'server-stopped',
  'stalled',
  'half-open',
  'slow',
  'lease-ended',
]);

export const endsProcess = ({ line }: FaultSpan): boolean => ENDS_PROCESS.has(line.fault);
export const freezes = ({ line }: FaultSpan): boolean => FREEZES.has(line.fault);
export const reachesWire = ({ line }: FaultSpan): boolean => REACHES_WIRE.has(line.fault);

/** Every fault of a run, in order. */
export function faultSpans(entries: readonly HistoryEntry[]): readonly FaultSpan[] {
  const healedUs = new Map<string, number>();
  const exitUs = new Map<string, number>();
  for (const entry of entries) {
    if (entry.kind === 'healed') healedUs.set(`${entry.process} ${entry.number}`, entry.atUs);
    if (entry.kind === 'exit') exitUs.set(entry.of, entry.atUs);
  }
  const toUs = ({ process, number, fault, of, atUs }: FaultEntry): number => {
    // The entry is written before the signal is sent, so the process can still write until it exits.
    if (ENDS_PROCESS.has(fault)) return exitUs.get(of) ?? atUs;
    return healedUs.get(`${process} ${number}`) ?? (LASTS.has(fault) ? Infinity : atUs);
  };
  return entries
    .filter((entry) => entry.kind === 'fault')
    .map((line) => ({ line, fromUs: line.atUs, toUs: toUs(line) }));
}

/** Whether a fault affects that process, its connection or the server. */
export function touches({ line: { of } }: FaultSpan, process: string): boolean {
  return of === process || of === 'server' || (of === 'workers' && process.startsWith('worker'));
}

export function overlaps(span: Pick<FaultSpan, 'fromUs' | 'toUs'>, fromUs: number, toUs: number): boolean {
  return span.fromUs <= toUs && span.toUs >= fromUs;
}
