import type { CallEntry, EntryFields, HistoryEntry, RunEndEntry, RunStartEntry } from '../history/entries.js';
import { wasFrozen } from './causes.js';
import type { Evidence, FeatureState } from './evidence.js';
import { endsProcess, LATE_US, overlaps, reachesWire, touches } from './fault-spans.js';
import type { Violation } from './verdict.js';

/** One call of the handler of a feature's job. */
export interface FeatureRun extends RunStartEntry {
  readonly end: RunEndEntry | null;
  /** When the handler ended, or else its process. */
  readonly toUs: number;
}

/** The history of a run with the features on, and the state after it. */
export interface FeatureEvidence extends Evidence {
  readonly state: FeatureState;
  /** In the order of their starts. */
  readonly runs: readonly FeatureRun[];
  readonly calls: readonly CallEntry[];
}

export type FeatureRule = (evidence: FeatureEvidence) => readonly Violation[];

export function featureEvidence(evidence: Evidence, state: FeatureState): FeatureEvidence {
  const calls = evidence.entries.filter((entry) => entry.kind === 'call');
  return { ...evidence, state, runs: runsOf(evidence.entries), calls };
}

export function runsOf(entries: readonly HistoryEntry[]): readonly FeatureRun[] {
  const ends = new Map(entries.flatMap((entry) => (entry.kind === 'run-end' ? [[entry.run, entry]] : [])));
  const exits = new Map(entries.flatMap((entry) => (entry.kind === 'exit' ? [[entry.of, entry]] : [])));
  return entries
    .filter((entry) => entry.kind === 'run-start')
    .map((start) => {
      const end = ends.get(start.run) ?? null;
      return { ...start, end, toUs: (end ?? exits.get(start.process))?.atUs ?? Infinity };
    });
}

export const hasReturned = ({ end }: FeatureRun): boolean => end?.outcome === 'returned';
export const hasFailed = ({ end }: FeatureRun): boolean => end?.outcome === 'failed';

/** Whether a fault up to `untilUs` can have cost a run its lease or its claim, or kept it from recording its outcome. */
export function wasDisturbed(
  evidence: Evidence,
  { process, atUs, toUs }: Pick<FeatureRun, 'process' | 'atUs' | 'toUs'>,
  untilUs: number,
): boolean {
  // The lease began before the handler, and a call that a fault hit can hang for a while afterwards.
  const fromUs = atUs - evidence.facts.leaseSeconds * 1_000_000;
  if (wasFrozen(evidence, process, fromUs, untilUs)) return true;
  // Without renewals, a slow handler loses its lease too.
  const isSlow = toUs - atUs >= evidence.facts.leaseSeconds * 900_000;
  if (isSlow && evidence.faults.some(({ line }) => line.fault === 'lease-ended')) return true;
  return evidence.faults.some(
    (span) =>
      touches(span, process) &&
      overlaps(span, fromUs, untilUs + LATE_US) &&
      (reachesWire(span) || endsProcess(span) || span.line.fault === 'second-signal'),
  );
}

/** Whether a run can have been admitted before `byUs`, although its handler started later. */
export function wasHeldUp(evidence: Evidence, { process, atUs }: EntryFields, byUs: number): boolean {
  if (wasFrozen(evidence, process, byUs, atUs)) return true;
  return evidence.faults.some(
    (span) =>
      touches(span, process) &&
      reachesWire(span) &&
      span.fromUs <= byUs + LATE_US &&
      span.toUs >= atUs - LATE_US,
  );
}

/** Returns each run that started while more than `limit` ran, with those others. Runs that may have lost their lease do not count. */
export function crowds(evidence: Evidence, runs: readonly FeatureRun[], limit: number): FeatureRun[][] {
  return runs
    .map((run, index) => runs.slice(0, index + 1).filter(({ toUs }) => toUs > run.atUs))
    .filter((crowd) => crowd.length > limit)
    .map((crowd) => crowd.filter((run) => !wasDisturbed(evidence, run, crowd.at(-1)?.atUs ?? 0)))
    .filter((crowd) => crowd.length > limit);
}

export function broken(rule: string, text: string, shown: readonly (FeatureRun | HistoryEntry)[]): Violation {
  const lines = shown.flatMap((item): HistoryEntry[] => {
    if (!('toUs' in item)) return [item];
    const { end, toUs: _, ...start } = item;
    return end === null ? [start] : [start, end];
  });
  return { rule, promise: 'features', text, lines };
}
